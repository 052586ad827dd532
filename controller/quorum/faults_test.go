package quorum

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/faultynet"
	"github.com/streambus/streambus/kafkaproto"
)

var (
	firstSeed = flag.Uint64("seed", 1, "first seed of TestSeededFaults")
	seedCount = flag.Uint64("n", 8, "number of seeds of TestSeededFaults")
)

// The real quorum, with hashicorp/raft and all guards, runs in virtual time while messages are lost, delayed, reordered
// and duplicated, disks stall and nodes lose power. All nodes must commit and apply the same entries, and must keep every
// acknowledged command. No broker may hold a lease when it is fenced. A seed fixes the faults, but not the order of goroutines.
func TestSeededFaults(t *testing.T) {
	for seed := *firstSeed; seed < *firstSeed+*seedCount; seed++ {
		bubble.Run(t, fmt.Sprint(seed), func(t *testing.T) {
			for _, finding := range runSeed(t, seed) {
				t.Error(finding)
			}
		})
	}
}

// faultRun is one run of TestSeededFaults.
type faultRun struct {
	t          *testing.T
	rng        *rand.Rand
	network    *faultynet.Network
	turbulence *turbulence
	hosts      []*faultHost

	mu        sync.Mutex
	findings  []string
	entries   map[logPosition]uint32 // checksum of each entry that any log has had
	committed map[uint64]uint64      // term of each index that any node has committed
	images    map[uint64]uint64      // checksum of each image that any node has published
	acked     []string
	latest    *controller.Image // the newest that any node has published
}

type faultHost struct {
	node    *testNode
	address string
	q       atomic.Pointer[Quorum] // nil while the host is down
	stalled atomic.Int64           // until when, in Unix nanoseconds
	off     *atomic.Bool           // of the current process
}

func (r *faultRun) report(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.findings) < 5 {
		r.findings = append(r.findings, fmt.Sprintf(format, args...))
	}
}

func (r *faultRun) failed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.findings) > 0
}

// agree records the first value of a key, and reports whether this one equals it.
func agree[K, V comparable](r *faultRun, seen map[K]V, key K, value V) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, ok := seen[key]; !ok {
		seen[key] = value
	}
	return seen[key] == value
}

func newFaultRun(t *testing.T, seed uint64) *faultRun {
	rng := rand.New(rand.NewPCG(seed, 1))
	r := &faultRun{t: t, rng: rng, entries: map[logPosition]uint32{}, committed: map[uint64]uint64{}, images: map[uint64]uint64{}}
	r.turbulence = &turbulence{
		rng:      rand.New(rand.NewPCG(seed, 2)),
		maxDelay: []time.Duration{time.Millisecond, 10 * time.Millisecond, 60 * time.Millisecond}[rng.IntN(3)],
	}
	r.network = faultynet.New(t, bubble.Net(t))
	r.network.SetDelay(r.turbulence.delay)
	r.network.SetRetransmission(func() time.Duration { return r.turbulence.duration(500 * time.Millisecond) })
	return r
}

func (r *faultRun) close() {
	for _, h := range r.hosts {
		r.powerOff(h)
	}
}

func runSeed(t *testing.T, seed uint64) (findings []string) {
	r := newFaultRun(t, seed)
	r.bootstrap([]int{3, 3, 3, 5}[r.rng.IntN(4)], func(o *Options) {
		if seed%3 == 0 { // brokers are fenced because their sessions expire
			o.NoFastFencing = true
			o.Defaults.SessionTimeout = 2 * time.Second
		}
		if seed%2 == 0 { // the logs are so short that a node that lags needs a snapshot
			o.configureRaft = func(c *raft.Config) { c.SnapshotInterval, c.SnapshotThreshold, c.TrailingLogs = time.Second, 4, 4 }
		}
	})
	registerAs(t, ready(t, r.hosts[0].q.Load()), 9, 1) // not a member, so it is never found dead

	load, stop := context.WithCancel(t.Context())
	alive, stopBrokers := context.WithCancel(t.Context())
	var background, brokers sync.WaitGroup
	for _, h := range r.hosts {
		background.Go(func() { r.submit(load, h) })
		epoch := register(t, ready(t, h.q.Load()), 1)
		brokers.Go(func() { h.sendHeartbeats(alive, epoch) })
	}
	r.turbulence.set(true)
	for i := 0; i < 8 && !r.failed(); i++ {
		r.injectFault()
	}
	r.turbulence.set(false)
	stop()
	background.Wait()
	if !r.failed() {
		r.checkConvergence()
	}
	stopBrokers()
	brokers.Wait()
	r.close()
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.findings
}

