package shares_test

import (
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/kafkaproto"
)

// orderModel runs an ordered group against the real coordinator. Its members keep within their locks, but learn of nothing else: they go on
// with their records after a leader change or a broken connection.
type orderModel struct {
	*queue
	r       *rand.Rand
	seed    uint64
	limit   int                   // of the look-ahead
	batches []delivery.KeyedBatch // the log
	start   kafkaproto.Offset     // of the log
	keyOf   map[kafkaproto.Offset]delivery.Key
	removed map[kafkaproto.Offset]bool // by compaction or retention

	change    *shares.Change // in flight
	responses []response
	letters   []delivery.Letter
	jobs      []*job
	switches  int                          // of the config
	latest    map[uint64]kafkaproto.Offset // the last record of each key that has started
	delivered map[kafkaproto.Offset]bool
}

// response waits for a write.
type response struct {
	write int64
	send  func()
}

// job is a record that a member has received.
type job struct {
	member           string
	key              delivery.Key
	until            time.Time
	ordered          bool // it was delivered in an ordered group
	started, handled bool
}

const modelRecords, modelBatch = 90, 6

func newOrderModel(t *testing.T, seed uint64) *orderModel {
	r := rand.New(rand.NewPCG(seed, 11))
	o := delivery.Options{MaxDeliveries: 2 + r.IntN(4), MaxInFlight: 2 + r.IntN(12), LockFor: 10 * time.Second, Renew: true, Letters: r.IntN(2) == 0, OrderByKey: r.IntN(4) > 0}
	if r.IntN(2) == 0 {
		o.Backoff, o.MaxBackoff, o.MaxWaiting = time.Second, 8*time.Second, 2+r.IntN(30)
	}
	m := &orderModel{
		queue: newQueue(t, o, modelBatch, modelRecords), r: r, seed: seed, limit: 1 + r.IntN(60), keyOf: map[kafkaproto.Offset]delivery.Key{},
		removed: map[kafkaproto.Offset]bool{}, latest: map[uint64]kafkaproto.Offset{}, delivered: map[kafkaproto.Offset]bool{},
	}
	keys := 1 + r.Uint64N(8)
	for first := kafkaproto.Offset(0); first < modelRecords; first += modelBatch {
		b := delivery.KeyedBatch{LogBatch: delivery.LogBatch{First: first, Last: first + modelBatch - 1, Skip: r.IntN(12) == 0}, Opaque: r.IntN(15) == 0}
		for at := b.First; at <= b.Last && !b.Skip; at++ {
			m.keyOf[at] = delivery.Key{Offset: at, Hash: r.Uint64N(keys), Null: r.IntN(10) == 0}
			if !b.Opaque {
				b.Keys = append(b.Keys, m.keyOf[at])
			}
		}
		m.batches = append(m.batches, b)
	}
	return m
}

func (m *orderModel) fatalf(format string, args ...any) {
	m.t.Helper()
	m.t.Fatalf("seed %d: "+format, append([]any{m.seed}, args...)...)
}

// read returns a few batches from an offset on, as the leader's read does.
func (m *orderModel) read(from kafkaproto.Offset) []delivery.KeyedBatch {
	m.d.StartMoved(m.start)
	i := slices.IndexFunc(m.batches, func(b delivery.KeyedBatch) bool { return b.Last >= from })
	if i < 0 || from < m.start {
		return nil
	}
	return m.batches[i:min(i+1+m.r.IntN(3), len(m.batches))]
}

func (m *orderModel) lookAhead() {
	if m.d.LookAheadStopped() {
		m.d.StartMoved(m.start)
	}
	if from, capacity := m.d.Unindexed(m.limit); capacity > 0 {
		before, batches := m.d.LookedAhead(), m.read(from)
		if _, capacity = m.d.Unindexed(m.limit); capacity > 0 {
			m.d.Index(from, capacity, batches)
		}
		if a := m.d.LookAhead(m.now, 3); a.Records > max(before, m.limit) && !a.Barrier {
			m.fatalf("%d keys with a limit of %d", a.Records, m.limit)
		}
	}
}

