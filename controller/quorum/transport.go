package quorum

import (
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// transport wraps Raft's network transport. It is where this package influences Raft without changing the library:
//
//   - It applies the voteGuard to vote requests and responses.
//   - It keeps a leader's requests from making the logs or the metadata diverge (append_guard.go).
//   - It passes the expected server ID to the stream with each address (addressFor).
//   - It records how much of the log the other members have (progress.go).
//   - It retries failed requests (redeliver.go).
//   - It suspends replication to a member while its address changes (address_change.go).
//   - It injects messages into the local Raft instance, to start an election or raise the term (campaign, adoptTerm).
type transport struct {
	*raft.NetworkTransport
	q               *Quorum
	stream          *stream
	progress        *progress
	votes           *voteGuard
	electionTimeout electionTimeout
	elections       elections
	contacts        leaderContacts
	gate            addressGate
	messages        chan raft.RPC
	closing         chan struct{}
	once            sync.Once
	done            chan struct{}

	pendingTerm     atomic.Uint64             // of a heartbeat that waits for the main loop; 0 without one
	heartbeatQueued atomic.Bool               // the copy of an acknowledged heartbeat waits for the main loop
	lastHeartbeat   atomic.Pointer[time.Time] // when the last one was acknowledged beside the main loop

	votesMu      sync.Mutex
	pendingVotes map[raft.ServerID]int // vote requests in flight, by voter
}

const (
	connectionsPerPeer = 3
	// maxPipelined covers a round trip of maxRoundTrip with the empty requests that a leader sends every commitTimeout.
	// With Raft's default of 2, they fill the pipeline on a slow network, and each entry waits an additional round
	// trip.
	maxPipelined = 48
)

func newTransport(s *stream, q *Quorum, votes *voteGuard, log hclog.Logger) *transport {
	t := &transport{
		NetworkTransport: networkTransport(s, log, q.options.Timeouts.withDefaults().Request),
		q:                q,
		stream:           s,
		elections:        elections{q: q},
		contacts:         leaderContacts{current: leaderContact{at: time.Now()}},
		gate:             addressGate{inFlight: map[delivery]bool{}},
		progress:         &q.progress,
		pendingVotes:     map[raft.ServerID]int{},
		votes:            votes,
		messages:         make(chan raft.RPC),
		closing:          make(chan struct{}),
		done:             make(chan struct{}),
	}
	go t.forward()
	return t
}

func networkTransport(s raft.StreamLayer, log hclog.Logger, timeout time.Duration) *raft.NetworkTransport {
	return raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: s, MaxPool: connectionsPerPeer, Timeout: timeout, Logger: log, MsgpackUseNewTimeFormat: true, MaxRPCsInFlight: maxPipelined,
	})
}

// forward passes incoming requests through the guards to Raft.
func (t *transport) forward() {
	defer close(t.done)
	for {
		select {
		case m := <-t.NetworkTransport.Consumer():
			t.contacts.received(m)
			t.votes.filter(m)
			limitCommitIndex(m)
			if t.admitSnapshot(m) {
				t.deliver(t.withStallTimeout(m))
			}
		case <-t.closing:
			return
		}
	}
}

// deliver passes a request to Raft's main loop, unless the transport closes first.
func (t *transport) deliver(rpc raft.RPC) {
	select {
	case t.messages <- rpc:
	case <-t.closing:
	}
}

// Consumer implements raft.Transport.
func (t *transport) Consumer() <-chan raft.RPC { return t.messages }

// SetHeartbeatHandler implements raft.Transport. Raft's handler is never used (append_guard.go).
func (t *transport) SetHeartbeatHandler(handle func(raft.RPC)) {
	if !planted.Is(planted.RaftHeartbeatFastPath) {
		handle = t.handleHeartbeat
	}
	t.NetworkTransport.SetHeartbeatHandler(handle)
}

// campaign makes this node start an election at once. Raft has no method for that, so the transport injects a
// TimeoutNow request, as a leader sends for a leadership transfer. Raft then skips its pre-vote, and the voters
// consider the candidate even if they still know a leader. The caller must therefore have established that there is no
// working leader. A sole voter calls it at startup, and leads without waiting for a timeout.
func (t *transport) campaign(id raft.ServerID) {
	t.deliver(raft.RPC{Command: t.timeoutNow(id), RespChan: make(chan raft.RPCResponse, 1)})
}

