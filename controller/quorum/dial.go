package quorum

import (
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/streambus/streambus/internal/network/socket"
	"github.com/streambus/streambus/internal/system/env"
)

// handshakeSteps limits a whole handshake to this many timeouts. It has up to four round trips after TCP's.
const handshakeSteps = 5

// outgoingConn is a connection to another node's cluster listener.
//
// Until the first call of SetDeadline, which ends the handshake, each read has its own timeout. One deadline for all round trips would
// either fail on a slow network, or take several times as long to detect a paused process.
//
// The connection is closed with the stream, so that a silent peer cannot delay a shutdown.
type outgoingConn struct {
	net.Conn
	step        time.Duration
	limit       time.Time
	established atomic.Bool
	release     func() bool
}

// dial opens a TCP connection. timeout applies to connecting, and then to each step of the handshake.
func (s *stream) dial(address string, timeout time.Duration) (net.Conn, error) {
	conn, err := env.DialTCP(s.lifetime(), s.net, address, timeout)
	if err != nil {
		return nil, err
	}
	c := &outgoingConn{Conn: conn, step: max(timeout, time.Second)}
	c.limit = time.Now().Add(handshakeSteps * c.step)
	c.release = context.AfterFunc(s.lifetime(), func() { _ = conn.Close() })
	_ = conn.SetDeadline(c.limit)
	return c, nil
}

func (c *outgoingConn) Read(b []byte) (int, error) {
	if !c.established.Load() {
		_ = c.Conn.SetReadDeadline(time.Now().Add(min(c.step, time.Until(c.limit))))
	}
	return c.Conn.Read(b)
}

func (c *outgoingConn) SetDeadline(t time.Time) error {
	c.established.Store(true)
	return c.Conn.SetDeadline(t)
}

// SyscallConn lets a gateway splice records from the connection without copying them.
func (c *outgoingConn) SyscallConn() (syscall.RawConn, error) { return socket.RawConn(c.Conn) }

func (c *outgoingConn) Close() error {
	c.release()
	return c.Conn.Close()
}

// lifetime returns a context that ends when the listener closes. It never ends for a stream that only dials.
func (s *stream) lifetime() context.Context {
	if s.ctx == nil {
		return context.Background()
	}
	return s.ctx
}
