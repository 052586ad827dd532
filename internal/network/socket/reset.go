package socket

import (
	"net"

	"golang.org/x/sys/unix"
)

// ResetOnClose makes Close reset a TCP connection, also beneath TLS. After a normal close, the kernel goes on retransmitting for
// minutes, and may deliver a request long after its sender has given up. A reset discards it.
//
// A proxy may have buffered the request already, so this only makes late requests rare. That is also why a connection without a
// socket, or one that is already closed, is no error.
func ResetOnClose(c net.Conn) {
	for {
		wrapper, ok := c.(interface{ NetConn() net.Conn })
		if !ok {
			break
		}
		c = wrapper.NetConn()
	}
	if raw, err := RawConn(c); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptLinger(int(fd), unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
		})
	}
}
