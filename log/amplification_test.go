package log

import (
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// The cost of storage over several retention periods. Times and batch sizes are real; files are 1/128 of their default size, and the
// data rate is low enough to finish in seconds. The test runs the background jobs itself, so it does not depend on timing.
// The index is not counted, because its fixed cost per file does not scale. Neither are the writes of erasure lists.
// `make bench-ageing` includes both. Only the smallest batches are sorted here, so the others cost what they do on a saturated disk.

const (
	oneDay  = 24 * time.Hour
	oneWeek = 7 * oneDay
	// costTick is the interval of appends and background jobs.
	costTick      = 6 * time.Hour
	costFileBytes = DefaultFileBytes / 128
)

// deviceFS counts the traffic of a device, and its holes. A sync writes each block that has changed since the last one.
type deviceFS struct {
	env.FS
	written, read atomic.Int64
	holes         sync.Map // by file name, a map[int64]bool of block numbers; only erasure changes it
}

func (m *deviceFS) OpenDisk(name string) (env.File, error) { return m.Open(name) }
func (m *deviceFS) Create(name string) (env.File, error)   { return m.wrap(m.FS.Create(name)) }
func (m *deviceFS) Open(name string) (env.File, error)     { return m.wrap(m.FS.Open(name)) }
func (m *deviceFS) OpenReadWrite(name string) (env.File, error) {
	return m.wrap(m.FS.OpenReadWrite(name))
}

func (m *deviceFS) wrap(f env.File, err error) (env.File, error) {
	if err != nil {
		return nil, err
	}
	return &deviceFile{File: f, fs: m, dirty: map[int64]bool{}}, nil
}

type deviceFile struct {
	env.File
	fs    *deviceFS
	mu    sync.Mutex
	dirty map[int64]bool // by block number
}

func (f *deviceFile) WriteVAt(bufs [][]byte, off int64) (int, error) {
	n, err := f.File.WriteVAt(bufs, off)
	f.mu.Lock()
	defer f.mu.Unlock()
	for block := off / env.BlockSize; block*env.BlockSize < off+int64(n); block++ {
		f.dirty[block] = true
	}
	return n, err
}

func (f *deviceFile) HoleAlignment() (int64, error) { return env.SparseOf(f.File).HoleAlignment() }
func (f *deviceFile) Evict(off, length int64) error { return env.SparseOf(f.File).Evict(off, length) }

func (f *deviceFile) PunchHole(off, length int64) error {
	known, _ := f.fs.holes.LoadOrStore(f.Name(), map[int64]bool{})
	holes := known.(map[int64]bool)
	f.mu.Lock()
	defer f.mu.Unlock()
	for block := off / env.BlockSize; block*env.BlockSize < off+length; block++ {
		if block*env.BlockSize >= off && (block+1)*env.BlockSize <= off+length {
			holes[block] = true
		} else if !holes[block] {
			f.dirty[block] = true
			f.fs.read.Add(env.BlockSize)
		}
	}
	return env.SparseOf(f.File).PunchHole(off, length)
}

func (m *deviceFS) holeBytes(name string) int64 {
	known, _ := m.holes.Load(name)
	holes, _ := known.(map[int64]bool)
	return int64(len(holes)) * env.BlockSize
}

func (f *deviceFile) SyncData() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fs.written.Add(int64(len(f.dirty)) * env.BlockSize)
	clear(f.dirty)
	return nil // nothing crashes here, and MemFS would copy the whole file
}

func (f *deviceFile) ReadAt(p []byte, off int64) (int, error) {
	n, err := f.File.ReadAt(p, off)
	f.fs.read.Add(int64(n))
	return n, err
}

// costTopic is a topic and its producer. The partitions begin at different times in the first week, so they roll at different times.
type costTopic struct {
	cfg        LogConfig
	partitions int
	batchBytes int
	perTick    int // batches
	perSync    int // of the first topic; it applies to all
}

func timeLimit(retention time.Duration) LogConfig {
	return LogConfig{Delete: true, RetentionTime: retention, RetentionBytes: -1, SegmentTime: oneWeek}
}

func bulkTopic(cfg LogConfig, perTick int) costTopic {
	return costTopic{cfg: cfg, partitions: 12, batchBytes: 250_000, perTick: perTick, perSync: 1}
}

// cost has the bytes written and read per byte produced, and the peak of the disk space used per byte that Kafka would retain.
type cost struct{ written, read, disk float64 }

type costWorkload struct {
	name     string
	topics   []costTopic
	strict   bool // expired records get no more time than deleted ones
	copies   bool // the file system cannot punch holes
	follower bool // the leader's retention moves the log start offsets
	max      cost
}

