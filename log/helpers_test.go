package log

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/invariants"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/index"
)

// testRand is a small deterministic generator that fits env.Rand.
type testRand struct {
	mu sync.Mutex
	s  uint64
}

func (r *testRand) Uint64() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.s += 0x9e3779b97f4a7c15
	z := r.s
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

func (r *testRand) Read(p []byte) {
	for i := range p {
		p[i] = byte(r.Uint64())
	}
}

// world is a simulated machine: a manual clock, and an in-memory disk with fault injection.
type world struct {
	t     testing.TB
	clock *env.FakeClock
	mem   *env.MemFS
	fault *env.FaultFS
	rand  *testRand
	// erases enables erasure in the engines that are opened.
	erases bool
}

var flagErase = flag.Int64("log.erase", 0, "enable erasure in all tests, with blocks of this size; tests that count copies then fail")

var testTime = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

func newWorld(t testing.TB) *world {
	mem := env.NewMem()
	w := &world{t: t, clock: env.NewFakeClock(testTime), mem: mem, fault: env.NewFaultFS(mem), rand: &testRand{s: 1}}
	return w.erasing(*flagErase)
}

// erasing enables erasure with blocks of the given size, unless that is 0. Small blocks let it work on small frames.
func (w *world) erasing(blockBytes int64) *world {
	if w.erases = blockBytes > 0; w.erases {
		w.mem.SetHoleAlignment(blockBytes)
	}
	return w
}

// on returns the same machine with another disk.
func (w *world) on(mem *env.MemFS) *world {
	return &world{t: w.t, clock: w.clock, mem: mem, fault: env.NewFaultFS(mem), rand: w.rand, erases: w.erases}
}

// crashed returns the machine after a power failure that lost all unsynced data and, with loseIndex, the index.
func (w *world) crashed(loseIndex bool) *world {
	w.t.Helper()
	clone := w.on(w.mem.CrashClone(vfs.CrashCloneCfg{}))
	if loseIndex {
		if err := clone.mem.RemoveAll(filepath.Join(testDir, index.DirName)); err != nil {
			w.t.Fatal(err)
		}
	}
	return clone
}

// advance lets the engine become idle, moves the clock by d, and waits until all work that became due is done. It needs a synctest bubble.
func (w *world) advance(d time.Duration) {
	synctest.Wait()
	w.clock.Advance(d)
	synctest.Wait()
}

func (w *world) env() env.Env { return env.Env{Clock: w.clock, Rand: w.rand, FS: w.fault} }

// The sizes of a step that the tests expect from the picker: at most, and while sorting is behind.
const (
	wantStepFiles    = 32
	wantBacklogFiles = 4
)

const testDir = "/data/one"

func (w *world) tryOpen(change func(*Options)) (*Engine, *Directory, error) {
	return w.tryOpenContext(context.Background(), change)
}

func (w *world) tryOpenContext(ctx context.Context, change func(*Options)) (*Engine, *Directory, error) {
	w.t.Helper()
	d, err := OpenDirectory(w.env(), testDir, 1)
	if err != nil {
		return nil, nil, err
	}
	o := Options{Directory: d, Env: w.env(), FileBytes: 16 << 10, ReserveBytes: -1}
	if change != nil {
		change(&o)
	}
	e, err := OpenContext(ctx, o)
	if err != nil {
		_ = d.Close()
		return nil, nil, err
	}
	if w.erases {
		e.EnableErasure()
	}
	return e, d, nil
}

func (w *world) open(change func(*Options)) *Engine {
	w.t.Helper()
	e, d, err := w.tryOpen(change)
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() {
		_ = e.Close()
		_ = d.Close()
	})
	return e
}

func closeEngine(t testing.TB, e *Engine) {
	t.Helper()
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	if err := e.opts.Directory.Close(); err != nil {
		t.Fatal(err)
	}
}

func topic(n int, partition int32) tp {
	id := tp{Partition: kafkaproto.PartitionID(partition)}
	id.Topic[0], id.Topic[15] = byte(n), 7
	return id
}

