package modeltest

import (
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/streambus/streambus/internal/env"
)

// network relays every connection between two nodes, so that it can delay or withhold the traffic. The test's own clients bypass it.
//
// A cut link behaves like one that drops packets. Nothing is refused or reset: a dial times out, and both data and the closing of a socket
// arrive only when the link is restored, as TCP retransmits them. The relay owns the sockets that face each node, so a peer does not notice
// when a node behind a cut link is killed. proxy_test.go has the faults that do reset and refuse connections.
type network struct {
	relay   net.Listener
	pairing sync.Mutex // held from a dial to relay until its accept

	mu          sync.Mutex
	changed     chan struct{}    // closed and replaced at each change
	listeners   map[string]int32 // node by address
	brokerAddrs []string
	processes   [maxNodeID + 1]*process // the latest of each node
	off         [maxNodeID + 1]bool
	drops       func(flow) bool // nil: no link is cut
	delay       time.Duration   // in each direction
	connections map[*connection]bool
	rejected    int32 // the node whose connections are refused, or 0
}

// flow is one direction of a connection.
type flow struct {
	from, to int32
	dialer   int32 // from or to
	// replication is set if the connection goes to a broker's listener, which serves replica fetches and transaction markers. Otherwise it
	// goes to the cluster listener, which serves Raft and heartbeats.
	replication bool
}

// process is the env.Net of one run of a node.
type process struct {
	env.Net
	network *network
	node    int32
	dead    bool // its host has lost power; guarded by network.mu
}

func newNetwork() (*network, error) {
	relay, err := net.Listen("tcp", "127.0.0.1:0")
	return &network{relay: relay, changed: make(chan struct{}), listeners: map[string]int32{}, connections: map[*connection]bool{}}, err
}

func (n *network) change(do func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	do()
	close(n.changed)
	n.changed = make(chan struct{})
}

// waitUntil calls ready under the lock after each change, until it returns true. It returns false at the timeout, which may be nil.
func (n *network) waitUntil(timeout <-chan time.Time, ready func() bool) bool {
	for {
		n.mu.Lock()
		done := ready()
		changed := n.changed
		n.mu.Unlock()
		if done {
			return true
		}
		select {
		case <-changed:
		case <-timeout:
			return false
		}
	}
}

// wrap is an env.NetWrapper. The start of a process powers its host on.
func (n *network) wrap(node int, inner env.Net) env.Net {
	p := &process{Net: inner, network: n, node: int32(node)}
	n.change(func() {
		n.processes[node] = p
		n.off[node] = false
	})
	return p
}

func (n *network) setBrokerAddrs(addrs []string) { n.change(func() { n.brokerAddrs = addrs }) }
func (n *network) setRoundTrip(d time.Duration)  { n.change(func() { n.delay = d / 2 }) }
func (n *network) cut(drops func(flow) bool)     { n.change(func() { n.drops = drops }) }

// silence disconnects hosts at the same instant. Nothing that their current processes have sent or will send arrives any more.
func (n *network) silence(nodes ...int32) {
	n.change(func() {
		for _, node := range nodes {
			n.off[node] = true
			n.processes[node].dead = true
		}
	})
}

// passes and isOpen require the lock.
func (n *network) passes(f flow) bool {
	return !n.off[f.from] && !n.off[f.to] && !n.rejects(f.from, f.to) && (f.from == f.to || n.drops == nil || !n.drops(f))
}

func (n *network) isOpen(dialer, listener int32, replication bool) bool {
	return n.passes(flow{dialer, listener, dialer, replication}) && n.passes(flow{listener, dialer, dialer, replication})
}

// reachesBroker reports whether a node gets responses from a broker's listener.
func (n *network) reachesBroker(from, to int32) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.isOpen(from, to, true)
}

// reachesController reports whether a node gets responses from another's cluster listener.
func (n *network) reachesController(from, to int32) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.isOpen(from, to, false)
}

func (n *network) lookUp(address string) (node int32, delay time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.listeners[address], n.delay
}

