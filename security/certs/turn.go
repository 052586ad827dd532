package certs

import (
	"crypto/tls"
	"runtime"

	"github.com/streambus/streambus/internal/env"
)

// turns has a place for each handshake that may compute at the same time: on half of the processors. When all clients connect anew at once, there
// are thousands that could go on, and each request of the others would wait behind them. Handshakes that wait for their client have no place.
// Between their steps they yield, as one follows the other on the same thread.
var turns = make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1))

// AwaitTurn returns when the handshakes that can go on now have had their turn. A listener calls it before it accepts the next connection: so
// clients wait in the kernel's queue, where they cost neither memory nor time, and those that have begun are finished first.
func AwaitTurn() {
	turns <- struct{}{}
	<-turns
}

// Handshake does the handshake of a connection that Accept has returned, in turn with others.
func Handshake(c *tls.Conn) error {
	s, ok := c.NetConn().(*socket)
	if !ok {
		return c.Handshake()
	}
	turns <- struct{}{}
	s.inTurn = true
	defer func() {
		s.inTurn = false
		env.Yield()
		<-turns
	}()
	return c.Handshake()
}

// Read lets others compute while a handshake waits for its client.
func (s *socket) Read(b []byte) (int, error) {
	if !s.inTurn {
		return s.Conn.Read(b)
	}
	env.Yield()
	<-turns
	defer func() { turns <- struct{}{} }()
	return s.Conn.Read(b)
}
