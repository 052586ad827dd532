package quorum

// Guards against faults in Raft 1.8's handling of a leader's requests, most of which can make a node's metadata diverge.
// TestSeededFaults fails without limitCommitIndex or handleHeartbeat.

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/testing/planted"
)

// limitCommitIndex keeps a request from committing entries beyond those that it proves to match the leader's log.
//
// Raft limits the commit index only to the end of the follower's log, which may be an uncommitted entry of a deposed
// leader. A new leader's first request can have no entries, and yet a commit index that covers that entry.
func limitCommitIndex(rpc raft.RPC) {
	if r, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && !planted.Is(planted.CommitIndexUnlimited) {
		r.LeaderCommitIndex = min(r.LeaderCommitIndex, r.PrevLogEntry+uint64(len(r.Entries)))
	}
}

// handleHeartbeat replaces Raft's fast path for heartbeats, which changes the term and role beside the main loop. A leader
// could then append entries in its successor's term (github.com/hashicorp/raft/issues/695), and a candidate could return
// to an earlier term. Here only the main loop changes Raft's state.
//
// A follower must still respond while its main loop waits for the disk, or its leader would resign. For a heartbeat of
// the current term, that takes no change of state: the response only says that the follower had no later term at that
// moment. The main loop gets a copy, which resets its election timer.
func (t *transport) handleHeartbeat(rpc raft.RPC) {
	heartbeat := rpc.Command.(*raft.AppendEntriesRequest)
	t.contacts.received(rpc)
	r := t.q.raft.Load() // nil while Raft starts
	if r != nil {
		if term := r.CurrentTerm(); heartbeat.Term < term || heartbeat.Term == term && r.State() == raft.Follower {
			if heartbeat.Term == term {
				t.queueHeartbeat(heartbeat)
			}
			rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: t.header(), Term: term, LastLog: r.LastIndex(), Success: heartbeat.Term == term}, nil)
			return
		}
	}
	t.pendingTerm.Store(heartbeat.Term)
	t.deliver(rpc)
	t.pendingTerm.CompareAndSwap(heartbeat.Term, 0)
}

// queueHeartbeat passes an acknowledged heartbeat to the main loop, unless an earlier one is still waiting for it.
func (t *transport) queueHeartbeat(heartbeat *raft.AppendEntriesRequest) {
	now := time.Now()
	t.lastHeartbeat.Store(&now)
	if !t.heartbeatQueued.Swap(true) {
		go func() {
			defer t.heartbeatQueued.Store(false)
			t.deliver(raft.RPC{Command: heartbeat, RespChan: make(chan raft.RPCResponse, 1)})
		}()
	}
}

// lastContact returns when a leader has last contacted this node. Unlike Raft's LastContact, it advances while the main
// loop waits for the disk.
func (t *transport) lastContact() time.Time {
	contact := t.q.raft.Load().LastContact()
	if heartbeat := t.lastHeartbeat.Load(); heartbeat != nil && heartbeat.After(contact) {
		return *heartbeat
	}
	return contact
}

// admitSnapshot reports whether Raft may handle a request. Otherwise it has responded to it.
//
// Raft installs any snapshot of the current term, even a late or duplicate one that is older than the node's state. It
// would return to that snapshot's members, and panic when it cannot read the entries after it.
func (t *transport) admitSnapshot(rpc raft.RPC) bool {
	request, ok := rpc.Command.(*raft.InstallSnapshotRequest)
	if !ok {
		return true
	}
	t.awaitMainLoop()
	var err error
	switch r := t.q.raft.Load(); {
	case t.q.reloader.fetching.Load():
		err = errFrozen
	case r == nil || request.Term < r.CurrentTerm():
		return true
	case request.Term > r.CurrentTerm() || request.LastLogIndex > r.AppliedIndex() || t.q.divergence.found():
		t.q.divergence.installed.Store(request.LastLogIndex)
		return true
	}
	go func() { // the sender may be slow
		_, _ = io.Copy(io.Discard, rpc.Reader) // after an error the response fails, too
		rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: t.header(), Term: request.Term, Success: err == nil}, err)
	}()
	return false
}

var errSnapshotStalled = errors.New("the leader has stopped sending the snapshot")

// withStallTimeout makes the data of a snapshot fail if none arrives for a request timeout. Raft reads it in its main loop without
// a deadline, so a leader that fell silent meanwhile would keep this node from voting for a successor.
func (t *transport) withStallTimeout(rpc raft.RPC) raft.RPC {
	if rpc.Reader == nil {
		return rpc
	}
	reader, writer := io.Pipe()
	responses := make(chan raft.RPCResponse, 1)
	timeout := t.q.options.Timeouts.withDefaults().Request
	go func() {
		defer context.AfterFunc(t.stream.lifetime(), func() { _ = reader.Close() })()
		var err error
		for buf := make([]byte, 64<<10); err == nil; {
			stalled := time.AfterFunc(timeout, func() { _ = writer.CloseWithError(errSnapshotStalled) })
			var n int
			n, err = rpc.Reader.Read(buf)
			stalled.Stop()
			_, _ = writer.Write(buf[:n]) // after a stall, this discards the rest
		}
		_ = writer.CloseWithError(err)
		select { // only now, because the connection's next request is read after the response
		case response := <-responses:
			rpc.RespChan <- response
		case <-t.closing:
		}
	}()
	return raft.RPC{Command: rpc.Command, Reader: reader, RespChan: responses}
}

// awaitMainLoop returns when Raft has handled all earlier requests. It sends one of term 0, which has no effect.
func (t *transport) awaitMainLoop() {
	t.deliver(raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: t.header()}, RespChan: make(chan raft.RPCResponse, 1)})
}

// leadsIn reports whether this node is the leader in a term. A successor's heartbeat ends that at once, even while the
// main loop waits for the disk.
func (t *transport) leadsIn(term uint64) bool {
	r := t.q.raft.Load()
	return r != nil && t.pendingTerm.Load() <= term && r.State() == raft.Leader && r.CurrentTerm() == term
}