func (p *process) Listen(protocol, address string) (net.Listener, error) {
	p.network.change(func() { p.network.listeners[address] = p.node })
	return p.Net.Listen(protocol, address)
}

func (p *process) Dial(protocol, address string, timeout time.Duration) (net.Conn, error) {
	n := p.network
	var expired <-chan time.Time
	if timeout > 0 {
		expired = time.After(timeout)
	}
	timedOut := &net.OpError{Op: "dial", Net: protocol, Err: os.ErrDeadlineExceeded}
	node, delay := n.lookUp(address)
	if delay > 0 {
		select {
		case <-time.After(2 * delay): // the TCP handshake
		case <-expired:
			return nil, timedOut
		}
	}
	var far net.Conn
	var peer *process
	var err error
	if !n.waitUntil(expired, func() bool {
		if p.dead {
			err = net.ErrClosed
			return true
		}
		if node = n.listeners[address]; n.rejects(p.node, node) {
			err = &net.OpError{Op: "dial", Net: protocol, Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
			return true
		}
		if !n.isOpen(p.node, node, slices.Contains(n.brokerAddrs, address)) {
			return false
		}
		peer = n.processes[node]
		far, err = net.Dial(protocol, address) // under the lock, or a host that has just been silenced could refuse it
		return true
	}) {
		return nil, timedOut
	}
	if err != nil || peer == nil { // not a node's address
		return far, err
	}
	conn, near, err := p.dialRelay()
	if err != nil {
		far.Close()
		return nil, err
	}
	c := &connection{near: near, far: far, dialer: p.node, listener: node, address: address}
	n.change(func() {
		n.connections[c] = true
		n.resetRejected() // a rejection may have begun during the dial
	})
	go n.forward(c, near, far, p, peer)
	go n.forward(c, far, near, peer, p)
	return conn, nil
}

// dialRelay returns both ends of a new connection. The first belongs to the process, so that a kill closes it.
func (p *process) dialRelay() (conn, near net.Conn, err error) {
	p.network.pairing.Lock()
	defer p.network.pairing.Unlock()
	if conn, err = p.Net.Dial("tcp", p.network.relay.Addr().String(), 0); err != nil {
		return nil, nil, err
	}
	for {
		if near, err = p.network.relay.Accept(); err != nil {
			conn.Close()
			return nil, nil, err
		}
		if near.RemoteAddr().String() == conn.LocalAddr().String() {
			return conn, near, nil
		}
		near.Close() // from a process that was killed while it dialed
	}
}

// segment is the result of one read.
type segment struct {
	data []byte // empty at the end of the stream
	due  time.Time
}

// flowOf requires the lock.
func (n *network) flowOf(c *connection, from, to int32) flow {
	return flow{from, to, c.dialer, slices.Contains(n.brokerAddrs, c.address)}
}

// forward copies one direction of a connection, and then closes dst.
func (n *network) forward(c *connection, src, dst net.Conn, from, to *process) {
	segments := make(chan segment, 256)
	go func() {
		defer close(segments)
		buf := make([]byte, 32<<10)
		for size := 1; size > 0; {
			size, _ = src.Read(buf) // any error ends the stream
			_, delay := n.lookUp(c.address)
			segments <- segment{slices.Clone(buf[:size]), time.Now().Add(delay)}
		}
	}()
	for s := range segments {
		time.Sleep(time.Until(s.due))
		var dead, buffering bool
		n.waitUntil(nil, func() bool {
			dead, buffering = from.dead || to.dead || c.reset, c.buffering
			return to.dead || c.reset || n.passes(n.flowOf(c, from.node, to.node))
		})
		if buffering {
			n.change(func() { c.record(src, s.data) })
			if src == c.near {
				continue
			}
		}
		if dead || len(s.data) == 0 {
			dst.Close()
			n.change(func() { delete(n.connections, c) })
			continue
		}
		_, _ = dst.Write(s.data) // the opposite direction reports a broken connection
	}
}
