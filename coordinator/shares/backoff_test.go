package shares_test

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/testing/invariants"
	"github.com/streambus/streambus/kafkaproto"
)

// queue is a partition leader with a redelivery backoff, and its share coordinator.
type queue struct {
	t           testing.TB
	o           delivery.Options
	now         time.Time
	batch, end  kafkaproto.Offset // the log's batch size and end offset
	m           *shares.Machine
	log         []machine.Record // the coordinator's records from the latest snapshot on
	epoch       int32
	d           *delivery.Delivery
	writes      int
	storedBytes int
}

var queueMetadata = shares.Metadata{Options: shares.Options{UpdatesPerSnapshot: 500}, Partitions: func(kafkaproto.TopicID) int32 { return 1 }}

func newQueue(t testing.TB, o delivery.Options, batch, end kafkaproto.Offset) *queue {
	q := &queue{t: t, o: o, now: now, batch: batch, end: end, m: shares.New(0, queueMetadata)}
	q.m.Loaded(now)
	q.request(shares.Initialize{Key: key})
	q.failOver()
	return q
}

func (q *queue) request(input any) any {
	r := q.m.Step(q.now, 1, input)
	for _, record := range r.Records {
		if isSnapshot := record.Key[1] == 0; isSnapshot {
			q.log = nil
		}
		q.log = append(q.log, record)
	}
	q.storedBytes += machine.SizeOf(r.Records)
	if err := r.Replies[0].Err; err != nil {
		q.t.Fatal(err)
	}
	return r.Replies[0].Value
}

func (q *queue) stored() shares.State {
	return q.request(shares.Read{Key: key, LeaderEpoch: q.epoch}).(shares.State)
}

// failOver replaces both the coordinator and the leader.
func (q *queue) failOver() {
	q.m = shares.New(0, queueMetadata)
	for i, r := range q.log {
		if err := q.m.Replay(int64(i), machine.NoProducer, r); err != nil {
			q.t.Fatal(err)
		}
	}
	q.m.Loaded(q.now)
	q.epoch++
	q.reload(nil)
}

func (q *queue) reload(previous *delivery.Delivery) {
	state := q.stored()
	q.d = delivery.New(q.o, &state)
	q.d.Resume(q.now, previous)
}

// fetch acquires records as package leader does, one batch at a time.
func (q *queue) fetch(member string, records int, exact bool) (taken []delivery.Taken) {
	q.d.Expire(q.now)
	for next, more := kafkaproto.Offset(0), true; more && next <= q.d.End(); {
		from, _, ok := q.d.NextFrom(next)
		if !ok || from >= q.end {
			break
		}
		first := from / q.batch * q.batch
		next = first + q.batch
		w := delivery.Wanted{Member: member, From: from, Batches: []delivery.LogBatch{{First: first, Last: next - 1}}, Records: records, Size: records, Exact: exact}
		taken, more = q.d.Take(q.now, &w, taken)
	}
	return taken
}

// acknowledge acknowledges each record with its own type.
func (q *queue) acknowledge(member string, taken []delivery.Taken, typeOf func(kafkaproto.Offset) delivery.AckType) error {
	var acks []delivery.Ack
	for _, r := range taken {
		a := delivery.Ack{First: r.First, Last: r.Last}
		for o := r.First; o <= r.Last; o++ {
			a.Types = append(a.Types, typeOf(o))
		}
		acks = append(acks, a)
	}
	_, err := q.d.Acknowledge(q.now, member, acks)
	return err
}

// write performs the next write, which may be lost, or be stored without a response.
func (q *queue) write(stored, responded bool) {
	change, ok := q.d.TakeWrite()
	if !ok {
		return
	}
	if q.writes++; stored {
		q.request(shares.Write{Key: key, Change: change, LeaderEpoch: q.epoch})
	}
	q.d.Written(q.now, responded)
}

// work fetches and acknowledges until nothing is available, and returns the number of records.
func (q *queue) work(typeOf func(kafkaproto.Offset) delivery.AckType) (records int) {
	for {
		taken := q.fetch("m", 500, false)
		if len(taken) == 0 {
			return records
		}
		q.write(true, true)
		if err := q.acknowledge("m", taken, typeOf); err != nil {
			q.t.Fatal(err)
		}
		q.write(true, true)
		q.now = q.now.Add(time.Microsecond)
		for _, r := range taken {
			records += int(r.Last-r.First) + 1
		}
	}
}

var minuteBackoff = delivery.Options{MaxDeliveries: 5, MaxInFlight: 2000, LockFor: 30 * time.Second, Backoff: time.Minute, MaxBackoff: 15 * time.Minute, MaxWaiting: 250_000}

func accept(kafkaproto.Offset) delivery.AckType { return delivery.Accept }

func releaseEvery(n kafkaproto.Offset) func(kafkaproto.Offset) delivery.AckType {
	return func(o kafkaproto.Offset) delivery.AckType {
		if o%n == 0 {
			return delivery.Release
		}
		return delivery.Accept
	}
}

