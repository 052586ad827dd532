package quorum

import (
	"bufio"
	"context"
	"encoding/binary"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/requester"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// maxInboundRequests limits the concurrent requests of a connection. Further ones stay unread.
const maxInboundRequests = 256

// inboundConn is a connection from another node to this node's cluster listener, other than for Raft.
type inboundConn struct {
	q       *Quorum
	conn    net.Conn
	caller  hello
	address string // of the caller's cluster listener, from notifyAddress
	clock   inboundClock

	writing sync.Mutex

	mu        sync.Mutex
	id        int32 // the broker whose session the connection renews; valid if hasBroker is set
	epoch     int64
	hasBroker bool
	progress  memberProgress // of a metadata follower: its last batch (notifyIndex) and its last heartbeat
}

// serve handles another node's requests until its connection ends. If the connection has carried a broker's heartbeats,
// its end may mean that the broker has crashed, so serve then starts failure detection (fenceIfDead).
func (q *Quorum) serve(conn net.Conn, caller hello) {
	if caller.Purpose == purposeClient {
		q.serveClient(conn)
		return
	}
	s := &inboundConn{q: q, conn: conn, caller: caller, clock: newInboundClock(q.options.process)}
	if !q.inbound.add(s) {
		_ = conn.Close()
		return
	}
	if caller.Purpose == purposeHeartbeat {
		q.failures.connected(caller.NodeID)
		q.stream.standby.wake(raft.ServerID(caller.serverID()))
	}
	switch caller.Purpose {
	case purposeFollow:
		serveFollower(s)
	case purposeSnapshot:
		q.stream.reportRetry("metadata_reload", q.reloader.serve(s), "node", caller.NodeID)
	default:
		s.read()
	}
	_ = conn.Close()
	q.inbound.remove(s)
	if s.hasBroker {
		q.failures.fenceIfDead(suspect{id: s.id, epoch: s.epoch, server: caller.serverID(), address: s.address, disconnected: true})
	}
}

func (s *inboundConn) read() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var working sync.WaitGroup
	defer working.Wait()
	defer cancel() // again, so that it runs before working.Wait
	slots := make(chan struct{}, maxInboundRequests)
	in := bufio.NewReader(s.conn)
	var lastCommand uint64 // the ID of the last reqTimedCommand
	for {
		f, err := readFrame(in)
		if err != nil {
			s.q.failures.connectionEnded(s.caller.NodeID, err)
			s.q.stream.closeWithLog(s.conn, "quorum member connection closed", err)
			return
		}
		if s.caller.Purpose == purposeHeartbeat {
			s.q.failures.received(s.caller.NodeID)
		}
		if f.kind == notifyAddress {
			s.address = string(f.body)
			continue
		}
		if f.kind == notifyIndex {
			s.mu.Lock()
			s.progress.match = f.id
			s.mu.Unlock()
			continue
		}
		if f.kind == reqTimedCommand {
			if f.id <= lastCommand && !planted.Is(planted.LateCommandAccepted) {
				continue // a second copy; a response could be mistaken for that of the first
			}
			lastCommand = f.id
		}
		select {
		case slots <- struct{}{}:
		case <-s.q.closing:
			return
		}
		working.Go(func() {
			defer func() { <-slots }()
			s.respond(s.handle(ctx, f))
		})
	}
}

func (s *inboundConn) respond(f frame) {
	s.writing.Lock()
	defer s.writing.Unlock()
	_ = s.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	if _, err := s.conn.Write(f.bytes()); err != nil {
		_ = s.conn.Close() // ends read
	}
}

func (s *inboundConn) handle(ctx context.Context, f frame) frame {
	switch f.kind {
	case reqTimedCommand:
		return s.command(ctx, f)
	case reqDescribe:
		state, err := s.q.describe()
		if err != nil {
			return frame{id: f.id, kind: respNotLeader}
		}
		return responseFrame(f, 0, controller.EncodeQuorumState(nil, state), nil)
	case reqPing:
		s.q.stream.standby.reachability.pinged(raft.ServerID(s.caller.serverID()))
		return responseFrame(f, 0, s.readClock().append(nil), nil)
	case reqStatus:
		return s.status(f)
	case reqChecksum:
		return s.q.divergence.serve(f)
	case reqJoin, reqJoinOrFollow:
		return s.q.membership.serveJoin(ctx, f, s.caller)
	}
	return responseFrame(f, 0, nil, kafkaproto.ErrUnsupportedVersion.With("node %d does not support request type %d", s.q.options.NodeID, f.kind))
}

// command executes a forwarded command. If this node is not the active controller, the caller must find the leader and
// retry.
func (s *inboundConn) command(ctx context.Context, f frame) frame {
	client, encoded, ok := splitCommand(f)
	if !ok {
		return responseFrame(f, 0, nil, kafkaproto.ErrInvalidRequest)
	}
	c, err := controller.DecodeCommand(encoded)
	if err != nil {
		return responseFrame(f, 0, nil, err)
	}
	if !s.q.leader.isActiveController() {
		return frame{id: f.id, kind: respNotLeader}
	}
	wait := s.timeLeft(parseCommandLimits(f.body), c)
	if wait <= 0 {
		return frame{id: f.id, kind: respExpired}
	}
	renews := s.caller.Purpose == purposeHeartbeat && s.associateBroker(c)
	if renews { // it may unfence the broker even if the connection ends meanwhile, so failure detection must see its outcome
		ctx = context.WithoutCancel(ctx)
	}
	ctx = context.WithValue(requester.With(ctx, client), forwarderKey{}, s.caller.NodeID)
	ctx, cancel := context.WithTimeout(ctx, min(wait, maxForwardTimeout))
	defer cancel()
	call := newCall(c)
	call.remote = true
	o := s.q.executeLocal(ctx, call)
	switch {
	case o.err == errRetry:
		return frame{id: f.id, kind: respNotLeader}
	case o.err == errUnknownOutcome, o.err == errClosed:
		return frame{id: f.id, kind: respUnknownOutcome}
	case o.err != nil:
		return responseFrame(f, o.index, nil, o.err)
	}
	if renews {
		s.mu.Lock()
		if s.progress.lastResponse = s.q.options.Env.Clock.Now(); s.progress.match >= o.index {
			s.progress.caughtUp = s.progress.lastResponse
		}
		s.mu.Unlock()
	}
	return responseFrame(f, o.index, controller.EncodeResult(nil, c, o.value), nil)
}

// associateBroker reports whether c renews a broker's session, and if so makes the end of the connection start failure
// detection for that broker. It precedes the execution, because the broker can die before the response.
func (s *inboundConn) associateBroker(c controller.Command) bool {
	id, epoch, ok := renewedSession(c)
	if !ok {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.hasBroker || id != s.id || epoch > s.epoch { // a heartbeat may predate the broker's latest registration
		s.id = id
		s.epoch = epoch
		s.hasBroker = true
	}
	return true
}

func responseFrame(to frame, index uint64, value []byte, err error) frame {
	body := binary.BigEndian.AppendUint64(nil, index)
	if err != nil {
		return frame{to.id, respFailure, controller.EncodeError(body, err)}
	}
	return frame{to.id, respValue, append(body, value...)}
}

// closeMemberConns closes the connections from other nodes and those to the leader, and prevents new ones.
func (q *Quorum) closeMemberConns() {
	q.mu.Lock()
	q.stopping = true
	q.mu.Unlock()
	q.inbound.close()
	q.forwarder.commands.close()
	q.forwarder.heartbeats.close()
}
