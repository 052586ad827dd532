package quorum

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/faultynet"
	"github.com/streambus/streambus/kafkaproto"
)

// attach puts a node behind a network that the test can break.
func attach(network *faultynet.Network, o *Options) {
	o.Env.Net = network.Host(o.NodeID, o.Env.Net, o.Listener.Addr().String())
}

// member is a node of a chaos test.
type member struct {
	node    *testNode
	network *faultynet.Network
	q       atomic.Pointer[Quorum] // closed while the node restarts
}

func (m *member) open(t *testing.T, l net.Listener) {
	m.node.change = func(o *Options) { attach(m.network, o) }
	q, err := Open(context.Background(), m.node.options(l))
	if err != nil {
		t.Error(err)
		return
	}
	m.q.Store(q)
}

// crash simulates a power failure: the node is disconnected, so that nothing it does afterwards counts, and restarts
// from its durable state.
func (m *member) crash(t *testing.T, rng *rand.Rand) {
	m.network.Reject(m.node.id)
	disk := m.node.fs.(*env.MemFS).CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(101), RNG: rng})
	address := m.q.Load().options.Advertise
	_ = m.q.Load().Close()
	m.node.fs = disk
	m.network.Heal()
	m.open(t, listenAt(t, address))
}

// history records the commands that were submitted in a chaos test, and their results.
type history struct {
	mu        sync.Mutex
	acked     map[string]bool
	submitted int
	grown     chan struct{} // signals a change of acked
}

// createTopics creates one topic after another through random members, until stop is closed.
func (h *history) createTopics(t *testing.T, members []*member, rng *rand.Rand, stop chan struct{}) {
	for {
		select {
		case <-stop:
			return
		default:
		}
		h.mu.Lock()
		h.submitted++
		name := fmt.Sprintf("t%d", h.submitted)
		h.mu.Unlock()
		m := members[rng.IntN(len(members))]
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		err := createTopic(m.q.Load(), ctx, name)
		cancel()
		switch {
		case err == nil:
			h.mu.Lock()
			h.acked[name] = true
			h.mu.Unlock()
			select {
			case h.grown <- struct{}{}:
			default:
			}
		case errors.Is(err, kafkaproto.ErrTopicAlreadyExists):
			t.Errorf("%s was created twice", name)
		default:
			time.Sleep(time.Millisecond)
		}
	}
}

// Members lose power or are disconnected, one at a time, while commands arrive through all of them. In the end every
// member has every acknowledged command, and none was executed twice.
func TestAcknowledgedCommandsSurviveCrashesAndPartitions(t *testing.T) {
	for seed := range uint64(3) {
		bubble.Run(t, fmt.Sprint("seed ", seed), func(t *testing.T) { chaos(t, seed) })
	}
}

func chaos(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 5))
	members := openMembers(t)
	registerAs(t, members[0].q.Load(), 9, 1) // a broker that is not a member, so it is never found dead or silent
	h := &history{acked: map[string]bool{}, grown: make(chan struct{}, 1)}
	stop := make(chan struct{})
	var submitters sync.WaitGroup
	for i := range 4 {
		r := rand.New(rand.NewPCG(seed, uint64(100+i)))
		submitters.Go(func() { h.createTopics(t, members, r, stop) })
	}
	for range 4 {
		m := members[rng.IntN(3)]
		if rng.IntN(3) == 0 {
			m.network.Isolate(m.node.id)
			h.awaitAcks(t, 5) // the others continue meanwhile
			m.network.Heal()
		} else {
			m.crash(t, rng)
		}
		h.awaitAcks(t, 10)
	}
	close(stop)
	submitters.Wait()
	mustCreate(t, members[0].q.Load(), "last")
	for _, m := range members {
		awaitTopic(t, m.q.Load(), "last")
		for name := range h.acked {
			if _, ok := m.q.Load().Image().Topic(name); !ok {
				t.Errorf("node %d has lost %s, one of %d that were acknowledged", m.node.id, name, len(h.acked))
			}
		}
	}
}

// awaitAcks waits until n more commands were acknowledged. It does not poll: the clock advances only while all members
// are idle, and the next fault must hit commands in flight.
func (h *history) awaitAcks(t *testing.T, n int) {
	t.Helper()
	ctx := testContext(t)
	h.mu.Lock()
	target := len(h.acked) + n
	h.mu.Unlock()
	for {
		h.mu.Lock()
		have := len(h.acked)
		h.mu.Unlock()
		if have >= target {
			return
		}
		select {
		case <-h.grown:
		case <-ctx.Done():
			t.Fatalf("only %d of %d were acknowledged", have, target)
		}
	}
}

func openMembers(t *testing.T) []*member {
	t.Helper()
	var voters []Voter
	var listeners []net.Listener
	for i := range 3 {
		l := bubble.Listen(t)
		listeners = append(listeners, l)
		voters = append(voters, Voter{NodeID: int32(i + 1), Address: l.Addr().String()})
	}
	network := faultynet.New(t, bubble.Net(t))
	members := make([]*member, 3)
	var opening sync.WaitGroup
	for i, l := range listeners {
		n := newTestNode(t, env.NewMem())
		n.id, n.voters = int32(i+1), voters
		members[i] = &member{node: n, network: network}
		opening.Go(func() { members[i].open(t, l) })
	}
	opening.Wait()
	t.Cleanup(func() {
		for _, m := range members {
			if m.q.Load() != nil {
				_ = m.q.Load().Close()
			}
		}
	})
	if t.Failed() {
		t.FailNow()
	}
	return members
}
