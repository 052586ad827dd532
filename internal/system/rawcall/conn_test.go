package rawcall

import (
	"bytes"
	"io"
	"net"
	"sync"
	"testing"

	"golang.org/x/net/nettest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// connect returns both ends of a new connection.
func connect(t *testing.T) (client, server *Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	dialed, err := net.Dial("tcp", l.Addr().String())
	must(t, err)
	t.Cleanup(func() { _ = dialed.Close() })
	accepted, err := WrapListener(l).Accept()
	must(t, err)
	t.Cleanup(func() { _ = accepted.Close() })
	return Wrap(dialed).(*Conn), accepted.(*Conn)
}

func TestConnImplementsNetConn(t *testing.T) {
	nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) {
		client, server := connect(t)
		return client, server, func() { _, _ = client.Close(), server.Close() }, nil
	})
}

// Each write exceeds the socket's buffer, so it takes several system calls.
func TestConcurrentWritesDoNotInterleave(t *testing.T) {
	const writers, size = 9, 512 << 10
	client, server := connect(t)
	must(t, client.SetWriteBuffer(64<<10))
	var running sync.WaitGroup
	defer running.Wait()
	defer server.Close()
	for i := range byte(writers) {
		running.Go(func() {
			b := bytes.Repeat([]byte{i}, size)
			var err error
			if i%3 == 0 {
				_, err = (&net.Buffers{b[:100], b[100:]}).WriteTo(client)
			} else {
				_, err = client.Write(b)
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	seen := map[byte]bool{}
	got := make([]byte, size)
	for range writers {
		_, err := io.ReadFull(server, got)
		must(t, err)
		if seen[got[0]] || bytes.Count(got, got[:1]) != size {
			t.Fatalf("write %d is repeated or mixed with another", got[0])
		}
		seen[got[0]] = true
	}
}
