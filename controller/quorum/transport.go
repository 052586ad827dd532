package quorum

import (
	"io"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/kafkaproto"
)

// transport is raft's network transport with four additions: it applies the voteGuard, it tells the stream which server must be at an address, it records how much
// of the log the other members have (progress), and it can send this node a message from itself (campaign).
type transport struct {
	*raft.NetworkTransport
	stream   *stream
	progress *progress
	votes    *voteGuard
	election electionTimeout
	messages chan raft.RPC
	closing  chan struct{}
	once     sync.Once
	done     chan struct{}

	heartbeats sync.RWMutex // read-locked while raft handles one
	drained    bool
}

const connectionsPeer = 3

func newTransport(s *stream, p *progress, votes *voteGuard, log hclog.Logger, timeout time.Duration) *transport {
	t := &transport{
		NetworkTransport: networkTransport(s, log, timeout),
		stream:           s,
		progress:         p,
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
		Stream: s, MaxPool: connectionsPeer, Timeout: timeout, Logger: log, MsgpackUseNewTimeFormat: true,
	})
}

func (t *transport) forward() {
	defer close(t.done)
	for {
		select {
		case m := <-t.NetworkTransport.Consumer():
			t.votes.filter(m)
			select {
			case t.messages <- m:
			case <-t.closing:
				return
			}
		case <-t.closing:
			return
		}
	}
}

// Consumer is as raft.Transport says.
func (t *transport) Consumer() <-chan raft.RPC { return t.messages }

// SetHeartbeatHandler is as raft.Transport says. The handler runs on a connection's goroutine, which raft's Shutdown does not wait for.
func (t *transport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		t.heartbeats.RLock()
		defer t.heartbeats.RUnlock()
		if !t.drained {
			handle(rpc)
		}
	})
}

// drainHeartbeats returns when no heartbeat can use the store any more.
func (t *transport) drainHeartbeats() {
	t.heartbeats.Lock()
	defer t.heartbeats.Unlock()
	t.drained = true
}

// campaign starts an election at once, without waiting for the election timeout: it sends this node raft's TimeoutNow message from itself.
// It is used when this node is the only voter, which then leads within a fraction of a millisecond, and when the leader is dead.
func (t *transport) campaign(id raft.ServerID) {
	select {
	case t.messages <- raft.RPC{Command: t.timeoutNow(id), RespChan: make(chan raft.RPCResponse, 1)}:
	case <-t.closing:
	}
}

// timeoutNow is the message, from this node, whose receiver starts an election.
func (t *transport) timeoutNow(id raft.ServerID) *raft.TimeoutNowRequest {
	return &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raftProtocol, ID: []byte(id), Addr: []byte(t.LocalAddr())}}
}

// Close is as raft.WithClose says.
func (t *transport) Close() error {
	t.once.Do(func() { close(t.closing) })
	t.election.stop()
	err := t.NetworkTransport.Close()
	<-t.done
	return err
}

// addressFor returns an address that also says which server must be there; stream.Dial checks it.
func addressFor(id raft.ServerID, target raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + "@" + target
}

// AppendEntriesPipeline is as raft.Transport says.
func (t *transport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.NetworkTransport.AppendEntriesPipeline(id, addressFor(id, target))
	if err != nil {
		return nil, err
	}
	return t.progress.pipeline(id, p), nil
}

// AppendEntries is as raft.Transport says.
func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	sent := t.progress.now()
	err := t.NetworkTransport.AppendEntries(id, addressFor(id, target), args, resp)
	if err != nil {
		t.stream.retrying("quorum_replication", kafkaproto.ErrNetworkException.With("%w", err), "member", id)
		return err
	}
	t.progress.note(id, sent, args, resp)
	return nil
}

// RequestVote is as raft.Transport says.
func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	sent := time.Now()
	err := t.NetworkTransport.RequestVote(id, addressFor(id, target), args, resp)
	if err == nil {
		t.election.observeVote(time.Since(sent))
	}
	resp.Granted = resp.Granted && t.votes.allows(id, logPosition{args.LastLogTerm, args.LastLogIndex})
	return err
}

// RequestPreVote is as raft.WithPreVote says.
func (t *transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	err := t.NetworkTransport.RequestPreVote(id, addressFor(id, target), args, resp)
	resp.Granted = resp.Granted && t.votes.allows(id, logPosition{args.LastLogTerm, args.LastLogIndex})
	return err
}

// InstallSnapshot is as raft.Transport says.
func (t *transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	return t.NetworkTransport.InstallSnapshot(id, addressFor(id, target), args, resp, data)
}

// TimeoutNow is as raft.Transport says.
func (t *transport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return t.NetworkTransport.TimeoutNow(id, addressFor(id, target), args, resp)
}
