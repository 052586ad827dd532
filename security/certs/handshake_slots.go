package certs

import (
	"crypto/tls"
	"runtime"

	"github.com/streambus/streambus/internal/system/env"
)

// handshakeSlots limits the TLS handshakes that compute at the same time to half of the processors. When all clients
// reconnect at once, thousands of handshakes are runnable, and other clients' requests would queue behind them. A
// handshake releases its slot while it waits for its client. It also yields between steps, because they would otherwise
// run back to back on one thread.
var handshakeSlots = make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1))

// AwaitTurn waits for a free handshake slot, without keeping it. A listener calls it before it accepts the next
// connection. New clients then wait in the kernel's backlog, where they cost no memory or CPU time, and handshakes that
// have begun finish first.
func AwaitTurn() {
	handshakeSlots <- struct{}{}
	<-handshakeSlots
}

// Handshake performs the handshake of a connection that Accept has returned, while holding a handshake slot.
func Handshake(c *tls.Conn) error {
	s, ok := c.NetConn().(*socket)
	if !ok {
		return c.Handshake()
	}
	handshakeSlots <- struct{}{}
	s.hasSlot = true
	defer func() {
		s.hasSlot = false
		env.Yield()
		<-handshakeSlots
	}()
	return c.Handshake()
}

// Read releases the slot while a handshake waits for its client.
func (s *socket) Read(b []byte) (int, error) {
	if !s.hasSlot {
		return s.Conn.Read(b)
	}
	env.Yield()
	<-handshakeSlots
	defer func() { handshakeSlots <- struct{}{} }()
	return s.Conn.Read(b)
}
