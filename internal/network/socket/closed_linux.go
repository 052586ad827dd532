package socket

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// PeerClosed reports whether the peer has closed a connection, even if unread data precedes the end. raw may be nil.
func PeerClosed(raw syscall.RawConn) (closed bool) {
	if raw != nil {
		_ = raw.Control(func(fd uintptr) {
			ready, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
			closed = ready > 0
		})
	}
	return closed
}
