//go:build !linux || !(amd64 || arm64) || race || msan || asan

package rawcall

import "net"

// Conn is an ordinary connection in this build.
type Conn = net.TCPConn

// Wrap returns c.
func Wrap(c net.Conn) net.Conn { return c }

// WrapListener returns l.
func WrapListener(l net.Listener) net.Listener { return l }
