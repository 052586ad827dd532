package socket

import (
	"net"
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestPeerClosed(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	raw, _ := RawConn(server)
	if PeerClosed(raw) || PeerClosed(nil) {
		t.Error("an open connection counts as closed")
	}
	_ = client.Close()
	testwait.Until(t, "the close is noticed", func() bool { return PeerClosed(raw) })
}
