package quorum

import (
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
)

// turbulence draws the random delays and duplicates of a seeded test. Together with the faults of the network, messages are reordered
// between connections, lost with a connection, delivered after their sender has closed it, and repeated on a new one.
type turbulence struct {
	maxDelay time.Duration

	mu  sync.Mutex
	rng *rand.Rand
	on  bool // messages are also held back and duplicated at random
}

// repeatingNet is a node's network, which sends some of its requests again.
type repeatingNet struct {
	env.Net
	run *faultRun
	id  int32
}

func (n repeatingNet) Dial(network, address string, timeout time.Duration) (net.Conn, error) {
	conn, err := n.Net.Dial(network, address, timeout)
	if err != nil {
		return nil, err
	}
	return &repeatingConn{Conn: conn, net: n, address: address}, nil
}

// repeatingConn takes each write for one message.
type repeatingConn struct {
	net.Conn
	net     repeatingNet
	address string

	mu       sync.Mutex
	hello    []byte
	snapshot []byte // the request whose snapshot follows in the next write
}

func (c *repeatingConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if err != nil {
		return n, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.hello == nil {
		c.hello = slices.Clone(p)
	} else if c.snapshot != nil || c.net.run.turbulence.chance(0.01) {
		go c.repeat(slices.Concat(c.hello, c.snapshot, p))
	}
	c.snapshot = nil
	if c.hello[len(helloMagic)] == purposeRaft && p[0] == rpcInstallSnapshot {
		c.snapshot = slices.Clone(p)
	}
	return n, nil
}

// rpcInstallSnapshot is the first byte of that request in Raft's protocol.
const rpcInstallSnapshot = 2

// repeat sends a hello and a request again, on a new connection and up to five seconds later.
func (c *repeatingConn) repeat(data []byte) {
	r := c.net.run
	time.Sleep(r.turbulence.duration(5 * time.Second))
	if !r.network.AwaitPassage(c.net.id, c.address) {
		return
	}
	conn, err := bubble.Dial(r.t, c.address)
	if err != nil {
		return
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	_, _ = conn.Write(data)
	_, _ = io.Copy(io.Discard, conn)
}

func (t *turbulence) delay() time.Duration {
	if t.chance(0.002) {
		return t.duration(12 * time.Second) // can exceed the request timeout
	}
	return t.duration(t.maxDelay)
}

// chance returns true with a probability, and always false once the network is calm.
func (t *turbulence) chance(p float64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.on && t.rng.Float64() < p
}

func (t *turbulence) duration(limit time.Duration) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Duration(t.rng.Int64N(int64(limit)))
}

func (t *turbulence) set(on bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.on = on
}

// preemptedTransport pauses Raft's goroutines at random, as a busy scheduler does. In virtual time they would otherwise never
// be overtaken between two reads of Raft's state.
type preemptedTransport struct {
	*transport
	turbulence *turbulence
}

// EncodePeer is called while Raft builds each request and response.
func (p preemptedTransport) EncodePeer(id raft.ServerID, address raft.ServerAddress) []byte {
	if p.turbulence.chance(0.03) {
		time.Sleep(p.turbulence.duration(300 * time.Millisecond))
	}
	return p.transport.EncodePeer(id, address)
}

// slowStore delays Raft's disk operations: writes take a moment, reads sometimes do, and the disk can stall.
type slowStore struct {
	raftStore
	turbulence   *turbulence
	stalledUntil func() time.Time
	off          *atomic.Bool // the host has lost power
}

func (s slowStore) sync() {
	time.Sleep(max(s.turbulence.duration(5*time.Millisecond), time.Until(s.stalledUntil())))
}

func (s slowStore) GetLog(index uint64, l *raft.Log) error {
	if s.turbulence.chance(0.1) {
		time.Sleep(s.turbulence.duration(100 * time.Millisecond))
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