func (m *orderModel) acquire(member string) {
	from, ok := m.d.Next()
	if !ok {
		return
	}
	w := delivery.Wanted{Member: member, From: from, Records: min(1+m.r.IntN(8), m.d.FairShare(m.now, m.r.IntN(3))), Exact: true}
	for _, b := range m.read(from) {
		w.Batches = append(w.Batches, b.LogBatch)
	}
	taken, _ := m.d.Take(m.now, &w, nil)
	ordered, switches := m.d.Ordered(), m.switches
	receive := func() {
		for _, t := range taken {
			for at := t.First; at <= t.Last; at++ {
				key := m.keyOf[at]
				key.Offset, key.Null = at, key.Null || m.removed[at] // the member reports a gap
				m.jobs = append(m.jobs, &job{member: member, key: key, until: m.now.Add(m.o.LockFor), ordered: ordered && switches == m.switches})
				m.delivered[at] = true
			}
		}
	}
	if !ordered || len(taken) == 0 {
		receive()
	} else if write, ok := m.d.StoreLocks(member, taken); ok {
		m.responses = append(m.responses, response{write, receive})
	} else {
		m.fatalf("%s has lost %v at once", member, taken)
	}
}

// work takes one job a step further.
func (m *orderModel) work() {
	if len(m.jobs) == 0 {
		return
	}
	i := m.r.IntN(len(m.jobs))
	j := m.jobs[i]
	ack := func(t delivery.AckType) (int64, error) {
		return m.d.Acknowledge(m.now, j.member, []delivery.Ack{{First: j.key.Offset, Last: j.key.Offset, Types: []delivery.AckType{t}}})
	}
	switch {
	case !j.started:
		m.checkStart(j)
		j.started = true
	case !j.handled && m.r.IntN(4) == 0:
		until := m.now.Add(m.o.LockFor)
		if write, err := ack(delivery.Renew); err == nil && write != 0 && j.key.Offset >= m.d.Start() {
			m.responses = append(m.responses, response{write, func() { j.until = until }})
		}
	case !j.handled:
		j.handled = true
	default:
		_, _ = ack([]delivery.AckType{delivery.Accept, delivery.Accept, delivery.Release, delivery.Reject}[m.r.IntN(4)]) // a new leader refuses it
		m.jobs = slices.Delete(m.jobs, i, i+1)
	}
}

// checkStart checks the guarantee when a handler starts.
func (m *orderModel) checkStart(j *job) {
	if !j.ordered || j.key.Null {
		return
	}
	at, hash := j.key.Offset, j.key.Hash
	if m.latest[hash] > at {
		m.fatalf("%d starts after %d", at, m.latest[hash])
	}
	m.latest[hash] = at
	for _, other := range m.jobs {
		if other != j && !other.key.Null && other.key.Hash == hash && !other.handled && other.key.Offset <= at {
			m.fatalf("%d starts while %s has %d", at, other.member, other.key.Offset)
		}
	}
	stored := m.stored()
	for before := stored.Start; before < at; before++ {
		key, exists := m.keyOf[before]
		complete := slices.ContainsFunc(stored.Batches, func(b shares.Batch) bool { return b.First <= before && before <= b.Last && b.State.Done() })
		if exists && !m.removed[before] && !key.Null && key.Hash == hash && !complete {
			m.fatalf("%d starts before %d is stored as complete: %+v", at, before, stored)
		}
	}
}

// endWrite completes the write in flight.
func (m *orderModel) endWrite(applied, ok bool) {
	if m.change == nil {
		return
	}
	if applied || ok {
		m.request(shares.Write{Key: key, Change: *m.change, LeaderEpoch: m.epoch})
	}
	m.change = nil
	write := m.d.Written(m.now, ok)
	m.responses = slices.DeleteFunc(m.responses, func(r response) bool {
		if ok && r.write <= write {
			r.send()
		}
		return r.write <= write
	})
}

// forget drops the jobs that the guarantee does not cover.
func (m *orderModel) forget(matches func(*job) bool) { m.jobs = slices.DeleteFunc(m.jobs, matches) }

