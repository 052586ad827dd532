package multiplex

import (
	"bytes"
	"net"
)

const (
	// windowBytes limits the data that a stream's receiver holds, so that one that does not read delays no other.
	windowBytes = 1 << 20
	creditBytes = windowBytes / 4
	// A stream reads with a buffer of minFrameBytes, and with one of maxFrameBytes while that is too small.
	minFrameBytes = 2 << 10
	maxFrameBytes = 64 << 10
	// maxUnwrittenBytes is the size of session.frames from which data must wait.
	maxUnwrittenBytes = 256 << 10
)

// stream connects a session to one end of a pipe, whose other end the user has. session.mu guards it.
type stream struct {
	s    *session
	id   uint64
	pipe net.Conn

	credit     int      // bytes that may still be sent
	received   [][]byte // not yet written to the pipe
	unconsumed int      // bytes that were received, and not yet credited
	consumed   int      // the part of those that was written to the pipe
	delivering bool
	finished   bool // nothing more will be received
}

// newStream returns the user's end. mu is held.
func (s *session) newStream(id uint64) net.Conn {
	user, pipe := net.Pipe()
	st := &stream{s: s, id: id, pipe: pipe, credit: windowBytes}
	s.streams[id] = st
	go st.forward()
	return streamConn{user, st}
}

// streamConn is the user's end of a stream.
type streamConn struct {
	net.Conn
	st *stream
}

// PeerClosed reports whether the other side has closed the stream, even if unread data precedes the end.
func (c streamConn) PeerClosed() bool {
	c.st.s.mu.Lock()
	defer c.st.s.mu.Unlock()
	return c.st.finished
}

// forward sends what the user writes, until the pipe is closed.
func (st *stream) forward() {
	s := st.s
	small := make([]byte, minFrameBytes)
	for buffer := small; ; {
		n, err := st.pipe.Read(buffer)
		if err != nil {
			break
		}
		s.mu.Lock()
		for !st.finished && (st.credit < n || len(s.frames) >= maxUnwrittenBytes) {
			s.changed.Wait()
		}
		if !st.finished {
			st.credit -= n
			s.send(frameData, st.id, buffer[:n])
		}
		s.mu.Unlock()
		if n < minFrameBytes {
			buffer = small
		} else if len(buffer) == minFrameBytes {
			buffer = make([]byte, maxFrameBytes)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.streams, st.id)
	if !st.finished {
		s.send(frameClose, st.id, nil)
	}
	if s.accept == nil && len(s.streams) == 0 {
		s.ending = true
		s.changed.Broadcast()
	}
}

// receive queues data for the user. It returns false if the sender has exceeded its window. mu is held.
func (st *stream) receive(data []byte) bool {
	st.received = append(st.received, bytes.Clone(data))
	st.unconsumed += len(data)
	st.startDelivery()
	return st.unconsumed <= windowBytes
}

// finish closes the pipe after the received data. mu is held.
func (st *stream) finish() {
	st.finished = true
	st.s.changed.Broadcast()
	st.startDelivery()
}

func (st *stream) startDelivery() {
	if !st.delivering {
		st.delivering = true
		go st.deliver()
	}
}

// deliver writes the received data to the pipe.
func (st *stream) deliver() {
	s := st.s
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(st.received) > 0 {
		data := st.received[0]
		st.received[0] = nil
		st.received = st.received[1:]
		s.mu.Unlock()
		_, _ = st.pipe.Write(data) // forward notices that the user has closed its end
		s.mu.Lock()
		for st.consumed += len(data); st.consumed >= creditBytes; st.consumed -= creditBytes {
			st.unconsumed -= creditBytes
			s.send(frameCredit, st.id, nil)
		}
	}
	if st.delivering = false; st.finished {
		_ = st.pipe.Close()
	}
}