// adoptTerm makes this node a follower in a higher term. It injects a vote request with an empty log, which Raft
// rejects after it has adopted the term. Raft ignores the request if the term is not higher, or if it knows a leader.
func (t *transport) adoptTerm(id raft.ServerID, term uint64) {
	request := &raft.RequestVoteRequest{RPCHeader: t.timeoutNow(id).RPCHeader, Term: term}
	t.deliver(raft.RPC{Command: request, RespChan: make(chan raft.RPCResponse, 1)})
}

func (t *transport) header() raft.RPCHeader { return t.timeoutNow(t.q.id).RPCHeader }

// timeoutNow returns a TimeoutNow request from this node, which makes its receiver start an election.
func (t *transport) timeoutNow(id raft.ServerID) *raft.TimeoutNowRequest {
	return &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raftProtocol, ID: []byte(id), Addr: []byte(t.LocalAddr())}}
}

// Close implements raft.WithClose.
func (t *transport) Close() error {
	t.once.Do(func() { close(t.closing) })
	t.electionTimeout.stop()
	err := t.NetworkTransport.Close()
	<-t.done
	return err
}

// addressFor returns an address that includes the server ID that must respond there. stream.Dial verifies it.
func addressFor(id raft.ServerID, target raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + "@" + target
}

// AppendEntriesPipeline implements raft.Transport.
func (t *transport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	if t.gate.isSuspended(id, target) {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	p, err := t.NetworkTransport.AppendEntriesPipeline(id, addressFor(id, target))
	if err != nil {
		return nil, err
	}
	return gatedPipeline{t.withoutRepeats(id, t.progress.pipeline(id, p)), &t.gate, id, target}, nil
}

// AppendEntries implements raft.Transport.
func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	d := delivery{id, target, args.Term}
	if isHeartbeat(args) {
		return t.appendWithRetries(d, args, resp)
	}
	return t.gate.send(d, func() error { return t.appendWithRetries(d, args, resp) })
}

// appendWithRetries retries for as long as this node leads and the member is unchanged (redeliver.go).
func (t *transport) appendWithRetries(d delivery, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	for retries := 0; ; retries++ {
		sent := t.progress.now()
		err := t.NetworkTransport.AppendEntries(d.id, addressFor(d.id, d.address), args, resp)
		if err == nil {
			t.progress.record(d.id, sent, args, resp)
			if isHeartbeat(args) {
				t.q.stream.roundTrips.record(d.id, t.progress.now().Sub(sent))
			}
			return nil
		}
		t.progress.recordFailure(d.id)
		t.stream.reportRetry("quorum_replication", kafkaproto.ErrNetworkException.With("%w", err), "member", d.id)
		if !t.awaitRetry(d, retries) {
			return err
		}
	}
}

// awaitsVote reports whether a vote request to a voter is in flight.
func (t *transport) awaitsVote(id raft.ServerID) bool {
	t.votesMu.Lock()
	defer t.votesMu.Unlock()
	return t.pendingVotes[id] > 0
}

func (t *transport) countVoteRequests(id raft.ServerID, delta int) {
	t.votesMu.Lock()
	defer t.votesMu.Unlock()
	t.pendingVotes[id] += delta
}

// RequestVote implements raft.Transport. Raft counts a candidate's own vote without using the transport, so the
// voteGuard cannot withhold it. It discards the votes of the others instead, if it does not allow this node's own
// candidacy.
func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	t.countVoteRequests(id, 1)
	defer t.countVoteRequests(id, -1)
	sent := time.Now()
	err := t.retrySlowVote(func() error { return t.NetworkTransport.RequestVote(id, addressFor(id, target), args, resp) })
	if err == nil {
		t.electionTimeout.observeVote(time.Since(sent))
	}
	resp.Granted = resp.Granted && t.votes.allows(id, logPosition{args.LastLogTerm, args.LastLogIndex})
	return err
}

// RequestPreVote implements raft.WithPreVote. It applies the voteGuard as RequestVote does.
func (t *transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	err := retryStale(func() error { return t.NetworkTransport.RequestPreVote(id, addressFor(id, target), args, resp) })
	resp.Granted = resp.Granted && t.votes.allows(id, logPosition{args.LastLogTerm, args.LastLogIndex})
	return err
}

// InstallSnapshot implements raft.Transport.
func (t *transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	d := delivery{id, target, args.Term}
	return t.gate.send(d, func() error {
		err := t.NetworkTransport.InstallSnapshot(id, addressFor(id, target), args, resp, data)
		if err != nil {
			t.progress.recordFailure(id)
			t.awaitHeartbeat(d)
		}
		return err
	})
}

// TimeoutNow implements raft.Transport.
func (t *transport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return t.NetworkTransport.TimeoutNow(id, addressFor(id, target), args, resp)
}
