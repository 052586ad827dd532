// Package multiplex carries many connections with small messages over one. It combines the messages of a moment in one compressed packet,
// so it suits traffic whose bytes matter more than two milliseconds of latency.
//
// Gateways use it for diskless topics (node/gateway_dial.go). The usual libraries keep timers and channels in global pools, which the
// tests' virtual time forbids. Read pool.go, session.go, stream.go and chunk.go, in that order.
package multiplex

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/network/socket"
	"github.com/streambus/streambus/internal/system/env"
)

const (
	// flushDelay is how long a frame waits for others.
	flushDelay = 2 * time.Millisecond
	// The accepting side responds to any chunk within keepAliveDelay. The other resets the connection after silenceTimeout without a
	// response, which also keeps the kernel from delivering its requests much later.
	keepAliveDelay = time.Second
	silenceTimeout = 5 * time.Second
	// lingerTime is how long a session outlives its context, so that the last messages of its streams are sent.
	lingerTime = 100 * time.Millisecond
)

// A frame is its kind, a stream ID and a length as varints, and that many bytes.
const (
	frameOpen      = 1 // the bytes are the stream's name
	frameData      = 2
	frameCredit    = 3 // the receiver has consumed another creditBytes
	frameClose     = 4
	frameKeepAlive = 5
)

var (
	errClosed   = errors.New("the shared connection is closed")
	errProtocol = errors.New("invalid frame on a shared connection")
)

// session is one end of a shared connection. It ends when its last stream has closed.
type session struct {
	nc     net.Conn
	clock  env.Clock
	accept func(net.Conn, string) // nil on the side that opens streams
	ctx    context.Context
	cancel context.CancelFunc

	mu      sync.Mutex
	changed sync.Cond // on mu: the fields below, or those of a stream
	streams map[uint64]*stream
	lastID  uint64
	frames  []byte // not yet written
	ending  bool   // the last stream has closed
	timer   env.Timer
	timing  bool // timer is running, for keepAliveDelay or silenceTimeout
	urgent  chan struct{}
}

func newSession(ctx context.Context, nc net.Conn, clock env.Clock, accept func(net.Conn, string)) *session {
	s := &session{nc: nc, clock: clock, accept: accept, streams: map[uint64]*stream{}, urgent: make(chan struct{}, 1)}
	s.changed.L = &s.mu
	s.ctx, s.cancel = context.WithCancel(context.Background())
	stop := context.AfterFunc(ctx, func() { clock.AfterFunc(lingerTime, s.cancel) })
	context.AfterFunc(s.ctx, func() {
		stop()
		s.close()
	})
	go s.write()
	return s
}

// open returns a new stream, without waiting for the other side.
func (s *session) open(name string) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ending || s.ctx.Err() != nil {
		return nil, errClosed
	}
	s.lastID++
	s.send(frameOpen, s.lastID, []byte(name))
	return s.newStream(s.lastID), nil
}

func (s *session) close() {
	s.mu.Lock()
	if !s.ending {
		socket.ResetOnClose(s.nc)
	}
	s.stopTimer()
	for _, st := range s.streams {
		st.finish()
	}
	s.changed.Broadcast()
	s.mu.Unlock()
	_ = s.nc.Close()
}

// send, startTimer and stopTimer are called with mu held.
func (s *session) send(kind byte, id uint64, data []byte) {
	if len(s.frames) == 0 {
		s.changed.Broadcast()
	}
	s.frames = binary.AppendUvarint(binary.AppendUvarint(append(s.frames, kind), id), uint64(len(data)))
	if s.frames = append(s.frames, data...); len(s.frames) > maxCompressedBytes {
		select {
		case s.urgent <- struct{}{}:
		default:
		}
	}
}

func (s *session) startTimer(d time.Duration, expired func()) {
	if s.timer == nil {
		s.timer = s.clock.AfterFunc(d, expired)
	} else if !s.timing {
		s.timer.Reset(d)
	}
	s.timing = true
}

func (s *session) stopTimer() {
	if s.timing {
		s.timer.Stop()
		s.timing = false
	}
}

// write is the goroutine that writes chunks.
func (s *session) write() {
	defer s.cancel()
	var encoder chunkEncoder
	for s.awaitFrames() {
		delay := s.clock.NewTimer(flushDelay)
		select {
		case <-delay.C():
		case <-s.urgent:
		}
		delay.Stop()
		s.mu.Lock()
		frames := s.frames
		s.frames = nil
		if s.accept == nil {
			s.startTimer(silenceTimeout, s.cancel)
		} else {
			s.stopTimer()
		}
		s.changed.Broadcast()
		s.mu.Unlock()
		if encoder.write(s.nc, frames) != nil {
			return
		}
	}
}

// awaitFrames returns false when there will be no more.
func (s *session) awaitFrames() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.frames) == 0 && !s.ending && s.ctx.Err() == nil {
		s.changed.Wait()
	}
	return len(s.frames) > 0 && s.ctx.Err() == nil
}

// read handles chunks until the connection fails.
func (s *session) read() {
	defer s.cancel()
	decoder := chunkDecoder{in: bufio.NewReader(s.nc)}
	for {
		frames, err := decoder.read()
		if err != nil || s.handle(frames) != nil {
			return
		}
	}
}

func (s *session) handle(frames []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.ctx.Err(); err != nil {
		return err
	}
	if s.accept == nil {
		s.stopTimer()
	} else {
		s.startTimer(keepAliveDelay, s.keepAlive)
	}
	for len(frames) > 0 {
		kind, id, data, rest, ok := cutFrame(frames)
		if !ok {
			return errProtocol
		}
		frames = rest
		switch st := s.streams[id]; {
		case kind == frameOpen && s.accept != nil && st == nil:
			go s.accept(s.newStream(id), string(data))
		case kind == frameOpen || kind < frameOpen || kind > frameKeepAlive:
			return errProtocol
		case st == nil: // this side has closed it
		case kind == frameData && !st.receive(data):
			return errProtocol
		case kind == frameCredit:
			st.credit += creditBytes
			s.changed.Broadcast()
		case kind == frameClose:
			st.finish()
		}
	}
	return nil
}

func (s *session) keepAlive() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.send(frameKeepAlive, 0, nil)
}

func cutFrame(frames []byte) (kind byte, id uint64, data, rest []byte, ok bool) {
	id, idBytes := binary.Uvarint(frames[1:])
	if idBytes <= 0 {
		return 0, 0, nil, nil, false
	}
	size, sizeBytes := binary.Uvarint(frames[1+idBytes:])
	if sizeBytes <= 0 || size > uint64(len(frames)-1-idBytes-sizeBytes) {
		return 0, 0, nil, nil, false
	}
	rest = frames[1+idBytes+sizeBytes:]
	return frames[0], id, rest[:size], rest[size:], true
}