func (m *orderModel) injectFault(member string) {
	switch m.r.IntN(8) {
	case 0, 1: // another leader; the old one may still respond
		m.endWrite(m.r.IntN(2) == 0, m.r.IntN(2) == 0)
		m.responses, m.letters = nil, nil
		m.forget(func(j *job) bool { return !j.ordered || !m.d.Ordered() })
		m.failOver()
	case 2: // a broken connection
		if m.d.Ordered() {
			m.d.Release(member)
		} else if len(m.responses) == 0 {
			m.d.Release(member)
			m.forget(func(j *job) bool { return j.member == member })
		}
	case 3: // the application closes its consumer
		if len(m.responses) == 0 {
			m.d.HandBack(member)
			m.forget(func(j *job) bool { return j.member == member })
		}
	case 4: // the last session ends, and another begins
		if m.d.Settled() && m.d.Ordered() {
			m.d.Retire()
			m.forget(func(j *job) bool { return !j.ordered })
			m.reload(m.d)
		}
	case 5:
		m.o.OrderByKey = !m.o.OrderByKey
		m.d.SetOptions(m.o)
		m.switches++
		clear(m.latest)
		for _, j := range m.jobs {
			j.ordered = false
		}
	case 6: // compaction
		if i := m.r.IntN(len(m.batches)); i < len(m.batches)-1 && !m.batches[i].Opaque {
			b := &m.batches[i]
			whole := m.r.IntN(3) == 0
			b.Keys = slices.DeleteFunc(slices.Clone(b.Keys), func(k delivery.Key) bool {
				m.removed[k.Offset] = m.removed[k.Offset] || whole || m.r.IntN(2) == 0
				return m.removed[k.Offset]
			})
			if whole {
				m.batches = slices.Delete(m.batches, i, i+1)
			}
		}
	case 7: // retention
		for to := min(m.d.Start()+kafkaproto.Offset(m.r.IntN(5)), modelRecords); m.start < to && m.d.Ordered(); m.start++ {
			m.removed[m.start] = true
		}
	}
}

func (m *orderModel) step(faults bool) {
	member := string(rune('a' + m.r.IntN(3)))
	switch m.r.IntN(16) {
	case 0, 1:
		m.lookAhead()
	case 2, 3:
		m.acquire(member)
	case 4, 5:
		if m.change == nil {
			if c, ok := m.d.TakeWrite(); ok {
				m.change = &c
			}
		}
	case 6, 7:
		m.endWrite(m.r.IntN(2) == 0, !faults || !m.d.Ordered() || m.r.IntN(4) > 0)
	case 8:
		m.now = m.now.Add(time.Duration(m.r.IntN(3)) * time.Second)
		m.forget(func(j *job) bool { return !j.until.After(m.now) })
		m.d.Expire(m.now)
		for _, l := range m.letters {
			m.d.Sent(l)
		}
		m.letters = m.d.TakeLetters()
	case 9:
		if faults && m.r.IntN(3) == 0 {
			m.injectFault(member)
		}
	default:
		m.work()
	}
	if !m.d.Ordered() { // retention then ends locks
		m.forget(func(j *job) bool { return j.key.Offset < m.start })
	}
}

// TestHandlersRunInKeyOrder also checks that every record is delivered, and that the group ends without leftovers.
func TestHandlersRunInKeyOrder(t *testing.T) {
	seeds := uint64(20_000)
	if testing.Short() {
		seeds = 1000
	}
	for seed := range seeds {
		m := newOrderModel(t, seed)
		for step := 0; m.d.Start() < modelRecords || !m.d.Settled(); step++ {
			if step > 200_000 {
				m.fatalf("the group stops at %d: %+v", m.d.Start(), m.d.LookAhead(m.now, 10))
			}
			m.step(step < 3000)
		}
		for at := range m.keyOf {
			if !m.delivered[at] && !m.removed[at] {
				m.fatalf("%d was never delivered", at)
			}
		}
		if stored := m.stored(); stored.Start != modelRecords || m.d.LookedAhead() != 0 {
			m.fatalf("%+v is stored, and %d keys are left", stored, m.d.LookedAhead())
		}
	}
}

// BenchmarkLookAhead reports the memory per record, which leader.bytesPerKey must cover.
func BenchmarkLookAhead(b *testing.B) {
	const records = 20_000
	for name, keys := range map[string]uint64{"one key": 1, "200 keys": 200, "distinct keys": records} {
		b.Run(name, func(b *testing.B) {
			var batches []delivery.KeyedBatch
			for first := kafkaproto.Offset(0); first < records; first += 2 {
				batches = append(batches, delivery.KeyedBatch{LogBatch: delivery.LogBatch{First: first, Last: first + 1}, Keys: []delivery.Key{
					{Offset: first, Hash: uint64(first) % keys}, {Offset: first + 1, Hash: uint64(first+1) % keys},
				}})
			}
			index := func() *delivery.Delivery {
				d := delivery.New(delivery.Options{MaxInFlight: 2000, OrderByKey: true}, &shares.State{})
				for chunk := range slices.Chunk(batches, 500) {
					d.Index(chunk[0].First, records, chunk)
				}
				return d
			}
			for b.Loop() {
				index()
			}
			var before, after runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&before)
			d := index()
			runtime.GC()
			runtime.ReadMemStats(&after)
			b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/float64(d.LookedAhead()), "B/record")
			runtime.KeepAlive(batches)
		})
	}
}
