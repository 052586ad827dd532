package quorum

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
)

const (
	// sourceTimeout is how long a follower stays with a source that is silent, lagging or without a leader. It must be
	// well below the broker session timeout, because a heartbeat returns only when its node has the metadata that the
	// response depends on. It must also exceed the round-trip time.
	sourceTimeout = 2 * time.Second
	// sourceCheckInterval is how often a follower checks whether a more preferred source is available.
	sourceCheckInterval = 2 * time.Second
)

// followedKey is the store key under which a metadata follower keeps the addresses of the members. With them it finds
// its cluster after a restart, regardless of its configuration, and never bootstraps another one.
const followedKey = "FollowedMembers"

var errSourceStalled = errors.New("the metadata source has no leader or is lagging")

// follower receives the metadata on a node that is not a Raft member (tree.go).
type follower struct {
	q              *Quorum
	view           atomic.Pointer[view] // nil unless this node is a metadata follower
	committedIndex atomic.Uint64        // an index that a response of the leader has shown to be committed
	sourceLost     atomic.Bool          // no source is working
}

// storedAddresses returns the members' addresses from the last view that this directory has stored. It is empty if the
// node has never been a metadata follower.
func (f *follower) storedAddresses() []string {
	text, _ := f.q.store.Get([]byte(followedKey)) // any error but a missing key is fatal
	return strings.Fields(string(text))
}

// acceptView adopts an encoded view. It returns false if the view is empty or malformed, or has an older term than the
// current one.
func (f *follower) acceptView(body []byte) bool {
	v, ok := parseView(body)
	old := f.view.Load()
	if !ok || old != nil && v.leader.term < old.leader.term {
		return false
	}
	if old == nil || !slices.Equal(old.members, v.members) {
		var addresses []byte
		for _, s := range v.members {
			addresses = fmt.Appendln(addresses, s.Address)
		}
		_ = f.q.store.Set([]byte(followedKey), addresses) // its errors are fatal
	}
	f.setView(&v)
	return true
}

func (f *follower) setView(v *view) {
	old := f.view.Swap(v)
	f.sourceLost.Store(false)
	same := old != nil && v != nil && slices.Equal(old.members, v.members)
	if !same {
		f.q.stream.standby.membersChanged()
	}
	if !same || old.leader != v.leader || !f.q.leader.isReady() {
		f.q.driver.wake()
	}
}

// behind reports whether this node lacks a batch that it knows to be committed.
func (f *follower) behind() bool { return f.q.fsm.image.Load().LastIndex() < f.committedIndex.Load() }

func (f *follower) sources() []raft.Server {
	members := f.view.Load().members
	return sourcesOf(f.q.options.NodeID, members, followersOf(f.q.fsm.image.Load(), members))
}

// run follows the most preferred source that has not failed, until this node is a member or the quorum closes.
func (f *follower) run() {
	q := f.q
	q.options.Logger.Info("metadata quorum has enough members, following it as an observer")
	var failed []raft.Server // since a source last worked
	for !q.enrollment.joined() {
		if q.stream.isClosing() || q.fatal.failed() {
			return
		}
		candidates := slices.DeleteFunc(f.sources(), func(s raft.Server) bool { return slices.Contains(failed, s) })
		if len(candidates) == 0 {
			f.refreshMembers()
			failed = nil
			continue
		}
		began := time.Now()
		err := f.follow(candidates[0])
		if worked := !f.sourceLost.Swap(true); worked && time.Since(began) >= sourceCheckInterval {
			failed = nil
		}
		failed = append(failed, candidates[0])
		q.options.Logger.Debug("switching metadata source", "source", candidates[0].ID, "reason", err)
	}
	f.setView(nil)
}

// refreshMembers requests a new view from the seed addresses when none of the known members works. They may all have
// been replaced.
func (f *follower) refreshMembers() {
	q := f.q
	q.stream.reportRetry("metadata_fetch", errors.New("cannot fetch metadata from any quorum member"), "members", f.storedAddresses())
	q.stream.reportRetry("quorum_join", q.enrollment.requestJoin(q.seedAddresses()))
	q.stream.pause(joinBackoff)
}

// follow receives the metadata from a source until that source fails, or a more preferred one is available.
func (f *follower) follow(from raft.Server) error {
	q := f.q
	conn, _, err := q.stream.dialPeer(string(from.Address), string(from.ID), purposeFollow, dialTimeout)
	if err != nil {
		return err
	}
	done, watched := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(watched)
		f.awaitBetterSource(from, done)
		_ = conn.Close()
	}()
	defer func() {
		close(done)
		<-watched
	}()
	if _, err := conn.Write(frame{id: q.fsm.image.Load().LastIndex(), kind: notifyIndex}.bytes()); err != nil {
		return err
	}
	return f.receive(bufio.NewReader(timeoutReader{conn}))
}

