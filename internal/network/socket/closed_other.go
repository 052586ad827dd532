//go:build !linux

package socket

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// PeerClosed reports whether the peer has closed a connection on which no data is unread. raw may be nil.
func PeerClosed(raw syscall.RawConn) (closed bool) {
	if raw != nil {
		_ = raw.Control(func(fd uintptr) {
			n, _, err := unix.Recvfrom(int(fd), make([]byte, 1), unix.MSG_PEEK|unix.MSG_DONTWAIT)
			closed = n == 0 && err == nil || err == unix.ECONNRESET
		})
	}
	return closed
}
