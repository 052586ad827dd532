package certs

import (
	"crypto/tls"
	"net"
	"sync"
	"time"
)

// Accept returns the TLS side of a connection that the listener has accepted. Handshake comes next.
func (t *TLS) Accept(nc net.Conn) *tls.Conn { return tls.Server(&socket{Conn: nc}, t.Server()) }

// Connect returns the TLS side of a connection to the same listener of another broker, which was found under the name or address host.
func (t *TLS) Connect(nc net.Conn, host string) *tls.Conn {
	return tls.Client(&socket{Conn: nc}, t.Client(host))
}

// socket is the TCP connection below TLS.
type socket struct {
	net.Conn
	hasSlot bool // see Handshake

	writing  sync.Mutex
	gathered []byte // nil unless Write gathers records
}

// NetConn returns the connection that socket wraps, as tls.Conn does.
func (s *socket) NetConn() net.Conn { return s.Conn }

// farewell is how long closing a connection may take.
const farewell = 5 * time.Millisecond

// SetWriteDeadline is only called by crypto/tls, when it says goodbye before it closes the connection. It would wait for five seconds until a
// client that has stopped reading has room for that.
func (s *socket) SetWriteDeadline(t time.Time) error {
	if soon := time.Now().Add(farewell); t.After(soon) {
		t = soon
	}
	return s.Conn.SetWriteDeadline(t)
}

// CloseWrite ends the stream for the other side.
func (s *socket) CloseWrite() error {
	if half, ok := s.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}
