package modeltest

import (
	"bytes"
	"net"
	"slices"
	"time"
)

// The faults of a proxy between the nodes, such as a service mesh. Unlike a cut link, it resets and refuses connections, and it may deliver
// what it has read after the sender has gone.

// connection is one that the network relays. The fields after address are guarded by network.mu.
type connection struct {
	near, far        net.Conn // face the dialer and the listener
	dialer, listener int32
	address          string

	reset     bool
	buffering bool   // the dialer's data goes to buffer, and the listener does not learn when the dialer closes
	buffer    []byte // undelivered
	responses int    // counts the reads from far
	ended     bool   // the listener has closed
}

// record notes the result of a read while the connection is buffering.
func (c *connection) record(from net.Conn, data []byte) {
	switch {
	case from == c.near:
		c.buffer = append(c.buffer, data...)
	case len(data) == 0:
		c.ended = true
	default:
		c.responses++
	}
}

// abort closes a socket with a reset.
func abort(c net.Conn) {
	_ = c.(*net.TCPConn).SetLinger(0) // it may be closed already
	c.Close()
}

// rejects requires the lock.
func (n *network) rejects(a, b int32) bool {
	return a != b && n.rejected != 0 && (a == n.rejected || b == n.rejected)
}

// reject closes all connections between a node and the other nodes, and refuses new ones. 0 ends that.
func (n *network) reject(node int32) {
	n.change(func() {
		n.rejected = node
		n.resetRejected()
	})
}

// resetRejected requires the lock.
func (n *network) resetRejected() {
	for c := range n.connections {
		if n.rejects(c.dialer, c.listener) {
			c.reset = true
			disconnect(c.near)
			disconnect(c.far)
		}
	}
}

// disconnect closes a connection as a proxy does that exits. After a mere reset, the controller would wait for the session.
func disconnect(c net.Conn) {
	_ = c.(*net.TCPConn).CloseWrite() // it may be closed already
	c.Close()
}

// lateRequests are the requests that the proxy has kept from some connections.
type lateRequests struct {
	*network
	held []*connection
}

// bufferRequests keeps whatever is sent from now on over the open connections that match. New connections work normally.
func (n *network) bufferRequests(matches func(flow) bool) *lateRequests {
	late := &lateRequests{network: n}
	n.change(func() {
		for c := range n.connections {
			if !c.buffering && c.dialer != c.listener && matches(n.flowOf(c, c.dialer, c.listener)) {
				c.buffering = true
				late.held = append(late.held, c)
			}
		}
	})
	return late
}

// await waits until a connection has sent one of the patterns, and reports whether it has.
func (l *lateRequests) await(patterns ...[]byte) bool {
	return l.waitUntil(time.After(*waitTimeout), func() bool {
		return slices.ContainsFunc(l.held, func(c *connection) bool {
			return slices.ContainsFunc(patterns, func(p []byte) bool { return bytes.Contains(c.buffer, p) })
		})
	})
}

// resetSenders makes the senders give up their requests. The receivers notice nothing.
func (l *lateRequests) resetSenders() {
	for _, c := range l.held {
		abort(c.near)
	}
}

// deliver sends the requests, and closes the connections. It first gives each receiver some time to respond, because a closed
// connection could cancel a request. A receiver that ignores a late request need not respond.
func (l *lateRequests) deliver(twice bool) {
	const responseTime = time.Second
	requests := map[*connection][]byte{}
	l.change(func() {
		for _, c := range l.held {
			c.responses = 0
			requests[c] = c.buffer
		}
	})
	for c, data := range requests {
		if twice {
			data = slices.Concat(data, data)
		}
		_ = c.far.SetWriteDeadline(time.Now().Add(responseTime))
		_, _ = c.far.Write(data) // the receiver may have closed the connection
	}
	l.waitUntil(time.After(responseTime), func() bool {
		return !slices.ContainsFunc(l.held, func(c *connection) bool { return len(requests[c]) > 0 && c.responses == 0 && !c.ended })
	})
	l.change(func() {
		for _, c := range l.held {
			c.far.Close()
			delete(l.connections, c)
		}
	})
}
