package env

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/nettest"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func listenOn(t *testing.T, n Net, address string) net.Listener {
	t.Helper()
	l, err := n.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func connect(n Net) (client, server net.Conn, stop func(), err error) {
	l, err := n.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, nil, err
	}
	defer l.Close()
	if client, err = n.Dial("tcp", l.Addr().String(), time.Minute); err != nil {
		return nil, nil, nil, err
	}
	server, err = l.Accept()
	return client, server, func() { _, _ = client.Close(), server.Close() }, err
}

func connected(t *testing.T, n Net) (client, server net.Conn) {
	t.Helper()
	client, server, stop, err := connect(n)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	return client, server
}

func wantError(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: %v, want %v", what, got, want)
	}
}

func TestMemNetConnIsANetConn(t *testing.T) {
	nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) { return connect(NewMemNet()) })
}

// The real network runs the same steps, so that MemNet is compared with TCP and not with an idea of it.
func TestMemNetBehavesLikeTCP(t *testing.T) {
	for name, n := range map[string]Net{"memory": NewMemNet(), "system": System().Net} {
		t.Run(name+"/addresses", func(t *testing.T) {
			client, server := connected(t, n)
			if client.LocalAddr().String() != server.RemoteAddr().String() || client.RemoteAddr().String() != server.LocalAddr().String() {
				t.Errorf("client %v to %v, server %v from %v", client.LocalAddr(), client.RemoteAddr(), server.LocalAddr(), server.RemoteAddr())
			}
			l := listenOn(t, n, "127.0.0.1:0")
			if a := l.Addr().(*net.TCPAddr); a.Port == 0 || !a.IP.IsLoopback() {
				t.Errorf("listening at %v", a)
			}
			_, err := n.Listen("tcp", l.Addr().String())
			wantError(t, "second listener", err, syscall.EADDRINUSE)
			_ = l.Close()
			_, err = l.Accept()
			wantError(t, "accept after close", err, net.ErrClosed)
		})
		t.Run(name+"/half-close", func(t *testing.T) {
			client, server := connected(t, n)
			_, _ = io.WriteString(client, "request")
			wantError(t, "CloseWrite", client.(interface{ CloseWrite() error }).CloseWrite(), nil)
			_, err := io.WriteString(client, "more")
			wantError(t, "write after CloseWrite", err, syscall.EPIPE)
			if got, err := io.ReadAll(server); string(got) != "request" || err != nil {
				t.Errorf("server read %q, %v", got, err)
			}
			_, _ = io.WriteString(server, "response")
			_ = server.Close()
			if got, err := io.ReadAll(client); string(got) != "response" || err != nil {
				t.Errorf("client read %q, %v", got, err)
			}
		})
		t.Run(name+"/close with unread bytes", func(t *testing.T) {
			client, server := connected(t, n)
			_, _ = io.WriteString(client, "ab")
			_, _ = server.Read(make([]byte, 1))
			_ = server.Close()
			_, err := client.Read(make([]byte, 1))
			wantError(t, "peer's read", err, syscall.ECONNRESET)
			_, err = server.Read(make([]byte, 1))
			wantError(t, "own read", err, net.ErrClosed)
		})
		t.Run(name+"/write to a closed peer", func(t *testing.T) {
			client, server := connected(t, n)
			_ = server.Close()
			_, err := client.Read(make([]byte, 1))
			wantError(t, "read", err, io.EOF)
			_, err = io.WriteString(client, "lost")
			wantError(t, "first write", err, nil)
			for err == nil {
				_, err = io.WriteString(client, "lost")
			}
			wantError(t, "later write", err, syscall.EPIPE)
		})
	}
}

func TestMemNetClosedListenerRefusesAndFreesItsPort(t *testing.T) {
	n := NewMemNet()
	l := listenOn(t, n, "127.0.0.1:0")
	address := l.Addr().String()
	queued, err := n.Dial("tcp", address, 0)
	if err != nil {
		t.Fatal(err)
	}
	_ = l.Close()
	_, err = queued.Read(make([]byte, 1))
	wantError(t, "connection that was not accepted", err, syscall.ECONNRESET)
	_, err = n.Dial("tcp", address, 0)
	wantError(t, "dial", err, syscall.ECONNREFUSED)
	if other := listenOn(t, n, "127.0.0.1:0"); other.Addr().String() == address {
		t.Errorf("%s was assigned again", address)
	}
	listenOn(t, n, address)
}

func TestMemNetResolvesAddresses(t *testing.T) {
	n := NewMemNet()
	listenOn(t, n, ":1")
	listenOn(t, n, "localhost:2")
	for address, want := range map[string]error{"127.0.0.2:1": nil, "localhost:1": nil, "127.0.0.1:2": nil, ":2": nil, "127.0.0.2:2": syscall.ECONNREFUSED} {
		_, err := n.Dial("tcp", address, 0)
		wantError(t, "dial "+address, err, want)
	}
	for address, want := range map[string]error{"127.0.0.1:1": syscall.EADDRINUSE, "0.0.0.0:2": syscall.EADDRINUSE, "127.0.0.2:2": nil} {
		_, err := n.Listen("tcp", address)
		wantError(t, "listen "+address, err, want)
	}
	_, err := n.Dial("tcp", "broker.invalid:1", 0)
	if dns, ok := errors.AsType[*net.DNSError](err); !ok || !dns.IsNotFound {
		t.Errorf("unknown host: %v", err)
	}
}

func TestMemNetWaitsInVirtualTime(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := NewMemNet()
		l := listenOn(t, n, "127.0.0.1:0")
		go func() { _, _ = l.Accept() }()
		client, _ := connected(t, n)
		start := time.Now()
		_ = client.SetDeadline(start.Add(time.Hour))
		var calls sync.WaitGroup
		calls.Go(func() {
			_, err := client.Read(make([]byte, 1))
			wantError(t, "read", err, os.ErrDeadlineExceeded)
		})
		for _, want := range []int{memWindow, 0} { // the second waits behind the first
			calls.Go(func() {
				if written, err := client.Write(make([]byte, memWindow+1)); written != want || !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Errorf("wrote %d bytes, want %d: %v", written, want, err)
				}
			})
			synctest.Wait()
		}
		_ = client.SetDeadline(start.Add(2 * time.Hour))
		calls.Wait()
		if waited := time.Since(start); waited != 2*time.Hour {
			t.Errorf("waited %v", waited)
		}
	})
}

func TestMemNetDoesNotInterleaveWrites(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		client, server := connected(t, NewMemNet())
		const size = 3 * memWindow
		for i := range byte(3) {
			go func() { _, _ = client.Write(bytes.Repeat([]byte{i}, size)) }()
		}
		synctest.Wait()
		for range 3 {
			got := make([]byte, size)
			if _, err := io.ReadFull(server, got); err != nil || bytes.Count(got, got[:1]) != size {
				t.Fatalf("%d of %d bytes are of one write: %v", bytes.Count(got, got[:1]), size, err)
			}
		}
	})
}
