package quorum

import (
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/env"
)

// route is the direction of traffic from one node to another.
type route struct{ from, to int32 }

// routeFault is what a route does to its traffic.
type routeFault int

const (
	routeOpen      routeFault = iota
	routeHeld                 // packets are dropped, and the sender's kernel or a proxy delivers them later
	routeRejecting            // connections are reset and refused
)

// faultyNetwork relays the connections between the nodes of a seeded test. Each connection keeps the order of its bytes,
// as TCP does. Messages are reordered between connections, lost with a connection, delivered after their sender has
// closed it, and repeated on a new one.
type faultyNetwork struct {
	inner env.Net
	done  chan struct{}

	mu        sync.Mutex
	rng       *rand.Rand
	nodes     map[string]int32 // by address
	faults    map[route]routeFault
	changed   chan struct{} // closed and replaced with each change of faults
	relays    map[*relay]bool
	maxDelay  time.Duration
	turbulent bool // messages are also held back and duplicated at random
}

// relay is one connection.
type relay struct {
	route
	client, server net.Conn
}

func (r *relay) reset() {
	_ = r.client.Close()
	_ = r.server.Close()
}

// hostNetwork is one node's view of the network.
type hostNetwork struct {
	env.Net
	network *faultyNetwork
	id      int32
}

func (h hostNetwork) Dial(_, address string, timeout time.Duration) (net.Conn, error) {
	n := h.network
	r := &relay{route: route{h.id, n.nodes[address]}}
	if !n.awaitRoute(r.route, time.After(timeout)) {
		return nil, syscall.ETIMEDOUT
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.faults[r.route] == routeRejecting {
		return nil, syscall.ECONNREFUSED
	}
	var err error
	if r.server, err = n.inner.Dial("tcp", address, 0); err != nil {
		return nil, err
	}
	var conn net.Conn
	conn, r.client = net.Pipe()
	n.relays[r] = true
	go n.pump(r, r.route, r.client, r.server, address)
	go n.pump(r, route{r.to, r.from}, r.server, r.client, "")
	return conn, nil
}

// awaitRoute waits while a route is held. It returns false after the timeout, which may be nil, or the end of the test.
func (n *faultyNetwork) awaitRoute(r route, timeout <-chan time.Time) bool {
	for {
		n.mu.Lock()
		held, changed := n.faults[r] == routeHeld, n.changed
		n.mu.Unlock()
		if !held {
			return true
		}
		select {
		case <-changed:
			time.Sleep(n.duration(500 * time.Millisecond)) // each connection has its own retransmission timer
		case <-timeout:
			return false
		case <-n.done:
			return false
		}
	}
}

// pump relays one direction of a connection. If address is set, it repeats some of the messages there.
func (n *faultyNetwork) pump(r *relay, direction route, from, to net.Conn, address string) {
	type message struct {
		data []byte
		due  time.Time
	}
	queue := make(chan message, 256)
	go func() {
		defer close(queue)
		var hello, previous []byte
		for buf := make([]byte, 16<<10); ; {
			size, err := from.Read(buf)
			if err != nil {
				return
			}
			data := slices.Clone(buf[:size])
			queue <- message{data, time.Now().Add(n.delay())}
			if hello == nil {
				hello = data
			} else if address != "" && (n.chance(0.01) || previous != nil && previous[0] == rpcInstallSnapshot) {
				go n.repeat(direction, address, slices.Concat(hello, previous, data))
			}
			if previous = nil; hello[len(helloMagic)] == purposeRaft && data[0] == rpcInstallSnapshot {
				previous = data // the snapshot follows in a write of its own
			}
		}
	}()
	for m := range queue {
		time.Sleep(time.Until(m.due))
		if n.awaitRoute(direction, nil) {
			_, _ = to.Write(m.data) // after an error the queue must still be emptied
		}
	}
	n.awaitRoute(direction, nil)
	_ = to.Close()
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.relays, r)
}

// rpcInstallSnapshot is the first byte of that request in Raft's protocol.
const rpcInstallSnapshot = 2

// repeat sends a hello and a request again, on a new connection and up to five seconds later.
func (n *faultyNetwork) repeat(r route, address string, data []byte) {
	time.Sleep(n.duration(5 * time.Second))
	if !n.awaitRoute(r, nil) {
		return
	}
	conn, err := n.inner.Dial("tcp", address, 0)
	if err != nil {
		return
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	_, _ = conn.Write(data)
	_, _ = io.Copy(io.Discard, conn)
}

func (n *faultyNetwork) delay() time.Duration {
	if n.chance(0.002) {
		return n.duration(12 * time.Second) // can exceed the request timeout
	}
	return n.duration(n.maxDelay)
}

// chance returns true with a probability, and always false once the network is calm.
func (n *faultyNetwork) chance(p float64) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.turbulent && n.rng.Float64() < p
}

func (n *faultyNetwork) duration(limit time.Duration) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Duration(n.rng.Int64N(int64(limit)))
}

// set gives a fault to the routes that match. With reset, their connections end and lose the messages in flight.
func (n *faultyNetwork) set(fault routeFault, reset bool, match func(route) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, from := range n.nodes {
		for _, to := range n.nodes {
			if r := (route{from, to}); match(r) {
				n.faults[r] = fault
			}
		}
	}
	for r := range n.relays {
		if reset && (match(r.route) || match(route{r.to, r.from})) {
			r.reset()
		}
	}
	close(n.changed)
	n.changed = make(chan struct{})
}

func (n *faultyNetwork) setTurbulent(on bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.turbulent = on
}

// preemptedTransport pauses Raft's goroutines at random, as a busy scheduler does. In virtual time they would otherwise never
// be overtaken between two reads of Raft's state.
type preemptedTransport struct {
	*transport
	network *faultyNetwork
}

// EncodePeer is called while Raft builds each request and response.
func (p preemptedTransport) EncodePeer(id raft.ServerID, address raft.ServerAddress) []byte {
	if p.network.chance(0.03) {
		time.Sleep(p.network.duration(300 * time.Millisecond))
	}
	return p.transport.EncodePeer(id, address)
}

// slowStore delays Raft's disk operations: writes take a moment, reads sometimes do, and the disk can stall.
type slowStore struct {
	raftStore
	network      *faultyNetwork
	stalledUntil func() time.Time
	off          *atomic.Bool // the host has lost power
}

func (s slowStore) sync() {
	time.Sleep(max(s.network.duration(5*time.Millisecond), time.Until(s.stalledUntil())))
}

func (s slowStore) GetLog(index uint64, l *raft.Log) error {
	if s.network.chance(0.1) {
		time.Sleep(s.network.duration(100 * time.Millisecond))
	}
	return s.raftStore.GetLog(index, l)
}

func (s slowStore) StoreLogs(logs []*raft.Log) error {
	s.sync()
	return s.raftStore.StoreLogs(logs)
}

func (s slowStore) DeleteRange(low, high uint64) error {
	s.sync()
	return s.raftStore.DeleteRange(low, high)
}

func (s slowStore) SetUint64(key []byte, value uint64) error {
	if s.sync(); s.off.Load() {
		return nil // Raft does not wait for its fast path, which a planted bug enables, before the store is closed
	}
	return s.raftStore.SetUint64(key, value)
}
