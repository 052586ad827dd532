package certs

import (
	"bytes"
	"crypto/tls"
	"io"
	"math/rand/v2"
	"net"
	"net/http/httptest"
	"sync/atomic"
	"testing"
)

type countedWrites struct {
	net.Conn
	writes atomic.Int32
}

func (c *countedWrites) Write(b []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(b)
}

// connected returns both ends after their handshake. What the server writes waits until the client reads it.
func connected(t *testing.T) (server, client *tls.Conn, below *countedWrites) {
	web := httptest.NewTLSServer(nil) // it brings a certificate along
	t.Cleanup(web.Close)
	near, far := net.Pipe()
	t.Cleanup(func() { far.Close() })
	below = &countedWrites{Conn: near}
	server = tls.Server(&socket{Conn: below}, &tls.Config{Certificates: web.TLS.Certificates, SessionTicketsDisabled: true})
	client = tls.Client(far, &tls.Config{InsecureSkipVerify: true})
	go client.Handshake()
	if err := Handshake(server); err != nil {
		t.Fatal(err)
	}
	return server, client, below
}

func TestGatheredRecordsArriveInFewWrites(t *testing.T) {
	server, client, below := connected(t)
	for size, writes := range map[int]int32{1: 1, recordBytes + 1: 1, gatherBytes: 1, gatherBytes + 1: 2, 4 * gatherBytes: 4} {
		sent, got := make([]byte, size), make([]byte, size)
		rand.NewChaCha8([32]byte{}).Read(sent)
		below.writes.Store(0)
		written := make(chan error)
		go func() { written <- Write(server, sent) }()
		if _, err := io.ReadFull(client, got); err != nil || !bytes.Equal(got, sent) {
			t.Fatalf("%d bytes have not arrived as they were: %v", size, err)
		}
		if err := <-written; err != nil || below.writes.Load() != writes {
			t.Errorf("%d bytes took %d writes, want %d: %v", size, below.writes.Load(), writes, err)
		}
	}
}

func TestClosingEndsAWriteThatNobodyReads(t *testing.T) {
	server, client, _ := connected(t)
	written := make(chan error)
	go func() { written <- Write(server, make([]byte, gatherBytes)) }()
	if _, err := client.Read(make([]byte, 1)); err != nil { // so the write has begun
		t.Fatal(err)
	}
	server.Close()
	if <-written == nil {
		t.Error("no error")
	}
}
