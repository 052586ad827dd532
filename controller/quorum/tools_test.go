package quorum

import (
	"net"
	"syscall"
	"testing"
)

// A broker can use sendfile only on a connection whose socket it can access.
func TestToolDetectionKeepsRawSocketAccess(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	caller, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer caller.Close()
	if err := (hello{Purpose: purposeClient}).write(caller); err != nil {
		t.Fatal(err)
	}
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c, tool := isTool(c)
	socket, ok := c.(syscall.Conn)
	if tool || !ok {
		t.Fatalf("it is a tool: %v; it has a socket: %v", tool, ok)
	}
	if _, err := socket.SyscallConn(); err != nil {
		t.Error(err)
	}
}
