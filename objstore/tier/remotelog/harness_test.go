package remotelog

import (
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/steppedclock"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
)

// world is a node with one log, and an in-memory store with a cloud's latency. It must be used in a bubble. Its disk is real, because
// the one in memory grows its files a byte at a time, which takes minutes under the race detector.
type world struct {
	t       testing.TB
	clock   *skippingClock
	fs      env.FS
	dir     string
	engine  *log.Engine
	log     *log.Log
	bucket  *objstore.Mem
	traffic Traffic
	c       *Carrier
	lead    *Lead
	epoch   kafkaproto.LeaderEpoch
	all     []byte // all batches, as stored in the log
	events  chan struct{}
	change  func(*Options) // of the next Carrier; may be nil

	mu     sync.Mutex
	errors []string
}

// skippingClock can skip days without running their timers.
type skippingClock struct {
	env.Clock
	skipped atomic.Int64
}

func (c *skippingClock) Now() time.Time       { return c.Clock.Now().Add(time.Duration(c.skipped.Load())) }
func (c *skippingClock) skip(d time.Duration) { c.skipped.Add(int64(d)) }

// step moves only the wall clock.
func (c *skippingClock) step(d time.Duration) { c.Clock.(*steppedclock.Clock).Step(d) }

var logID = kafkaproto.TopicPartition{Topic: kafkaproto.TopicID{1, 2, 3}, Partition: 4}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// segmentBytes is the size of the segments, and so of the objects.
const segmentBytes = 3 << 20

// waitTimeout is in virtual time.
const waitTimeout = 10 * time.Minute

// emptyDisk keeps the cache independent of the free space on the machine that runs the tests.
type emptyDisk struct{ env.FS }

func (emptyDisk) Usage(string) (free, total uint64, err error) { return 1 << 40, 1 << 40, nil }

func newWorld(t testing.TB, changes ...func(*log.Options)) *world {
	w := &world{t: t, clock: &skippingClock{Clock: new(steppedclock.Clock)}, fs: emptyDisk{env.NewOSFS()}, dir: t.TempDir(), events: make(chan struct{}, 1), epoch: 1}
	w.bucket = objstore.NewMem(w.clock)
	dir, err := log.OpenDirectory(w.env(), w.dir, 1)
	must(t, err)
	o := log.Options{Directory: dir, Env: w.env(), ReserveBytes: -1, FlushPolicy: log.FlushNever}
	for _, change := range changes {
		change(&o)
	}
	w.engine, err = log.Open(o)
	must(t, err)
	w.log, err = w.engine.CreateLog(logID, log.LogConfig{SegmentBytes: segmentBytes, Delete: true, RetentionTime: -1, RetentionBytes: 0, Tiered: true})
	must(t, err)
	t.Cleanup(func() {
		if w.c != nil {
			w.c.Close()
		}
		_ = w.engine.Close()
		_ = dir.Close()
	})
	w.begin()
	return w
}

func (w *world) env() env.Env {
	return env.Env{Clock: w.clock, Rand: env.System().Rand, FS: w.fs}
}

// begin starts the node's Carrier, replacing any previous one.
func (w *world) begin() {
	w.t.Helper()
	if w.c != nil {
		w.c.Close()
	}
	store := w.bucket.Store("", objstore.Options{Env: w.env(), Attempts: 1})
	o := Options{
		Env: w.env(), Store: store, ClusterID: "abcdefghijklmnopqrstuv", Dir: filepath.Join(w.dir, "cold"), CacheBytes: 8 << 20,
		Limits: Limits{Copiers: 2, Readers: 2, Clerks: 2}, RetryPause: time.Millisecond, LongestPause: time.Second, DeleteDelay: time.Minute, RetentionInterval: time.Minute,
		ReadBack: true,
		Events: Events{
			Failed:  func(_ kafkaproto.TopicPartition, what string, err error) { w.note(what + ": " + err.Error()) },
			Stopped: func(_ kafkaproto.TopicPartition, err error) { w.note("stopped: " + err.Error()) },
		},
	}
	if w.change != nil {
		w.change(&o)
	}
	c, err := New(o)
	must(w.t, err)
	w.c = c
	w.lead = c.Lead(source{w}, w.epoch, Settings{Copy: true, Retention: tier.Retention{Time: -1, Bytes: -1}, LocalRetention: -1})
}

func (w *world) note(text string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.errors = append(w.errors, text)
}

// source implements Source for the world's log.
type source struct{ w *world }

func (s source) Log() *log.Log                        { return s.w.log }
func (s source) Stable() kafkaproto.Offset            { return s.w.log.Ends().Written }
func (s source) MoveStart(to kafkaproto.Offset) error { return s.w.log.AdvanceStart(to) }
func (s source) Tiered(end kafkaproto.Offset) error   { return log.Carry(s.w.log).SetEnd(end) }
func (s source) Adopt(state State) error {
	return log.Carry(s.w.log).Adopt(state.Tiered, state.Epochs, state.Producers)
}

func (s source) Traffic() *Traffic { return &s.w.traffic }

func (s source) Arrived() {
	select {
	case s.w.events <- struct{}{}:
	default:
	}
}

// fill appends batches of about 50 KB until the log has that size.
func (w *world) fill(bytes int) {
	w.t.Helper()
	w.all = slices.Grow(w.all, max(bytes-len(w.all), 0)+100_000)
	for len(w.all) < bytes {
		b := kafkaproto.NewBuilder()
		for i := range 5 {
			value := make([]byte, 10_000)
			copy(value, fmt.Sprintf("%d of %d", i, len(w.all)))
			b.Append(kafkaproto.Record{Timestamp: kafkaproto.Timestamp(w.clock.Now().UnixMilli()), Value: value})
		}
		batch, err := b.Batch()
		must(w.t, err)
		done := make(chan error, 1)
		_, err = w.log.Append(log.Append{Data: batch, Epoch: w.epoch, Done: func(err error) { done <- err }})
		must(w.t, err)
		must(w.t, <-done)
		w.all = append(w.all, batch...)
		time.Sleep(time.Millisecond)
	}
	w.log.NoteHighWatermark(w.log.Ends().Next)
}

// eventually lets time pass until the condition holds.
func (w *world) eventually(what string, ok func() bool) {
	w.t.Helper()
	for deadline := time.Now().Add(waitTimeout); !ok(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.t.Fatalf("it never came about that %s: %v, %+v", what, w.errors, w.log.Ends())
		}
	}
}

// read reads from an offset to the tiered end offset.
func (w *world) read(from kafkaproto.Offset, maxSize int) (all []byte, next kafkaproto.Offset) {
	w.t.Helper()
	end := w.lead.view.Load().Next()
	all = make([]byte, 0, len(w.all))
	for from < end {
		r, _, err := w.lead.Read(ReadRequest{Offset: from, MaxBytes: maxSize, MinOneBatch: true})
		must(w.t, err)
		if r == nil {
			select {
			case <-w.events:
			case <-time.After(waitTimeout):
				w.t.Fatalf("nothing comes from offset %d on", from)
			}
			continue
		}
		if r.Next <= from {
			w.t.Fatalf("a read at %d goes on at %d", from, r.Next)
		}
		all, err = r.Append(all)
		must(w.t, err)
		from = r.Next
		r.Release()
	}
	return all, from
}