func (r *faultRun) bootstrap(nodes int, change func(*Options)) {
	var voters []Voter
	listeners := make([]net.Listener, nodes)
	for i := range listeners {
		listeners[i] = bubble.Listen(r.t)
		voters = append(voters, Voter{NodeID: int32(i + 1), Address: listeners[i].Addr().String()})
	}
	var opening sync.WaitGroup
	for _, v := range voters {
		h := &faultHost{node: newTestNode(r.t, env.NewMem()), address: v.Address}
		h.node.id, h.node.voters = v.NodeID, voters
		h.node.change = func(o *Options) {
			o.Env.Net = repeatingNet{r.network.Host(v.NodeID, o.Env.Net, v.Address), r, v.NodeID}
			o.Logger = o.Logger.With("host", v.NodeID)
			o.OnFenced = func(err error) { r.report("node %d has stopped: %v", v.NodeID, err) }
			o.OnFatal = o.OnFenced
			off := new(atomic.Bool)
			h.off = off
			o.wrapStore = func(s raftStore) raftStore {
				return slowStore{s, r.turbulence, func() time.Time { return time.Unix(0, h.stalled.Load()) }, off}
			}
			o.wrapTransport = func(t *transport) raft.Transport { return preemptedTransport{t, r.turbulence} }
			change(o)
		}
		r.hosts = append(r.hosts, h)
	}
	for i, h := range r.hosts {
		opening.Go(func() { r.open(h, listeners[i]) })
	}
	opening.Wait()
}

func (r *faultRun) open(h *faultHost, l net.Listener) {
	q, err := Open(r.t.Context(), h.node.options(l))
	if err != nil {
		r.report("node %d does not start: %v", h.node.id, err)
		return
	}
	q.Watch(func(img *controller.Image, _ controller.Changes) {
		if !agree(r, r.images, img.LastIndex(), img.Checksum()) {
			r.report("node %d has other metadata at index %d", h.node.id, img.LastIndex())
		}
		r.checkLeases(img, q.raft.Load().CurrentTerm())
	})
	h.q.Store(q)
}

// powerOff leaves a host with some of the writes that were not synced. The process stops only after it was disconnected.
func (r *faultRun) powerOff(h *faultHost) {
	q := h.q.Swap(nil)
	if q == nil {
		return
	}
	r.network.Disconnect(faultynet.Rejecting, touching(h))
	h.node.fs = h.node.fs.(*env.MemFS).CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: r.rng.IntN(101), RNG: r.rng})
	h.off.Store(true)
	q.once.Do(func() { _ = q.close() })
}

func touching(h *faultHost) func(faultynet.Flow) bool { return faultynet.Touching(h.node.id) }

// submit creates topics through a host until ctx ends.
func (r *faultRun) submit(ctx context.Context, h *faultHost) {
	for i := 0; env.Sleep(ctx, env.System().Clock, r.turbulence.duration(600*time.Millisecond)); i++ {
		q := h.q.Load()
		if q == nil {
			continue
		}
		name := fmt.Sprintf("t%d-%d", h.node.id, i)
		attempt, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		err := createTopic(q, attempt, name)
		cancel()
		if errors.Is(err, kafkaproto.ErrTopicAlreadyExists) {
			r.report("%s was created twice", name)
		}
		if err == nil {
			r.mu.Lock()
			r.acked = append(r.acked, name)
			r.mu.Unlock()
		}
	}
}

// sendHeartbeats keeps the session of the host's broker alive until ctx ends.
func (h *faultHost) sendHeartbeats(ctx context.Context, epoch int64) {
	for env.Sleep(ctx, env.System().Clock, 500*time.Millisecond) {
		if q := h.q.Load(); q != nil {
			attempt, cancel := context.WithTimeout(ctx, 2*time.Second)
			_, _ = q.Submit(attempt, controller.BrokerHeartbeat{ID: h.node.id, Epoch: epoch}) // a failure only lets the lease expire
			cancel()
		}
	}
}

// checkLeases checks that the brokers that an image fences have no lease when the first node publishes it, in the given term.
func (r *faultRun) checkLeases(img *controller.Image, term uint64) {
	r.mu.Lock()
	previous := r.latest
	if previous == nil || img.LastIndex() > previous.LastIndex() {
		r.latest = img
	}
	r.mu.Unlock()
	if previous == nil || img.LastIndex() <= previous.LastIndex() {
		return
	}
	for _, h := range r.hosts {
		q := h.q.Load()
		if q == nil || !previous.Active(h.node.id) || img.Active(h.node.id) {
			continue
		}
		if leader, _ := q.leader.watch(); !q.options.NoFastFencing && leader.known && leader.term < term {
			continue // the limit that package lease describes
		}
		if left := time.Until(q.Lease()); left > 0 {
			r.report("broker %d is fenced at index %d with %v of its lease left", h.node.id, img.LastIndex(), left)
		}
	}
}