func liveHeap() int {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

// The bounds in this test are those of docs/delays.md.
func TestManyWaitingRecordsStayWithinBoundsAndSurviveAFailover(t *testing.T) {
	const waiting, every = 100_000, 10
	q := newQueue(t, minuteBackoff, 100, waiting*every)
	if got := q.work(releaseEvery(every)); got != waiting*every {
		t.Fatalf("%d records were delivered behind the waiting ones", got)
	}
	if got, _ := q.d.Waiting(q.now); got != waiting {
		t.Fatalf("%d records wait", got)
	}
	if got := len(q.stored().Batches); got > 2*waiting {
		t.Errorf("%d entries are stored", got)
	}
	if got := q.request(shares.Summarize{Key: key}).(shares.Summary); got.Start != 0 || got.CompleteCount != waiting*(every-1) {
		t.Errorf("the lag is computed from %+v", got)
	}

	// Enough good records for a snapshot to be written.
	q.writes, q.storedBytes = 0, 0
	q.end += 500 * waiting / 16
	q.work(accept)
	if perWrite := q.storedBytes / q.writes; q.storedBytes < 40*waiting || perWrite > 500 {
		t.Errorf("%d writes stored %d bytes each", q.writes, perWrite)
	}

	q.now = q.now.Add(30 * time.Second)
	q.failOver()
	q.now = q.now.Add(time.Minute - 1)
	if got := q.work(accept); got != 0 {
		t.Fatalf("%d records were delivered early or again", got)
	}
	listed := 0
	for from := kafkaproto.Offset(0); ; {
		page := q.d.WaitingRanges(q.now, from, 999)
		for _, r := range page {
			if want := kafkaproto.Offset(listed * every); r.First != want || r.Last != want || r.Count != 1 || !r.Due.After(q.now) {
				t.Fatalf("range %d is %+v", listed, r)
			}
			listed++
			from = r.Last + 1
		}
		if len(page) < 999 {
			break
		}
	}
	if listed != waiting {
		t.Errorf("%d records are listed", listed)
	}

	// The first record keeps waiting, so the start offset cannot drop the entries of the others.
	q.now = q.now.Add(13 * time.Second)
	next := kafkaproto.Offset(0)
	q.work(func(o kafkaproto.Offset) delivery.AckType {
		if o != next {
			t.Fatalf("offset %d was redelivered instead of %d", o, next)
		}
		next += every
		return releaseEvery(q.end)(o)
	})
	if state := q.stored(); next != waiting*every || state.Start != 0 || len(state.Batches) != 2 {
		t.Errorf("redelivered up to %d; %d entries are stored from offset %d", next, len(state.Batches), state.Start)
	}
}

func TestMemoryOfWaitingRecords(t *testing.T) {
	if invariants.Instrumented {
		t.Skip("instrumentation changes allocations")
	}
	const waiting = 100_000
	q := newQueue(t, minuteBackoff, 100, waiting*2)
	q.work(releaseEvery(2))
	q.log = nil
	both := liveHeap()
	q.d = nil
	coordinator := liveHeap()
	q.m = nil
	neither := liveHeap()
	runtime.KeepAlive(q)
	t.Logf("bytes per waiting record: %d in the leader, %d in the coordinator", (both-coordinator)/waiting, (coordinator-neither)/waiting)
	if both-coordinator > 70*waiting || coordinator-neither > 100*waiting {
		t.Error("want at most 70 and 100")
	}
}

func TestFullBacklogPausesOnlyNewRecords(t *testing.T) {
	o := minuteBackoff
	o.MaxWaiting = 3000
	q := newQueue(t, o, 100, 10_000)
	if got := q.work(releaseEvery(1)); got != 3000 {
		t.Fatalf("%d records were delivered", got)
	}
	if records, full := q.d.Backlog(); records != 3000 || !full {
		t.Fatalf("the backlog has %d records, full: %t", records, full)
	}
	q.now = q.now.Add(72 * time.Second)
	locked := 0
	for _, r := range q.fetch("m", 10_000, true) {
		locked += int(r.Last-r.First) + 1
	}
	if locked != o.MaxInFlight {
		t.Errorf("%d due records were locked at once", locked)
	}
	q.d.HandBack("m")
	q.write(true, true)
	if got := q.work(accept); got != 10_000 || q.d.Start() != 10_000 {
		t.Errorf("%d records were delivered afterwards, up to %d", got, q.d.Start())
	}
}

func TestBacklogDrainsAfterTheBackoffIsRemoved(t *testing.T) {
	for _, reload := range []bool{false, true} {
		q := newQueue(t, minuteBackoff, 100, 30_000)
		q.work(releaseEvery(2))
		q.o.Backoff, q.o.MaxBackoff = 0, 0
		if q.d.SetOptions(q.o); reload {
			q.failOver()
		}
		if records, _ := q.d.Backlog(); records != 15_000 {
			t.Fatalf("%d records are outside the window", records)
		}
		if got := q.work(accept); got != 15_000 || q.d.Start() != q.end {
			t.Fatalf("%d records were delivered, up to %d", got, q.d.Start())
		}
		q.end += 10_000
		q.fetch("stuck", 1, true)
		if got := q.work(accept); got != q.o.MaxInFlight-1 {
			t.Errorf("%d records were delivered behind a locked one, which is not Kafka's window", got)
		}
	}
}

// recordModel is what the members know about a record.
type recordModel struct {
	notBefore time.Time // the end of its backoff
	accepted  bool      // with a successful response
	settled   bool      // it was accepted or rejected, or reached the delivery limit
}

// TestBackoffModel runs members against a leader and a coordinator while writes fail, leaders change, sessions end and
// retention deletes records.
func TestBackoffModel(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runBackoffModel(t, rand.New(rand.NewPCG(seed, 1))) })
	}
}