// awaitBetterSource returns when this node should switch to its preferred source: that is not the current one, this
// node is not in the middle of catching up, and the preferred one knows a leader. It also returns when done is closed
// or the quorum closes.
func (f *follower) awaitBetterSource(current raft.Server, done <-chan struct{}) {
	ticker := time.NewTicker(sourceCheckInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-done:
			return
		case <-f.q.closing:
			return
		}
		if best := f.sources()[0]; best != current && !f.behind() && f.knowsLeader(best) {
			return
		}
	}
}

// knowsLeader reports whether a source sends a view with a leader. It requests the batches after the max index, so that
// none are sent.
func (f *follower) knowsLeader(s raft.Server) bool {
	conn, _, err := f.q.stream.dialPeer(string(s.Address), string(s.ID), purposeFollow, probeTimeout)
	if err != nil {
		return false
	}
	defer conn.Close()
	_, _ = conn.Write(frame{id: ^uint64(0), kind: notifyIndex}.bytes()) // after an error the read fails, too
	first, err := readFrame(timeoutReader{conn})
	return err == nil && len(first.body) > 0
}

// receive applies the frames from a source. It returns nil once this node is a member.
//
// A source must make progress within sourceTimeout. A batch or a snapshot counts as progress. A view counts only if it
// has a current leader and this node is not behind: a source that is stuck may still send views.
func (f *follower) receive(in io.Reader) error {
	for lastProgress := time.Now(); time.Since(lastProgress) < sourceTimeout; {
		next, err := readFrame(in)
		if err != nil || f.q.enrollment.joined() {
			return err
		}
		if next.kind != frameView {
			if err := f.apply(next, in); err != nil {
				return err
			}
		} else if !f.acceptView(next.body) || f.behind() {
			continue
		}
		lastProgress = time.Now()
	}
	return errSourceStalled
}

// apply applies a batch, or the snapshot that begins with this frame. Metadata that this release cannot read is fatal,
// as on a member.
func (f *follower) apply(next frame, in io.Reader) (err error) {
	switch {
	case next.kind == frameBatch && len(next.body) >= 8:
		err = f.q.fsm.applyBatch(next.id, binary.BigEndian.Uint64(next.body), next.body[8:])
	case next.kind == frameSnapshot:
		chunks := &snapshotChunkReader{in: in, chunk: next.body}
		if err = f.q.fsm.Restore(io.NopCloser(chunks)); chunks.err != nil {
			return chunks.err
		}
	default:
		return fmt.Errorf("unexpected frame of kind %d with %d bytes", next.kind, len(next.body))
	}
	if err != nil && !errors.Is(err, controller.ErrStale) {
		f.q.fatal.report(err)
	}
	return err
}

// reportProgress sends a metadata follower's last index to the leader before a heartbeat, if it has changed.
func (f *follower) reportProgress(ctx context.Context, l *link) {
	if index := f.q.fsm.image.Load().LastIndex(); f.view.Load() != nil && l.reportedIndex.Swap(index) != index {
		_ = l.write(ctx, frame{id: index, kind: notifyIndex}) // after an error the heartbeat fails, too
	}
}

// timeoutReader fails a read if no byte arrives for sourceTimeout.
type timeoutReader struct{ conn net.Conn }

func (r timeoutReader) Read(b []byte) (int, error) {
	_ = r.conn.SetReadDeadline(time.Now().Add(sourceTimeout))
	return r.conn.Read(b)
}

// snapshotChunkReader reads a snapshot from consecutive frames. A snapshot marks its own end, so no frame after it is
// consumed.
type snapshotChunkReader struct {
	in    io.Reader
	chunk []byte
	err   error // of the connection
}

func (s *snapshotChunkReader) Read(b []byte) (int, error) {
	for len(s.chunk) == 0 {
		next, err := readFrame(s.in)
		if err == nil && next.kind != frameSnapshot {
			err = fmt.Errorf("unexpected frame of kind %d within a snapshot", next.kind)
		}
		if err != nil {
			s.err = err
			return 0, err
		}
		s.chunk = next.body
	}
	n := copy(b, s.chunk)
	s.chunk = s.chunk[n:]
	return n, nil
}