func mustLog(t testing.TB, e *Engine, id tp) *Log {
	t.Helper()
	l, err := e.CreateLog(id, LogConfig{})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// spec describes a batch to build.
type spec struct {
	n        int // records
	size     int // bytes of each value
	time     int64
	step     int64 // between records
	pid      int64 // 0: none
	epoch    int16
	seq      int32
	txn      bool
	codec    kafkaproto.Codec
	text     string
	key      string // empty: none
	base     offset // of a follower's batch
	leader   kafkaproto.LeaderEpoch
	follower bool
}

func (s spec) batch(t testing.TB) kafkaproto.Batch {
	t.Helper()
	b := kafkaproto.NewBuilder()
	b.Codec = s.codec
	if s.pid > 0 {
		b.ProducerID, b.ProducerEpoch, b.BaseSequence = kafkaproto.ProducerID(s.pid), kafkaproto.ProducerEpoch(s.epoch), s.seq
	}
	b.Transactional = s.txn
	for i := range max(s.n, 1) {
		value := make([]byte, s.size)
		copy(value, fmt.Sprintf("%s-%d", s.text, i))
		r := kafkaproto.Record{Timestamp: kafkaproto.Timestamp(s.time + int64(i)*s.step), Value: value}
		if s.key != "" {
			r.Key = []byte(s.key)
		}
		b.Append(r)
	}
	batch, err := b.Batch()
	if err != nil {
		t.Fatal(err)
	}
	return batch
}

// append1 appends a batch and waits until it is written.
func append1(t testing.TB, l *Log, s spec) (Appended, error) {
	t.Helper()
	done := make(chan error, 1)
	b := s.batch(t)
	if s.follower {
		b.SetBaseOffset(s.base)
		b.SetPartitionLeaderEpoch(s.leader)
	}
	a := Append{Data: b, Epoch: s.leader, Follower: s.follower, Done: func(err error) { done <- err }}
	if s.follower {
		a.Origin = OriginReplication
	}
	r, err := l.Append(a)
	if err != nil || r.Duplicate {
		return r, err
	}
	return r, <-done
}

func mustAppend(t testing.TB, l *Log, s spec) Appended {
	t.Helper()
	r, err := append1(t, l, s)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// flush waits until everything written so far is durable.
func flush(t testing.TB, e *Engine) {
	t.Helper()
	if err := e.sync.wait(position(e.write.publishedEnd.Load())); err != nil {
		t.Fatal(err)
	}
}

// readAll reads a log from an offset to its end, and checks every batch.
func readAll(t testing.TB, l *Log, from offset, maxBytes int) []kafkaproto.Batch {
	t.Helper()
	var out []kafkaproto.Batch
	var cursor Cursor
	for {
		r, err := l.Read(ReadRequest{From: from, UpTo: 1 << 60, MaxBytes: maxBytes, MinOneBatch: true, Cursor: &cursor})
		if err != nil {
			t.Fatalf("read %s at %d: %v", l.id, from, err)
		}
		if r.Bytes == 0 {
			r.Release()
			return out
		}
		out = append(out, batchesOf(t, r)...)
		if r.Next <= from {
			t.Fatalf("read at %d goes on at %d", from, r.Next)
		}
		from = r.Next
		r.Release()
	}
}

func batchesOf(t testing.TB, r *Read) []kafkaproto.Batch {
	t.Helper()
	var out []kafkaproto.Batch
	total := 0
	for _, s := range r.spans {
		buf := make([]byte, s.Len)
		if err := diskio.ReadFull(s.File, buf, s.Pos); err != nil {
			t.Fatal(err)
		}
		total += s.Len
		for len(buf) > 0 {
			b, rest, err := kafkaproto.NextBatch(buf)
			if err != nil {
				t.Fatal(err)
			}
			if err := b.CheckCRC(); err != nil {
				t.Fatal(err)
			}
			out = append(out, b)
			buf = rest
		}
	}
	if total != r.Bytes {
		t.Fatalf("spans hold %d bytes, Read says %d", total, r.Bytes)
	}
	return out
}

// needsPlainBuild skips a test that counts bytes over a large workload, which takes ten times as long under the race detector.
// Continuous integration runs it in `make test-slow` instead.
func needsPlainBuild(t *testing.T) {
	t.Helper()
	if invariants.Instrumented {
		t.Skip("measures costs: runs without the race detector")
	}
}

// skipsCrashPoint reports whether to leave out crash point i. Under -short a test tries every fourth.
func skipsCrashPoint(i int) bool { return testing.Short() && i%4 != 0 }

// scaled returns the number of seeds, iterations or crash points to try: a sixth under -short.
func scaled(n int) int {
	if testing.Short() {
		return max(n/6, 1)
	}
	return n
}