func runBackoffModel(t *testing.T, r *rand.Rand) {
	o := delivery.Options{
		MaxDeliveries: 3 + r.IntN(4), MaxInFlight: 20 + r.IntN(40), LockFor: 5 * time.Second, Letters: r.IntN(2) == 0,
		Backoff: time.Minute, MaxBackoff: 4 * time.Minute, MaxWaiting: 30 + r.IntN(600),
	}
	batch := kafkaproto.Offset(1 + r.IntN(12))
	q := newQueue(t, o, batch, 2000/batch*batch)
	records := make([]recordModel, q.end)
	each := func(taken []delivery.Taken, visit func(kafkaproto.Offset, *recordModel, int16)) {
		for _, got := range taken {
			for o := got.First; o <= got.Last; o++ {
				visit(o, &records[o], got.Count)
			}
		}
	}
	for step := 0; q.d.Start() < q.end; step++ {
		if step > 100_000 {
			t.Fatalf("stuck at offset %d", q.d.Start())
		}
		member := fmt.Sprint(step)
		taken := q.fetch(member, 1+r.IntN(30), r.IntN(2) == 0)
		each(taken, func(offset kafkaproto.Offset, m *recordModel, count int16) {
			if m.accepted || q.now.Before(m.notBefore) || int(count) > o.MaxDeliveries {
				t.Fatalf("step %d: delivery %d of offset %d at %v: %+v", step, count, offset, q.now, m)
			}
			m.notBefore = q.now.Add(min(o.Backoff<<(count-1), o.MaxBackoff))
			if int(count) == o.MaxDeliveries {
				m.settled, m.notBefore = true, q.now.Add(o.Backoff) // a failover does not count this delivery
			}
		})
		q.write(true, true)
		switch action := r.IntN(40); action {
		case 0: // the lock expires
		case 1:
			q.d.Release(member)
		case 2:
			q.d.HandBack(member)
			each(taken, func(_ kafkaproto.Offset, m *recordModel, _ int16) { m.notBefore = time.Time{} })
		case 3:
			q.failOver()
		case 4:
			to := min(q.d.Start()+kafkaproto.Offset(r.IntN(40)), q.end)
			q.d.StartMoved(to)
			q.write(true, true)
			each([]delivery.Taken{{Last: to - 1}}, func(_ kafkaproto.Offset, m *recordModel, _ int16) { m.settled, m.accepted = true, true })
		default:
			var accepted []*recordModel
			if err := q.acknowledge(member, taken, func(offset kafkaproto.Offset) delivery.AckType {
				kind := []delivery.AckType{delivery.Accept, delivery.Accept, delivery.Reject, delivery.Release, delivery.Release}[r.IntN(5)]
				if kind != delivery.Release {
					records[offset].settled = true
					accepted = append(accepted, &records[offset])
				}
				return kind
			}); err != nil {
				t.Fatal(err)
			}
			responded := action > 8
			q.write(responded || action > 6, responded)
			for _, m := range accepted {
				m.accepted = responded
			}
		}
		for _, l := range q.d.TakeLetters() {
			q.d.Sent(l)
		}
		q.write(true, true)
		if r.IntN(50) == 0 && q.d.Settled() {
			q.reload(q.d)
		}
		backlog, _ := q.d.Backlog()
		if limit := o.MaxWaiting + o.MaxInFlight + int(batch); backlog > int64(limit) || len(q.stored().Batches) > 2*limit+1 {
			t.Fatalf("step %d: %d records wait, and %d entries are stored", step, backlog, len(q.stored().Batches))
		}
		if q.now = q.now.Add(time.Duration(r.IntN(300)) * time.Millisecond); len(taken) == 0 {
			q.now = q.now.Add(10 * time.Second)
		}
	}
	for offset, m := range records {
		if !m.settled {
			t.Fatalf("offset %d was lost", offset)
		}
	}
}

// BenchmarkFetchAndAcknowledge measures the leader and the coordinator for 500 good records behind waiting ones.
func BenchmarkFetchAndAcknowledge(b *testing.B) {
	for _, waiting := range []kafkaproto.Offset{0, 100_000, 240_000} {
		b.Run(fmt.Sprint("waiting=", waiting), func(b *testing.B) {
			o := minuteBackoff
			o.Backoff, o.MaxBackoff = time.Hour, time.Hour
			q := newQueue(b, o, 100, 2*waiting)
			q.work(releaseEvery(2))
			for b.Loop() {
				q.end += 500
				q.work(accept)
				q.d.NextExpiry()
			}
		})
	}
}
