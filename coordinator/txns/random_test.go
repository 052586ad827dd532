package txns

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// TestMarkersMatchAcknowledgedOutcomes drives two clients per transactional ID that initialize, add partitions, end
// transactions and retry in random order, while markers fail and coordinators change. An acknowledged commit must have
// a commit marker, and never an abort marker, in each of its partitions. No epoch is given out twice, and no
// transaction stays open once the failures stop.
func TestMarkersMatchAcknowledgedOutcomes(t *testing.T) {
	for seed := range uint64(300) {
		newRandomWorld(t, seed).run(400)
	}
}

type randomWorld struct {
	*script
	t       *testing.T
	seed    uint64
	rng     *rand.Rand
	clients []*randomClient
	given   map[machine.Producer]bool // returned to clients by InitProducerID
	markers map[markerAt]bool         // the written markers; true for a commit
}

type markerAt struct {
	place    machine.Place
	producer machine.Producer
}

// randomClient is an application instance. Each transaction that it ends must reach its partitions.
type randomClient struct {
	id         string
	producer   machine.Producer
	partitions []machine.Place
}

func newRandomWorld(t *testing.T, seed uint64) *randomWorld {
	w := &randomWorld{
		script: newScript(), t: t, seed: seed, rng: rand.New(rand.NewPCG(seed, 1)),
		given: map[machine.Producer]bool{}, markers: map[markerAt]bool{},
	}
	w.o.Version = int16(1 + seed%2)
	w.o.Patience = time.Duration(seed%3) * 50 * time.Millisecond
	w.m.Step(w.now, 0, w.o)
	for i := range 6 {
		w.clients = append(w.clients, &randomClient{id: fmt.Sprint("id", i/2), producer: machine.NoProducer})
	}
	return w
}

func (w *randomWorld) run(steps int) {
	for range steps {
		switch c := w.clients[w.rng.IntN(len(w.clients))]; w.rng.IntN(12) {
		case 0:
			w.begin(c)
		case 1, 2, 3, 4:
			w.add(c)
		case 5, 6:
			w.end(c, w.rng.IntN(3) > 0)
		case 7, 8, 9:
			w.deliver(w.rng.IntN(4) > 0)
		case 10:
			w.advance(time.Duration(w.rng.IntN(40_000)) * time.Millisecond)
		case 11:
			if w.rng.IntN(4) == 0 {
				w.load()
			}
		}
	}
	for len(w.sends) > 0 || len(w.timersOf(retryKind)) > 0 {
		w.deliver(true)
		w.advance(time.Second)
	}
	for id, tx := range w.m.transactions {
		if tx.preparing() {
			w.t.Fatalf("seed %d: %s stays %s", w.seed, id, stateNames[tx.state])
		}
	}
}

func (w *randomWorld) timersOf(kind string) (out []string) {
	for key := range w.timers {
		if len(key) > len(kind) && key[:len(kind)] == kind {
			out = append(out, key)
		}
	}
	return out
}

// request steps the machine with a request and returns the reply, if the step has one.
func (w *randomWorld) request(input any) (machine.Reply, bool) {
	w.last++
	w.waiting[w.last] = "random"
	r := w.m.Step(w.now, w.last, input)
	w.apply(r)
	for _, a := range r.Replies {
		if a.Ticket == w.last {
			return a, true
		}
	}
	return machine.Reply{}, false
}

func (w *randomWorld) begin(c *randomClient) {
	w.lastID++
	a, ok := w.request(InitProducerID{TransactionalID: c.id, Timeout: time.Minute, Producer: machine.NoProducer, NewID: w.lastID})
	if !ok || a.Err != nil {
		return
	}
	p := a.Value.(machine.Producer)
	if w.given[p] {
		w.t.Fatalf("seed %d: %s was given out twice", w.seed, showProducer(p))
	}
	w.given[p] = true
	c.producer, c.partitions = p, nil
}

func (w *randomWorld) add(c *randomClient) {
	to := machine.Place{Topic: "t", Partition: int32(w.rng.IntN(5))}
	a, ok := w.request(AddPartitions{TransactionalID: c.id, Producer: c.producer, Partitions: []machine.Place{to}, Version: w.o.Version})
	if ok && a.Err == nil {
		c.partitions = append(c.partitions, to)
	}
}

func (w *randomWorld) end(c *randomClient, commit bool) {
	before := c.producer
	a, ok := w.request(EndTxn{TransactionalID: c.id, Producer: before, Commit: commit, Version: w.o.Version, NewID: NoProducerID})
	if !ok || a.Err != nil {
		return
	}
	marked := before // the epoch of the markers
	if w.o.Version >= 2 {
		c.producer = a.Value.(machine.Producer)
		marked = c.producer
	}
	for _, p := range c.partitions {
		w.expect(markerAt{p, marked}, commit)
	}
	c.partitions = nil
}

// expect records the marker that a partition must receive. Under version 1 many transactions share an epoch, so only
// one outcome can be compared.
func (w *randomWorld) expect(at markerAt, commit bool) {
	if w.o.Version < 2 {
		return
	}
	if was, ok := w.markers[at]; ok && was != commit {
		w.t.Fatalf("seed %d: %v was told another outcome than the client", w.seed, at)
	}
	w.markers[at] = commit
}

// deliver completes some of the markers in flight.
func (w *randomWorld) deliver(well bool) {
	all := w.sends
	w.sends = nil
	for _, send := range all {
		o := machine.Outcome{Send: send}
		if !well && w.rng.IntN(2) == 0 {
			o.Err = kafkaproto.ErrNotLeaderOrFollower
		} else {
			marker := send.Message.(Marker)
			w.expect(markerAt{send.To, marker.Producer}, marker.Commit)
		}
		w.step("", o)
	}
}
