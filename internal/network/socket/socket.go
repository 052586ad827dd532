// Package socket lets a wrapper of a net.Conn expose the underlying socket, which sendfile, splice and socket options need. It never reads, writes or
// closes a connection. The wrappers of the cluster listener, in controller/quorum and security/nodes, call RawConn from their SyscallConn
// methods.
package socket

import (
	"errors"
	"net"
	"syscall"
)

// RawConn implements syscall.Conn for a wrapper of c. It returns errors.ErrUnsupported if c exposes no socket, as with TLS.
func RawConn(c net.Conn) (syscall.RawConn, error) {
	if conn, ok := c.(syscall.Conn); ok {
		return conn.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}
