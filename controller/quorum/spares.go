package quorum

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"time"
)

// spares holds connections that have completed their handshake and are not in use yet (standby.go).
type spares struct {
	mu   sync.Mutex
	idle map[spareKey]*spare
}

type spareKey struct {
	server  string
	purpose byte
}

type spare struct {
	conn    net.Conn
	readErr error         // valid once stopped is closed
	stopped chan struct{} // closed when hold no longer reads
}

// hold offers a connection until it is taken, the peer closes it, or ctx ends. It reports whether the connection was taken.
func (s *spares) hold(ctx context.Context, server string, purpose byte, conn net.Conn) bool {
	key := spareKey{server, purpose}
	own := &spare{conn: conn, stopped: make(chan struct{})}
	s.mu.Lock()
	if s.idle == nil {
		s.idle = map[spareKey]*spare{}
	}
	if old := s.idle[key]; old != nil {
		_ = old.conn.Close()
	}
	s.idle[key] = own
	s.mu.Unlock()

	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	_, own.readErr = conn.Read(make([]byte, 1)) // the peer never sends first, so this only detects the end of the connection
	stop()
	close(own.stopped)

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.idle[key] == own {
		delete(s.idle, key)
		_ = conn.Close()
	}
	return errors.Is(own.readErr, os.ErrDeadlineExceeded)
}

// take returns an open spare connection, which the caller then owns, or nil.
func (s *spares) take(server string, purpose byte) net.Conn {
	key := spareKey{server, purpose}
	s.mu.Lock()
	taken := s.idle[key]
	delete(s.idle, key)
	s.mu.Unlock()
	if taken == nil {
		return nil
	}
	if taken.conn.SetReadDeadline(time.Unix(1, 0)) == nil { // interrupts hold
		<-taken.stopped
		if errors.Is(taken.readErr, os.ErrDeadlineExceeded) && taken.conn.SetReadDeadline(time.Time{}) == nil {
			return taken.conn
		}
	}
	_ = taken.conn.Close()
	return nil
}

// drop closes the spare connections to a server.
func (s *spares) drop(server string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, idle := range s.idle {
		if key.server == server {
			_ = idle.conn.Close()
		}
	}
}
