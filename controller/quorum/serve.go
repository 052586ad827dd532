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
	"github.com/streambus/streambus/kafkaproto"
)

const (
	maxServed    = 8192 // connections of other nodes, besides raft's: a voter has one of each broker, the leader two
	maxServedAsk = 256  // requests of one connection that are handled at a time; further ones are read later
)

// served is another member's connection to this node.
type served struct {
	q       *Quorum
	conn    net.Conn
	caller  hello
	address string // of its cluster listener, from tellAddress

	writing sync.Mutex

	mu        sync.Mutex
	id        int32 // the broker that sent the last heartbeat; valid if hasBroker is set
	epoch     int64
	hasBroker bool
	progress  memberProgress // of a follower: its last batch by tellIndex, and its last heartbeat
}

// serve answers the requests of another member until its connection ends.
func (q *Quorum) serve(conn net.Conn, caller hello) {
	if caller.Purpose == purposeClient {
		q.serveClient(conn)
		return
	}
	s := &served{q: q, conn: conn, caller: caller}
	q.mu.Lock()
	if len(q.served) >= maxServed || q.stopping {
		q.mu.Unlock()
		_ = conn.Close()
		return
	}
	q.served[s] = true
	q.mu.Unlock()
	if caller.Purpose == purposeFollow {
		sendEvents(s)
	} else {
		s.read()
	}
	_ = conn.Close()
	q.mu.Lock()
	delete(q.served, s)
	q.mu.Unlock()
	if s.hasBroker {
		q.fenceIfDead(suspect{id: s.id, epoch: s.epoch, server: caller.serverID(), address: s.address})
	}
}

func (s *served) read() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var working sync.WaitGroup
	defer working.Wait()
	defer cancel()
	slots := make(chan struct{}, maxServedAsk)
	in := bufio.NewReader(s.conn)
	for {
		f, err := readFrame(in)
		if err != nil {
			s.q.stream.closeWithLog(s.conn, "quorum member connection closed", err)
			return
		}
		if f.kind == tellAddress {
			s.address = string(f.body)
			continue
		}
		if f.kind == tellIndex {
			s.mu.Lock()
			s.progress.match = f.id
			s.mu.Unlock()
			continue
		}
		select {
		case slots <- struct{}{}:
		case <-s.q.closing:
			return
		}
		working.Go(func() {
			defer func() { <-slots }()
			s.answer(s.handle(ctx, f))
		})
	}
}

func (s *served) answer(f frame) {
	s.writing.Lock()
	defer s.writing.Unlock()
	_ = s.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	if _, err := s.conn.Write(f.bytes()); err != nil {
		_ = s.conn.Close() // ends read
	}
}

func (s *served) handle(ctx context.Context, f frame) frame {
	switch f.kind {
	case askCommand:
		return s.command(ctx, f)
	case askDescribe:
		state, err := s.q.describe()
		if err != nil {
			return frame{id: f.id, kind: answerNotHere}
		}
		return answerFrame(f, 0, controller.EncodeQuorumState(nil, state), nil)
	case askPing:
		s.q.stream.standby.reachability.pinged(raft.ServerID(s.caller.serverID()))
		return answerFrame(f, 0, nil, nil)
	case askStatus:
		return s.status(f)
	case askJoin, askPlace:
		return s.q.serveJoin(ctx, f, s.caller)
	}
	return answerFrame(f, 0, nil, kafkaproto.ErrUnsupportedVersion.With("node %d does not support request type %d", s.q.options.NodeID, f.kind))
}

// command lets this node's machine decide a command. If this node does not lead, the caller has to find the leader.
func (s *served) command(ctx context.Context, f frame) frame {
	if len(f.body) < 4 {
		return answerFrame(f, 0, nil, kafkaproto.ErrInvalidRequest)
	}
	c, err := controller.DecodeCommand(f.body[4:])
	if err != nil {
		return answerFrame(f, 0, nil, err)
	}
	if !s.q.leads() {
		return frame{id: f.id, kind: answerNotHere}
	}
	wait := min(time.Duration(binary.BigEndian.Uint32(f.body))*time.Millisecond, maxForward)
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	call := newCall(c)
	call.remote = true
	o := s.q.decideHere(ctx, call)
	switch {
	case o.err == errRetry:
		return frame{id: f.id, kind: answerNotHere}
	case o.err == errUnknown, o.err == errClosed:
		return frame{id: f.id, kind: answerUnknown}
	case o.err != nil:
		return answerFrame(f, o.index, nil, o.err)
	}
	if beat, ok := c.(controller.BrokerHeartbeat); ok && s.caller.Purpose == purposeAlive {
		s.mu.Lock()
		s.id, s.epoch, s.hasBroker = beat.ID, beat.Epoch, true
		if s.progress.answered = s.q.options.Env.Clock.Now(); s.progress.match >= o.index {
			s.progress.caughtUp = s.progress.answered
		}
		s.mu.Unlock()
	}
	return answerFrame(f, o.index, controller.EncodeAnswer(nil, c, o.value), nil)
}

func answerFrame(to frame, index uint64, value []byte, err error) frame {
	body := binary.BigEndian.AppendUint64(nil, index)
	if err != nil {
		return frame{to.id, answerFailure, controller.EncodeError(body, err)}
	}
	return frame{to.id, answerValue, append(body, value...)}
}

// closeMemberConns closes the connections of other members, and those to the leader. No new ones are accepted.
func (q *Quorum) closeMemberConns() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.stopping = true
	for s := range q.served {
		_ = s.conn.Close()
	}
	q.commandLinks.close()
	q.heartbeatLinks.close()
}