func costWorkloads() []costWorkload {
	bulk := bulkTopic(timeLimit(oneWeek), 6)
	small := costTopic{cfg: timeLimit(oneWeek), partitions: 48, batchBytes: 1000, perTick: 384, perSync: 48}
	compacted := costTopic{cfg: LogConfig{Compact: true, MinDirtyRatio: 0.5, SegmentTime: oneDay}, partitions: 1, batchBytes: 200, perTick: 2}
	bySize := LogConfig{Delete: true, RetentionTime: -1, RetentionBytes: 1_400_000, SegmentBytes: 1_200_000, SegmentTime: oneWeek}
	// Short segments make the worst mix: half of each file dies at once, and the rest stays for a week.
	shortSegments := func(retention time.Duration) costTopic {
		cfg := timeLimit(retention)
		cfg.SegmentBytes = 1
		return bulkTopic(cfg, 6)
	}
	medium := func(retention time.Duration, perTick int) costTopic {
		return costTopic{cfg: timeLimit(retention), partitions: 12, batchBytes: 16 << 10, perTick: perTick, perSync: 6} // a sync has 100 KB
	}
	shortMedium := func(retention time.Duration) costTopic {
		c := medium(retention, 18)
		c.cfg.SegmentBytes = 1
		return c
	}
	target := cost{1.1, 0.05, 1.1}
	// Batches below the smallest hole are copied, which costs bytes and space to save disk operations (test/bench/ageing).
	copied, copiedOften := cost{1.5, 0.4, 1.22}, cost{1.8, 0.75, 1.22}
	belowHoles := bulk
	belowHoles.batchBytes = 100_000
	return []costWorkload{
		{name: "bulk", topics: []costTopic{bulk}, max: target},
		{name: "mixed retention", topics: []costTopic{bulkTopic(timeLimit(oneDay), 3), bulkTopic(timeLimit(oneWeek), 3)}, max: target},
		{name: "bulk beside a compacted topic", topics: []costTopic{bulk, compacted}, max: target},
		{name: "100 KB", topics: []costTopic{belowHoles}, max: copied},
		{name: "16 KB", topics: []costTopic{medium(oneWeek, 36)}, max: copied},
		{name: "16 KB with mixed retention", topics: []costTopic{medium(oneDay, 36), medium(oneWeek, 36)}, max: copiedOften},
		{name: "16 KB beside a compacted topic", topics: []costTopic{medium(oneWeek, 36), compacted}, max: copied},
		{name: "small batches", topics: []costTopic{small}, max: cost{2.5, 1.5, 1.22}},

		{name: "bulk on a follower", topics: []costTopic{bulk}, follower: true, max: target},
		{name: "bulk with retention.bytes", topics: []costTopic{bulkTopic(bySize, 6)}, max: target},
		{name: "bulk with retention below segment.ms", topics: []costTopic{bulkTopic(timeLimit(oneDay), 6)}, max: target},
		{name: "bulk without an expiry delay", topics: []costTopic{bulk}, strict: true, max: target},
		{name: "16 KB without an expiry delay", topics: []costTopic{medium(oneWeek, 36)}, strict: true, max: cost{1.95, 1.05, 1.22}},
		{name: "an hour beside a week", topics: []costTopic{shortSegments(time.Hour), shortSegments(oneWeek)}, max: target},
		{name: "16 KB, an hour beside a week", topics: []costTopic{shortMedium(time.Hour), shortMedium(oneWeek)}, max: copiedOften},

		{name: "copying bulk", topics: []costTopic{bulk}, copies: true, max: cost{1.1, 0.05, 1.4}},
		{name: "copying mixed retention", topics: []costTopic{bulkTopic(timeLimit(oneDay), 3), bulkTopic(timeLimit(oneWeek), 3)}, copies: true, max: cost{1.3, 0.3, 1.95}},
		// Compaction keeps its deadline, so the bulk data is copied once, out of the files that they share.
		{name: "copying bulk beside a compacted topic", topics: []costTopic{bulk, compacted}, copies: true, max: cost{2.2, 1.1, 1.5}},
	}
}

func TestAmplification(t *testing.T) {
	needsPlainBuild(t)
	t.Parallel()
	for _, c := range costWorkloads() {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			testwait.Bubble(t, c.check)
		})
	}
}

func (c costWorkload) check(t *testing.T) {
	got := newCostRun(t, c).measure()
	t.Logf("written %.2f, read %.2f, disk %.2f", got.written, got.read, got.disk)
	if got.written > c.max.written || got.read > c.max.read || got.disk > c.max.disk {
		t.Errorf("the limits are %+v", c.max)
	}
	if got.written < 1 || got.disk < 1 {
		t.Error("the meter has missed data")
	}
}

// costRun runs a workload.
type costRun struct {
	costWorkload
	t          *testing.T
	w          *world
	rng        *rand.Rand
	fs         *deviceFS
	e          *Engine
	logs       [][]*Log // by topic
	batches    []int    // appended so far, by topic
	produced   int64
	checks     int64 // of one log by retention
	checkReads int64 // bytes
}

