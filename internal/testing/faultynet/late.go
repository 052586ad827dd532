package faultynet

// The fault of a proxy between the nodes, such as a service mesh, that delivers what it has read after the sender has gone.

import (
	"bytes"
	"slices"
	"time"
)

// lateData is the state of a connection whose requests are kept. Its listener does not learn when the dialer closes.
type lateData struct {
	requests  []byte
	responded bool
	ended     bool // the listener has closed
}

// record notes the result of a read.
func (d *lateData) record(isRequest bool, data []byte) {
	switch {
	case isRequest:
		d.requests = append(d.requests, data...)
	case len(data) == 0:
		d.ended = true
	default:
		d.responded = true
	}
}

// LateRequests are the requests that the network has kept from some connections.
type LateRequests struct {
	network *Network
	held    []*connection
}

// BufferRequests keeps whatever is sent from now on over the open connections whose requests match. New connections work normally.
func (n *Network) BufferRequests(matches func(Flow) bool) *LateRequests {
	late := &LateRequests{network: n}
	n.change(func() {
		for c := range n.connections {
			f := n.requestsOf(c)
			if c.late == nil && f.From != f.To && matches(f) {
				c.late = &lateData{}
				late.held = append(late.held, c)
			}
		}
	})
	return late
}

// Await waits until a connection has sent one of the patterns, and reports whether it has.
func (l *LateRequests) Await(timeout time.Duration, patterns ...[]byte) bool {
	ok, _ := l.network.await(time.After(timeout), func() bool {
		return slices.ContainsFunc(l.held, func(c *connection) bool {
			return slices.ContainsFunc(patterns, func(p []byte) bool { return bytes.Contains(c.late.requests, p) })
		})
	})
	return ok
}

// ResetSenders makes the senders give up their requests. The receivers notice nothing.
func (l *LateRequests) ResetSenders() {
	for _, c := range l.held {
		if tcp, ok := c.dialer.Conn.(interface{ SetLinger(int) error }); ok {
			_ = tcp.SetLinger(0) // it may be closed already
		}
		_ = c.dialer.Close()
	}
}

// Deliver sends the requests, and closes the connections. It first gives each receiver some time to respond, because a closed
// connection could cancel a request. A receiver that ignores a late request need not respond.
func (l *LateRequests) Deliver(twice bool) {
	const responseTime = time.Second
	requests := map[*connection][]byte{}
	l.network.change(func() {
		for _, c := range l.held {
			c.late.responded = false
			requests[c] = c.late.requests
		}
	})
	for c, data := range requests {
		if twice {
			data = slices.Concat(data, data)
		}
		_ = c.listener.SetWriteDeadline(time.Now().Add(responseTime))
		_, _ = c.listener.Write(data) // the receiver may have closed the connection
	}
	l.network.await(time.After(responseTime), func() bool {
		return !slices.ContainsFunc(l.held, func(c *connection) bool { return len(requests[c]) > 0 && !c.late.responded && !c.late.ended })
	})
	for _, c := range l.held {
		_ = c.listener.Close()
	}
}
