//go:build linux && (amd64 || arm64) && !race && !msan && !asan

package rawcall

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"
)

// maxRawBytes limits a raw call, and thereby how long it delays a garbage collection. A larger buffer takes ordinary calls.
const maxRawBytes = 1 << 20

// Conn is a TCP connection whose Read and Write make raw calls. Write must not be given a file mapping.
//
// It embeds the concrete type, so that io.Copy still uses sendfile and splice, and net.Buffers writev. Those are ordinary calls.
type Conn struct {
	*net.TCPConn
	socket  syscall.RawConn
	in, out transfer

	// mayFault is held by a write through SyscallConn, or by a raw read. A write from a file mapping holds the kernel's lock of the
	// socket during a page fault, so a read would wait for the disk too. Reads are ordinary calls in the meantime.
	mayFault sync.Mutex
	external func(fd uintptr) bool // the callback of that write; out.mu guards it
	guarded  func(fd uintptr) bool // callExternal
}

// transfer has the arguments and results of the current call in one direction. A closure would cost allocations in each call.
type transfer struct {
	mu    sync.Mutex
	try   func(fd uintptr) (done bool) // tryRead or tryWrite
	buf   []byte
	n     int
	errno syscall.Errno
}

// Wrap returns a *Conn for a *net.TCPConn, and any other connection unchanged.
func Wrap(nc net.Conn) net.Conn {
	tcp, ok := nc.(*net.TCPConn)
	if !ok {
		return nc
	}
	c := &Conn{TCPConn: tcp}
	c.socket, _ = tcp.SyscallConn() // fails only for a zero TCPConn
	c.in.try = c.tryRead
	c.out.try = c.tryWrite
	c.guarded = c.callExternal
	return c
}

// WrapListener returns a listener that wraps the connections of l.
func WrapListener(l net.Listener) net.Listener { return listener{l} }

type listener struct{ net.Listener }

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return Wrap(c), err
}

// Read implements net.Conn.
func (c *Conn) Read(b []byte) (int, error) {
	if len(b) == 0 || len(b) > maxRawBytes {
		return c.TCPConn.Read(b)
	}
	c.in.begin(b)
	n, err := c.end(&c.in, "read", c.socket.Read(c.in.try))
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

func (c *Conn) tryRead(fd uintptr) (done bool) {
	t := &c.in
	for {
		var n uintptr
		var errno syscall.Errno
		if c.mayFault.TryLock() {
			n, _, errno = syscall.RawSyscall(syscall.SYS_READ, fd, uintptr(unsafe.Pointer(&t.buf[0])), uintptr(len(t.buf)))
			c.mayFault.Unlock()
		} else {
			n, _, errno = syscall.Syscall(syscall.SYS_READ, fd, uintptr(unsafe.Pointer(&t.buf[0])), uintptr(len(t.buf)))
		}
		switch errno {
		case 0:
			t.n = int(n)
			return true
		case syscall.EINTR:
		case syscall.EAGAIN:
			return false
		default:
			t.errno = errno
			return true
		}
	}
}

// Write implements net.Conn.
func (c *Conn) Write(b []byte) (int, error) {
	if len(b) == 0 || len(b) > maxRawBytes {
		return c.TCPConn.Write(b)
	}
	c.out.begin(b)
	return c.end(&c.out, "write", c.socket.Write(c.out.try))
}

func (c *Conn) tryWrite(fd uintptr) (done bool) {
	t := &c.out
	for t.n < len(t.buf) {
		switch n, _, errno := syscall.RawSyscall(syscall.SYS_WRITE, fd, uintptr(unsafe.Pointer(&t.buf[t.n])), uintptr(len(t.buf)-t.n)); errno {
		case 0:
			t.n += int(n)
		case syscall.EINTR:
		case syscall.EAGAIN:
			return false
		default:
			t.errno = errno
			return true
		}
	}
	return true
}

// begin waits for the previous caller, as package net does. Close and the deadline end that caller's wait, and then this one's.
func (t *transfer) begin(b []byte) {
	t.mu.Lock()
	t.buf = b
	t.n = 0
	t.errno = 0
}

// end returns the result of a transfer, with the error that a *net.TCPConn would return. err is the poller's.
func (c *Conn) end(t *transfer, op string, err error) (int, error) {
	defer t.mu.Unlock()
	t.buf = nil
	if t.errno != 0 {
		err = &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: os.NewSyscallError(op, t.errno)}
	} else if failed, ok := errors.AsType[*net.OpError](err); ok {
		failed.Op = op // instead of raw-read or raw-write
	}
	return t.n, err
}

// SyscallConn implements syscall.Conn. The callback of its Write may wait for a disk.
func (c *Conn) SyscallConn() (syscall.RawConn, error) { return guardedSocket{c.socket, c}, nil }

type guardedSocket struct {
	syscall.RawConn
	c *Conn
}

func (s guardedSocket) Write(f func(fd uintptr) (done bool)) error {
	c := s.c
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	c.external = f
	defer func() { c.external = nil }()
	return c.socket.Write(c.guarded)
}

func (c *Conn) callExternal(fd uintptr) (done bool) {
	c.mayFault.Lock()
	defer c.mayFault.Unlock()
	return c.external(fd)
}
