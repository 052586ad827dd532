package socket

import (
	"crypto/tls"
	"net"

	"golang.org/x/sys/unix"
)

// LimitUnsent makes writes to a TCP connection block while more than that many bytes wait for the peer's window. Unlike a small send
// buffer, it does not limit the bytes in transit.
func LimitUnsent(c net.Conn, bytes int) error {
	if encrypted, ok := c.(*tls.Conn); ok {
		c = encrypted.NetConn()
	}
	raw, err := RawConn(c)
	if err != nil {
		return err
	}
	if failed := raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes) }); failed != nil {
		return failed
	}
	return err
}
