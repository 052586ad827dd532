package env

import (
	"cmp"
	"errors"
	"io"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// FillPipe moves the next n bytes of a socket into a new Pipe, or as many as fit. It waits for them. The Span is empty if no pipe is to be had. It
// tells of no error: the caller reads the rest in the ordinary way, and finds out then.
func FillPipe(from syscall.RawConn, n int) Span {
	p, in := newPipe()
	if p == nil {
		return Span{}
	}
	_ = from.Read(func(socket uintptr) (done bool) {
		for p.left < n {
			moved, err := splice(int(socket), in, n-p.left)
			if moved <= 0 {
				return !errors.Is(err, unix.EAGAIN) || !hasRoom(in) // an empty socket and a full pipe give the same error
			}
			p.left += moved
		}
		return true
	})
	if _ = unix.Close(in); p.left == 0 {
		_ = p.Close()
		return Span{}
	}
	return Span{File: p, Len: p.left}
}

// newPipe returns an empty Pipe and the descriptor that fills it, or nil.
func newPipe() (p *Pipe, in int) {
	var ends [2]int
	if openPipes.Add(1) > maxPipes || unix.Pipe2(ends[:], unix.O_CLOEXEC|unix.O_NONBLOCK) != nil {
		openPipes.Add(-1)
		return nil, 0
	}
	p, in = &Pipe{fd: ends[0]}, ends[1]
	if _, err := unix.FcntlInt(uintptr(in), unix.F_SETPIPE_SZ, pipeBytes); err != nil {
		_, _ = unix.Close(in), p.Close()
		return nil, 0
	}
	return p, in
}

func hasRoom(pipe int) bool {
	n, _ := unix.Poll([]unix.PollFd{{Fd: int32(pipe), Events: unix.POLLOUT}}, 0)
	return n == 1
}

func splice(from, to, n int) (int, error) {
	for {
		moved, err := unix.Splice(from, nil, to, nil, n, unix.SPLICE_F_NONBLOCK)
		if !errors.Is(err, unix.EINTR) {
			return int(moved), os.NewSyscallError("splice", err)
		}
	}
}

// SendTo moves all bytes into a socket. It waits for room there, and calls sent after each step.
func (p *Pipe) SendTo(to syscall.RawConn, sent func(n int)) error {
	var failed error
	err := to.Write(func(socket uintptr) (done bool) {
		for p.left > 0 {
			moved, err := splice(p.fd, int(socket), p.left)
			if errors.Is(err, unix.EAGAIN) {
				return false
			}
			if moved <= 0 {
				failed = cmp.Or(err, io.ErrUnexpectedEOF)
				break
			}
			p.left -= moved
			sent(moved)
		}
		return true
	})
	return cmp.Or(err, failed)
}

// Close drops the bytes that were not sent. It must be called once.
func (p *Pipe) Close() error {
	defer openPipes.Add(-1)
	return unix.Close(p.fd)
}
