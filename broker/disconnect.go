package broker

// Every deliberate disconnect calls drain: the connection reads no further request, sends its pending responses, and closes. A producer
// without idempotence would otherwise resend batches that were appended.
//
// close is for a connection whose responses cannot be delivered: the client has gone or stalls, a handler has panicked, or the requests
// wait for a stalled disk or an unreachable cluster.

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/kafkaproto"
)

// drainTimeout limits how long a client can keep a draining connection open. Server.Drain has its own limit.
const drainTimeout = 10 * time.Second

var errRedirected = errors.New("the client must connect to another broker")

// drain starts a graceful close. Delayed requests complete immediately, and the connection is closed once every request
// that has been started has its response. Any goroutine may call it, more than once.
func (c *conn) drain(reason error) {
	c.mu.Lock()
	if c.closed || c.draining {
		c.mu.Unlock()
		return
	}
	c.draining = true
	if reason != errServerClosed {
		c.drainTimer = c.s.env.Clock.AfterFunc(drainTimeout, func() { c.drainTimedOut(reason) })
	}
	var wakes []func()
	for r := c.head; r != nil; r = r.next {
		if !r.done && r.wake != nil {
			wakes = append(wakes, r.wake)
		}
	}
	c.changed.Broadcast()
	c.interruptRead() // under the lock, or it could interrupt the later reads of closeGracefully
	c.mu.Unlock()
	c.logClose(reason)
	for _, wake := range wakes {
		wake()
	}
}

// drainTimedOut closes the connection, unless the delay is the broker's: a produce request waits for its acks, within its own timeout.
func (c *conn) drainTimedOut(reason error) {
	c.mu.Lock()
	awaitsAcks := c.head != nil && !c.head.done && c.head.api.key == kmsg.Produce.Int16()
	if awaitsAcks {
		c.drainTimer.Reset(drainTimeout)
	}
	c.mu.Unlock()
	if !awaitsAcks {
		c.close(reason)
	}
}

// isEnding reports whether the connection is draining or closed.
func (c *conn) isEnding() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.draining || c.closed
}

// interruptRead makes a blocked read return, so that the reader notices that the connection is ending.
func (c *conn) interruptRead() { _ = c.nc.SetReadDeadline(time.Unix(1, 0)) }

// gracefulCloseTimeout is how long a drained connection waits for the client to close its side. Most clients do so as
// soon as they see EOF, but some check a connection only when they next use it.
const gracefulCloseTimeout = 200 * time.Millisecond

// closeGracefully ends a draining connection, on the reader goroutine. It waits until all responses are written,
// half-closes the socket so that the client sees EOF after the last one, and discards any further requests.
//
// A plain close is not enough. The kernel sends a TCP reset if a socket is closed with unread data, or receives data
// after the close. Clients treat a reset differently from EOF (kafkajs stopped reconnecting), and their kernel may
// discard responses that they have not read yet.
func (c *conn) closeGracefully() {
	c.awaitWriter()
	defer c.close(errServerClosed)
	if c.closeWrite() != nil {
		return
	}
	_ = c.nc.SetReadDeadline(time.Time{})
	end := c.s.env.Clock.AfterFunc(gracefulCloseTimeout, c.interruptRead)
	defer end.Stop()
	for {
		if _, err := c.nc.Read(c.in.buf); err != nil {
			return
		}
	}
}

// close closes the connection immediately, drops unwritten responses, and wakes delayed requests. Any goroutine may
// call it, more than once.
func (c *conn) close(reason error) {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return
	}
	c.closed = true
	logged := c.draining
	if c.drainTimer != nil {
		c.drainTimer.Stop()
	}
	// Empty the queue under the lock. A request that completes later sees that the connection is closed, and discards
	// its own response. If the queue were read outside the lock, a response could be discarded twice.
	var wakes []func()
	var completed []*request
	for r := c.head; r != nil; r = r.next {
		switch {
		case r.done:
			completed = append(completed, r)
		case r.wake != nil:
			wakes = append(wakes, r.wake)
		}
	}
	c.head, c.tail = nil, nil
	c.changed.Broadcast()
	c.mu.Unlock()
	if !logged {
		c.logClose(reason)
	}
	c.cancel()
	c.nc.Close()
	for _, wake := range wakes {
		wake()
	}
	for _, r := range completed {
		r.discard()
	}
}

func (c *conn) logClose(reason error) {
	if reason == errPeerClosed || reason == errServerClosed || reason == errIdle || reason == errDiskStalled || reason == errIsolatedGateway || reason == errRedirected {
		c.s.log.Debug("connection closed", "peer", c.remote, "listener", c.listener, "reason", reason.Error())
		return
	}
	if c.s.events.ConnectionFailed != nil {
		c.s.events.ConnectionFailed(c.listener, reason)
	}
	if key := c.closeLogKey(reason); key != "" && !c.s.logLimiter.mayLog(key, c.s.env.Clock.Now()) {
		return
	}
	c.s.log.Warn("connection closed", "peer", c.remote, "listener", c.listener, "client", c.software,
		"clientId", clientlist.Name(textOf(c.loggedID.Load())), "reason", reason.Error())
}

// closeLogKey returns the logLimiter key for a reason that a client can cause at will, and otherwise "". Each kind has its own key, so
// that one client's rejected requests do not hide the failed logins of another on the same host.
func (c *conn) closeLogKey(reason error) string {
	_, unauthenticated := errors.AsType[unauthenticatedError](reason)
	_, rejected := errors.AsType[rejectedError](reason)
	switch {
	case unauthenticated || c.authDeadline.Load() != 0:
		return logKey(c.ip, reason)
	case rejected:
		return c.ip + " request"
	case errors.Is(reason, kafkaproto.ErrNetworkException): // see errAcksZeroFailed
		return c.ip + " acks=0"
	}
	return ""
}
