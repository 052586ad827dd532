// Package faultynet relays the connections between the nodes of a test, so that the test can delay, drop or reject their traffic. It works
// on real sockets and in a bubble. The test's own clients bypass it. Only tests import it.
//
// Each connection keeps the order of its bytes, as TCP does. The relay owns the sockets that face each node, so a peer does not notice
// when a node is killed while its packets are dropped.
package faultynet

import (
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

// Flow is one direction of a connection. An address that belongs to no node has the ID 0.
type Flow struct {
	From, To int32
	Dialer   int32  // From or To
	Address  string // of the listener
}

func (f Flow) reverse() Flow { return Flow{f.To, f.From, f.Dialer, f.Address} }

// Touching matches the flows from and to a node.
func Touching(node int32) func(Flow) bool {
	return func(f Flow) bool { return f.From == node || f.To == node }
}

// All matches every flow.
func All(Flow) bool { return true }

// Fault is what the network does to a flow. A node's connections to itself have none.
type Fault int

const (
	// None ends a fault.
	None Fault = iota
	// Dropping loses packets. Nothing is refused or reset: a dial times out, and both data and the closing of a socket arrive only after
	// the fault, as TCP retransmits them.
	Dropping
	// Rejecting refuses new connections from the flow's sender, as a proxy does that is down. It leaves the open ones to Disconnect.
	Rejecting
)

type rule struct {
	fault   Fault
	matches func(Flow) bool
}

// Network is the network of one test.
type Network struct {
	inner env.Net
	relay net.Listener

	mu             sync.Mutex
	changed        chan struct{} // closed and replaced at each change
	closed         bool
	listeners      map[string]int32 // node by address
	hosts          map[int32]*host  // the latest of each node
	rules          []rule           // the last one that matches applies
	delay          func() time.Duration
	retransmission func() time.Duration
	connections    map[*connection]bool
}

// New returns a network without faults on top of inner. It is closed with the test.
func New(t testing.TB, inner env.Net) *Network {
	t.Helper()
	relay, err := inner.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n := &Network{
		inner:       inner,
		relay:       relay,
		changed:     make(chan struct{}),
		listeners:   map[string]int32{},
		hosts:       map[int32]*host{},
		connections: map[*connection]bool{},
	}
	t.Cleanup(n.close)
	return n
}

func (n *Network) close() {
	n.change(func() {
		n.closed = true
		_ = n.relay.Close()
		for c := range n.connections {
			c.disconnect()
		}
	})
}

// Host returns the network for one run of a node, and powers its host on. inner makes the node's own sockets. listeners are the
// addresses of those that the node did not open through the result.
func (n *Network) Host(node int32, inner env.Net, listeners ...string) env.Net {
	h := &host{Net: inner, network: n, node: node}
	n.change(func() {
		n.hosts[node] = h
		for _, address := range listeners {
			n.listeners[address] = node
		}
	})
	return h
}

// Set gives a fault to the flows that match, including those of later connections. matches must not call the network.
func (n *Network) Set(fault Fault, matches func(Flow) bool) {
	n.change(func() { n.rules = append(n.rules, rule{fault, matches}) })
}

// Disconnect is Set, and at the same instant closes the connections that have such a flow. They lose the data in flight.
func (n *Network) Disconnect(fault Fault, matches func(Flow) bool) {
	n.change(func() {
		n.rules = append(n.rules, rule{fault, matches})
		for c := range n.connections {
			f := n.requestsOf(c)
			if f.From != f.To && (matches(f) || matches(f.reverse())) {
				c.disconnect()
			}
		}
	})
}

// Isolate closes a node's connections to all others, and lets new ones time out.
func (n *Network) Isolate(node int32) { n.Disconnect(Dropping, Touching(node)) }

// Reject closes a node's connections to all others, and refuses new ones.
func (n *Network) Reject(node int32) { n.Disconnect(Rejecting, Touching(node)) }

// Heal ends all faults. It powers no host on, and keeps the delay.
func (n *Network) Heal() { n.change(func() { n.rules = nil }) }

// PowerOff disconnects hosts at the same instant. Nothing that their current runs have sent or will send arrives any more. Their peers
// see the connections end only when Host is called again.
func (n *Network) PowerOff(nodes ...int32) {
	n.change(func() {
		for _, node := range nodes {
			n.hosts[node].off = true
		}
		for c := range n.connections {
			f := n.requestsOf(c)
			c.dialer.off = c.dialer.off || slices.Contains(nodes, f.From)
			c.listener.off = c.listener.off || slices.Contains(nodes, f.To)
		}
	})
}

// SetDelay sets the function that returns how long each segment takes in one direction. A dial takes two such delays.
func (n *Network) SetDelay(delay func() time.Duration) { n.change(func() { n.delay = delay }) }

// SetRoundTrip is SetDelay with a constant.
func (n *Network) SetRoundTrip(d time.Duration) { n.SetDelay(func() time.Duration { return d / 2 }) }

// SetRetransmission sets the function that returns how long each connection takes to notice that Dropping has ended.
func (n *Network) SetRetransmission(delay func() time.Duration) {
	n.change(func() { n.retransmission = delay })
}

// Reaches reports whether a dial of the flow's sender would succeed if the address had a listener.
func (n *Network) Reaches(f Flow) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.dialFault(f) == None
}

// AwaitPassage waits while the packets of a node to an address are dropped. It returns false if the test ends first.
func (n *Network) AwaitPassage(from int32, address string) bool {
	return n.awaitRetransmission(nil, func() bool { return n.faultOf(n.flowTo(from, address)) != Dropping })
}

// flowTo, faultOf and dialFault require the lock.
func (n *Network) flowTo(dialer int32, address string) Flow {
	return Flow{dialer, n.listeners[address], dialer, address}
}

func (n *Network) faultOf(f Flow) Fault {
	for _, h := range []*host{n.hosts[f.From], n.hosts[f.To]} {
		if h != nil && h.off {
			return Dropping
		}
	}
	for _, r := range slices.Backward(n.rules) {
		if f.From != f.To && r.matches(f) {
			return r.fault
		}
	}
	return None
}

// dialFault differs from faultOf in that a handshake needs both directions.
func (n *Network) dialFault(f Flow) Fault {
	fault := n.faultOf(f)
	if fault == None && n.faultOf(f.reverse()) == Dropping {
		return Dropping
	}
	return fault
}

func (n *Network) change(do func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	do()
	close(n.changed)
	n.changed = make(chan struct{})
}

// await calls ready under the lock after each change, until it returns true. It returns false at the timeout, which may be nil, and at
// the end of the test.
func (n *Network) await(timeout <-chan time.Time, ready func() bool) (ok, waited bool) {
	for ; ; waited = true {
		n.mu.Lock()
		closed := n.closed
		ok = !closed && ready()
		changed := n.changed
		n.mu.Unlock()
		if ok || closed {
			return ok, waited
		}
		select {
		case <-changed:
		case <-timeout:
			return false, true
		}
	}
}

// awaitRetransmission is await for a dropped packet, which is sent again only when a timer expires.
func (n *Network) awaitRetransmission(timeout <-chan time.Time, passes func() bool) bool {
	for {
		ok, waited := n.await(timeout, passes)
		if !ok || !waited {
			return ok
		}
		time.Sleep(n.draw(&n.retransmission))
	}
}

// draw calls one of the network's delay functions.
func (n *Network) draw(field *func() time.Duration) time.Duration {
	n.mu.Lock()
	delay := *field
	n.mu.Unlock()
	if delay == nil {
		return 0
	}
	return delay()
}
