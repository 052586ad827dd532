package env

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"
)

// memWindow is the number of unread bytes in one direction of a connection at which Write blocks.
const memWindow = 1 << 20

// memStream is one direction of a connection.
type memStream struct {
	changed sync.Cond // its lock is shared by both directions, and guards both ends
	unread  bytes.Buffer
	writing bool // a Write is in progress; others wait, so that their bytes do not interleave
	ended   bool // the writer has sent FIN
}

// memConn is one end of a connection of a MemNet. It ends as a TCP connection does on Linux:
//   - After Close or CloseWrite, the peer reads the remaining bytes, and then io.EOF.
//   - Close with unread bytes resets the connection: the peer reads the remaining bytes, and then ECONNRESET.
//   - The first Write to a peer that has closed succeeds, and its bytes are lost. Later ones fail with EPIPE.
type memConn struct {
	mu            *sync.Mutex
	local, remote netip.AddrPort
	peer          *memConn
	in, out       *memStream

	readDeadline, writeDeadline time.Time
	closed                      bool
	reset                       bool // the peer has sent RST
}

func newMemConns(from, to netip.AddrPort) (client, server *memConn) {
	mu := new(sync.Mutex)
	up := &memStream{changed: sync.Cond{L: mu}}
	down := &memStream{changed: sync.Cond{L: mu}}
	client = &memConn{mu: mu, local: from, remote: to, in: down, out: up}
	server = &memConn{mu: mu, local: to, remote: from, in: up, out: down, peer: client}
	client.peer = server
	return client, server
}

func (c *memConn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.local) }
func (c *memConn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }

func (c *memConn) Read(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.await(c.in, &c.readDeadline, func() bool { return len(p) == 0 || c.in.unread.Len() > 0 || c.in.ended || c.reset })
	switch {
	case err != nil:
		return 0, c.opError("read", err)
	case len(p) == 0 || c.in.unread.Len() > 0:
		c.in.changed.Broadcast()
		return c.in.unread.Read(p)
	case c.in.ended:
		return 0, io.EOF
	default:
		return 0, c.opError("read", os.NewSyscallError("read", syscall.ECONNRESET))
	}
}

func (c *memConn) Write(p []byte) (written int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.await(c.out, &c.writeDeadline, func() bool { return !c.out.writing }); err != nil {
		return 0, c.opError("write", err)
	}
	c.out.writing = true
	defer func() {
		c.out.writing = false
		c.out.changed.Broadcast()
	}()
	for written < len(p) {
		err := c.await(c.out, &c.writeDeadline, func() bool { return c.out.unread.Len() < memWindow || c.out.ended || c.reset })
		if err == nil && (c.out.ended || c.reset) {
			err = os.NewSyscallError("write", syscall.EPIPE)
		}
		if err != nil {
			return written, c.opError("write", err)
		}
		n := min(len(p)-written, memWindow-c.out.unread.Len())
		if c.peer.closed {
			c.reset = true
		} else {
			c.out.unread.Write(p[written : written+n])
			c.out.changed.Broadcast()
		}
		written += n
	}
	return written, nil
}

// await waits for changes of s until ready returns true, c is closed, or the deadline has passed. The deadline may change meanwhile.
func (c *memConn) await(s *memStream, deadline *time.Time, ready func() bool) error {
	for {
		switch {
		case c.closed:
			return net.ErrClosed
		case !deadline.IsZero() && !time.Now().Before(*deadline):
			return os.ErrDeadlineExceeded
		case ready():
			return nil
		case deadline.IsZero():
			s.changed.Wait()
		default:
			timer := time.AfterFunc(time.Until(*deadline), func() {
				c.mu.Lock()
				defer c.mu.Unlock()
				s.changed.Broadcast()
			})
			s.changed.Wait()
			timer.Stop()
		}
	}
}

// CloseWrite ends the outgoing direction, like that of a *net.TCPConn.
func (c *memConn) CloseWrite() error {
	return c.update("close", func() { c.out.ended = true })
}

func (c *memConn) Close() error { return c.close(false) }

func (c *memConn) close(reset bool) error {
	return c.update("close", func() {
		c.closed = true
		if reset || c.in.unread.Len() > 0 {
			c.peer.reset = true
		} else {
			c.out.ended = true
		}
		c.in.unread = bytes.Buffer{}
	})
}

func (c *memConn) SetDeadline(t time.Time) error {
	return c.update("set", func() {
		c.readDeadline = t
		c.writeDeadline = t
	})
}

func (c *memConn) SetReadDeadline(t time.Time) error {
	return c.update("set", func() { c.readDeadline = t })
}

func (c *memConn) SetWriteDeadline(t time.Time) error {
	return c.update("set", func() { c.writeDeadline = t })
}

// update changes an open connection, and wakes the calls that wait at both ends.
func (c *memConn) update(op string, change func()) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return c.opError(op, net.ErrClosed)
	}
	change()
	c.in.changed.Broadcast()
	c.out.changed.Broadcast()
	return nil
}

func (c *memConn) opError(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}