func newCostRun(t *testing.T, c costWorkload) *costRun {
	r := &costRun{costWorkload: c, t: t, w: newWorld(t), rng: rand.New(rand.NewPCG(1, 1)), batches: make([]int, len(c.topics))}
	r.fs = &deviceFS{FS: r.w.mem}
	if r.w.erasing(env.BlockSize); c.copies {
		r.w.mem.SetHoleAlignment(0)
	}
	r.e = r.w.open(func(o *Options) {
		o.Env.FS = r.fs
		o.MaintenanceInterval = 1 << 60
		o.FileBytes = costFileBytes
		o.SortedFileBytes = DefaultSortedFile / 128
		o.RecycleBytes = DefaultRecycle / 128
		o.CompactDeadBytes = DefaultCompactDead / 128
		o.CopyBufferBytes = costFileBytes
		o.CompactRunBytes = DefaultCompactRun / 128
		if c.topics[0].batchBytes < 12<<10 {
			o.CompactRunBytes = 40 << 10 // as by default, batches of 1 KB are small
		}
		if c.strict {
			o.ExpiryDelay = -1
		}
	})
	for i, spec := range c.topics {
		ids := make([]tp, spec.partitions)
		for p := range ids {
			ids[p] = topic(i+1, int32(p))
		}
		logs, err := r.e.CreateLogs(ids, spec.cfg)
		must(t, err)
		r.logs = append(r.logs, logs)
	}
	return r
}

// measure returns the cost of three weeks, after two in which retention begins.
func (r *costRun) measure() (c cost) {
	for r.w.clock.Now().Sub(testTime) < 2*oneWeek {
		r.tick()
	}
	r.produced = 0
	r.checks = 0
	r.checkReads = 0
	r.fs.written.Store(0)
	r.fs.read.Store(0)
	for range 3 * oneWeek / costTick {
		r.tick()
		stats := r.e.Stats()
		if stats.Backlog.OverdueFiles > 0 {
			r.t.Fatalf("%d files are overdue", stats.Backlog.OverdueFiles)
		}
		c.disk = max(c.disk, float64(r.diskBytes())/float64(stats.Size))
	}
	c.written = float64(r.fs.written.Load()) / float64(r.produced)
	// Retention reads batch headers to find the end of a segment. That depends on the number of logs, not on the data rate.
	if perCheck := r.checkReads / r.checks; perCheck > 2*walkBuffer {
		r.t.Errorf("a retention check reads %d bytes per log", perCheck)
	}
	c.read = float64(r.fs.read.Load()-r.checkReads) / float64(r.produced)
	return c
}

// diskBytes leaves out the spare files, which have a fixed limit.
func (r *costRun) diskBytes() (total int64) {
	for _, path := range dataFiles(r.w.mem, testDir) {
		if filepath.Ext(path) != spareSuffix {
			n, err := r.w.mem.Size(path)
			must(r.t, err)
			total += n - r.fs.holeBytes(path)
		}
	}
	return total
}

func (r *costRun) tick() {
	r.produce()
	r.w.clock.Advance(costTick)
	r.checkReads -= r.fs.read.Load()
	for _, l := range slices.Concat(r.logs...) {
		r.checks++
		l.NoteHighWatermark(l.Ends().Next)
		if !r.follower {
			continue
		}
		if start := r.e.maintenance.newStart(l, r.w.clock.Now()); start >= 0 {
			must(r.t, l.FollowStart(start))
			synctest.Wait()
		}
	}
	r.e.maintenance.retain(r.w.clock.Now())
	synctest.Wait()
	r.checkReads += r.fs.read.Load()
	runJobsWith(r.t, r.e, r.e.rewrite.drain) // Compact would not wait for complete steps
}

// produce appends the batches of a tick, those of all topics in random order.
func (r *costRun) produce() {
	var order []int
	for i, c := range r.topics {
		order = append(order, slices.Repeat([]int{i}, c.perTick)...)
	}
	r.rng.Shuffle(len(order), func(a, b int) { order[a], order[b] = order[b], order[a] })
	for topics := range slices.Chunk(order, r.topics[0].perSync) {
		// The writer waits in this record until the batches are queued, so that they share a sync.
		queued := make(chan struct{})
		must(r.t, r.e.queue.push(item{noSync: true, build: func() []byte { <-queued; return nil }}))
		for _, i := range topics {
			r.append(i)
		}
		close(queued)
		synctest.Wait()
	}
}

func (r *costRun) append(i int) {
	c, now := &r.topics[i], r.w.clock.Now()
	begun := min(c.partitions, 1+int(now.Sub(testTime)*time.Duration(c.partitions)/oneWeek))
	batch := spec{size: c.batchBytes, time: now.UnixMilli(), key: "key"}.batch(r.t)
	r.batches[i]++
	r.produced += int64(len(batch))
	_, err := r.logs[i][r.batches[i]%begun].Append(Append{Data: batch})
	must(r.t, err)
}

// runJobs does the background work that is due, except for retention.
func runJobs(t *testing.T, e *Engine) {
	t.Helper()
	runJobsWith(t, e, e.Compact)
}

func runJobsWith(t *testing.T, e *Engine, rewrite func() error) {
	t.Helper()
	for _, job := range []func() error{e.unlink.runThrottled, e.Clean, rewrite, e.unlink.run} {
		e.disk.check()
		must(t, job())
		synctest.Wait()
	}
}