// injectFault applies one or two faults for a while, mostly to the leader, and ends them.
func (r *faultRun) injectFault() {
	for range 1 + r.rng.IntN(2) {
		h, other := r.hosts[r.rng.IntN(len(r.hosts))], r.hosts[r.rng.IntN(len(r.hosts))]
		aimAtLeader := r.rng.IntN(3) > 0
		for _, candidate := range r.hosts {
			if q := candidate.q.Load(); aimAtLeader && q != nil && q.raft.Load().State() == raft.Leader {
				h = candidate
			}
		}
		match := []func(faultynet.Flow) bool{
			touching(h), touching(h),
			func(f faultynet.Flow) bool { return f.From == h.node.id },
			func(f faultynet.Flow) bool { return f.To == h.node.id },
			func(f faultynet.Flow) bool { return touching(h)(f) && touching(other)(f) },
		}[r.rng.IntN(5)]
		switch r.rng.IntN(9) {
		case 0, 1:
			r.network.Set(faultynet.Dropping, match)
		case 2, 3:
			r.network.Disconnect(faultynet.Rejecting, match)
		case 4:
			h.stalled.Store(time.Now().Add(time.Duration(r.rng.IntN(4000)) * time.Millisecond).UnixNano())
		case 5:
			r.powerOff(h)
			if r.rng.IntN(2) == 0 {
				r.network.Set(faultynet.Dropping, touching(h)) // a host without power refuses nothing
			}
		case 6:
			if q := h.q.Load(); q != nil {
				q.StepDown()
			}
		default: // a voter takes the leader for dead, which learns of its successor late
			r.network.Set(faultynet.Dropping, touching(h))
			if q := other.q.Load(); q != nil {
				q.transport.campaign(q.id)
			}
			r.observe(300 * time.Millisecond)
			if h.q.Load() != nil {
				r.network.Set(faultynet.None, touching(h))
			}
		}
		r.observe([]time.Duration{300, 1200, 3000}[r.rng.IntN(3)] * time.Millisecond)
	}
	if r.rng.IntN(4) == 0 {
		r.network.Disconnect(faultynet.None, faultynet.All)
	}
	r.network.Heal()
	for _, h := range r.hosts {
		if h.q.Load() == nil {
			r.open(h, listenAt(r.t, h.address))
		}
	}
	r.observe(time.Duration(200+r.rng.IntN(1000)) * time.Millisecond)
}

// observe lets time pass, and checks the logs meanwhile.
func (r *faultRun) observe(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(100 * time.Millisecond)
		for _, h := range r.hosts {
			if q := h.q.Load(); q != nil {
				r.checkLog(q)
			}
		}
	}
}

// checkLog checks the end of a log for Raft's invariants: a term and an index identify one entry, and all nodes commit
// the same entry at an index. Entries below a snapshot may be leftovers of a deposed leader.
func (r *faultRun) checkLog(q *Quorum) {
	committed := q.raft.Load().CommitIndex()
	last, _ := q.store.LastIndex()
	for index := last; index > q.divergence.installed.Load() && index+6 > last; index-- {
		var entry raft.Log
		if q.store.GetLog(index, &entry) != nil {
			return
		}
		if !agree(r, r.entries, logPosition{entry.Term, index}, crc32.ChecksumIEEE(entry.Data)+uint32(entry.Type)) {
			r.report("node %d has another entry %d of term %d", q.options.NodeID, index, entry.Term)
		}
		if index <= committed && !agree(r, r.committed, index, entry.Term) {
			r.report("node %d has committed another entry %d, of term %d", q.options.NodeID, index, entry.Term)
		}
	}
}

// checkConvergence checks that every node executes a command once the faults have ended, and has all acknowledged ones.
func (r *faultRun) checkConvergence() {
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	for _, h := range r.hosts {
		q := h.q.Load()
		err := q.WaitReady(ctx)
		for i := 0; err == nil || errors.Is(err, kafkaproto.ErrNotController) || errors.Is(err, kafkaproto.ErrInvalidReplicationFactor); i++ {
			if err = createTopic(q, ctx, fmt.Sprintf("last%d-%d", h.node.id, i)); err == nil {
				break
			}
			time.Sleep(100 * time.Millisecond) // all brokers may still be fenced
		}
		if err != nil {
			r.report("node %d does not recover: %v", h.node.id, err)
			for _, h := range r.hosts {
				r.t.Log(h.node.id, h.q.Load().raft.Load().Stats())
			}
			return
		}
		r.checkLog(q)
		for _, name := range r.acked {
			if _, ok := q.Image().Topic(name); !ok {
				r.report("node %d has lost %s, one of %d acknowledged topics", h.node.id, name, len(r.acked))
			}
		}
	}
}
