package log

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/stored"
)

var (
	flagSeeds = flag.Int("log.seeds", 12, "seeds of the metamorphic test")
	flagSeed  = flag.Uint64("log.seed", 0, "first seed of the metamorphic test")
	flagFlips = flag.Int("log.flips", 60, "bits that are flipped, over all files")
	flagOps   = flag.Int("log.ops", 120, "operations per seed")
)

// The model has the set of logs, and the start offset, end offset and batches of each.
type modelBatch struct {
	base, last offset
	crc        uint32
	time       int64
	bytes      int64
}

type modelLog struct {
	start, next offset
	batches     []modelBatch // those below the start, too, as long as Kafka would have their segment
	segments    []modelSegment
	tiered      *Tiered // nil: no. It never changes
	links       []modelLink
}

// modelSegment is a segment that Kafka would have, and where the next one begins.
type modelSegment struct {
	bytes int64
	end   offset
}

type model map[tp]modelLog

func (m model) clone() model {
	out := model{}
	for id, l := range m {
		l.batches = slices.Clone(l.batches)
		out[id] = l
	}
	return out
}

func (l *modelLog) visible() []modelBatch {
	i := 0
	for i < len(l.batches) && l.batches[i].last < l.start {
		i++
	}
	return l.batches[i:]
}

// append adds a batch that already has its offsets.
func (l *modelLog) append(b kafkaproto.Batch) {
	l.batches = append(l.batches, modelBatchOf(b))
	l.next = b.NextOffset()
}

func modelBatchOf(b kafkaproto.Batch) modelBatch {
	return modelBatch{b.BaseOffset(), b.LastOffset(), b.CRC(), int64(b.MaxTimestamp()), int64(len(b))}
}

// truncate removes whole batches.
func (l *modelLog) truncate(to offset) {
	if to >= l.next {
		return
	}
	n := len(l.batches)
	for n > 0 && l.batches[n-1].last >= to {
		n--
	}
	l.batches = l.batches[:n:n] // later appends must not overwrite the shared array
	l.next = l.start
	if n > 0 {
		l.next = max(l.next, l.batches[n-1].last+1)
	}
	l.truncateTiered()
	l.truncateLinks()
}

// advance moves the start up. The batches below stay: they are still part of a segment.
func (l *modelLog) advance(to offset) {
	l.start = max(l.start, to)
	if l.next < l.start {
		l.next, l.batches = l.start, nil
	}
	l.dropLinks()
}

// firstSegment is how many batches the first segment has.
func (l *modelLog) firstSegment(cfg *LogConfig) (n int, s modelSegment, newest int64) {
	if k, ok := l.linkOf(l.batches[0]); ok {
		return l.firstLinked(k)
	}
	for _, b := range l.batches {
		if n > 0 && (s.bytes+b.bytes > cfg.SegmentBytes || b.time-l.batches[0].time > cfg.SegmentTime.Milliseconds()) {
			return n, modelSegment{s.bytes, b.base}, newest
		}
		n, s.bytes, newest = n+1, s.bytes+b.bytes, max(newest, b.time)
	}
	return n, modelSegment{s.bytes, l.next}, newest
}

// retain deletes segments from the first on, as Kafka does.
func (l *modelLog) retain(cfg *LogConfig, now int64, high offset) {
	rest := int64(0)
	for _, b := range l.batches {
		rest += b.bytes
	}
	for first := true; len(l.batches) > 0; first = false {
		n, s, newest := l.firstSegment(cfg)
		rest -= s.bytes
		if dead := l.segmentLast(n) < l.start; !dead {
			if s.end > high || now-newest <= cfg.RetentionTime.Milliseconds() && rest < cfg.RetentionBytes {
				return
			}
			l.start = s.end
		} else if n == len(l.batches) && first {
			return // nothing of the last one is left, but what comes next is part of it
		}
		l.batches = l.batches[n:len(l.batches):len(l.batches)]
	}
}

// dropSegments drops the segments that end before the log starts.
func (l *modelLog) dropSegments(cfg *LogConfig) {
	for len(l.batches) > 0 {
		n, _, _ := l.firstSegment(cfg)
		if n == len(l.batches) || l.segmentLast(n) >= l.start {
			return
		}
		l.batches = l.batches[n:len(l.batches):len(l.batches)]
	}
}

// withSegments is the log with its segments, but for those of which nothing is left unless it is the last.
func (l modelLog) withSegments(cfg *LogConfig) modelLog {
	l.segments = nil
	for rest := l; len(rest.batches) > 0; {
		n, s, _ := rest.firstSegment(cfg)
		dead := rest.segmentLast(n) < l.start
		rest.batches = rest.batches[n:]
		if !dead || len(rest.batches) == 0 {
			l.segments = append(l.segments, s)
		}
	}
	return l
}

// segmentsOf are those of a log of the engine.
func segmentsOf(t testing.TB, l *Log) (all []modelSegment) {
	t.Helper()
	l.mu.Lock()
	w := newSegmentWalk(l)
	l.mu.Unlock()
	size, err := w.following()
	must(t, err)
	w.ended = func() bool {
		all = append(all, modelSegment{w.segment.Bytes, w.next})
		w.total = 0 // so that it is measured again
		if following, err := w.following(); err != nil || w.walked+following != size {
			t.Fatalf("log %s has %d bytes, but %d below offset %d and %d from there on: %v", l.id, size, w.walked, w.next, following, err)
		}
		return true
	}
	must(t, w.run())
	if w.walked != size {
		t.Fatalf("%d bytes are left of log %s", size-w.walked, l.id)
	}
	if w.below > 0 && w.segment.Bytes == w.below {
		all = append(all, modelSegment{w.below, w.next})
	}
	return all
}

// simulation runs one list of operations on one engine and the model.
type simulation struct {
	t       *testing.T
	w       *world
	rng     *rand.Rand
	options func(*Options)
	cfg     LogConfig // of all logs, but for the time of a retention
	limits  index.Limits
	e       *Engine
	now     model
	// maybe are the states that a crash may leave, oldest first: what was durable last, and after each operation since.
	maybe []model
	trace []string

	copies   []unfinishedCopy
	appended []kafkaproto.Batch
}

func TestRandomOperationsMatchModel(t *testing.T) {
	optionSets := map[string]func(*Options){
		"always": func(o *Options) { o.FlushPolicy = FlushAlways },
		"direct": directIO,
		"direct or buffered at each start": func(o *Options) {
			if o.Env.Rand.Uint64()%2 == 0 {
				directIO(o)
			}
		},
		"never, large files": func(o *Options) {
			o.FlushPolicy, o.FileBytes = FlushNever, 256<<10
		},
		"interval, tiny files": func(o *Options) { o.FlushPolicy, o.FileBytes = FlushInterval, 4<<10 },
		"parallel copies": func(o *Options) {
			o.FlushPolicy = FlushNever
			o.FileBytes = 4 << 10
			o.SortedFileBytes = 1 << 10
			o.CopyJobs = testCopyJobs
		},
	}
	optionSets["imported, always"], optionSets["imported, tiny files"] = optionSets["always"], optionSets["interval, tiny files"]
	optionSets["erasing, always"], optionSets["erasing, tiny files"] = optionSets["always"], optionSets["interval, tiny files"]
	optionSets["erasing, parallel copies"] = optionSets["parallel copies"]
	optionSets["erasing, unsorted"] = func(o *Options) { o.FileBytes, o.CompactRunBytes = 4<<10, 1 }
	for _, name := range slices.Sorted(maps.Keys(optionSets)) {
		for i := range uint64(scaled(*flagSeeds)) {
			seed := *flagSeed + i
			t.Run(fmt.Sprintf("%s/%d", name, seed), func(t *testing.T) {
				t.Parallel()
				testwait.Bubble(t, func(t *testing.T) {
					s := &simulation{
						t: t, w: newWorld(t), rng: rand.New(rand.NewPCG(seed, 1)), options: optionSets[name], now: model{},
					}
					if seed%4 != 3 { // with ChangeRuns 0, every deletion leaves a pending removal
						s.limits = index.Limits{SectionRuns: 1 + int(seed%3), ChangeRuns: int(seed % 4)}
					}
					if strings.HasPrefix(name, "imported") {
						s.importLogs()
					}
					if strings.HasPrefix(name, "erasing") {
						s.w.erasing([]int64{8, 16, 64}[seed%3])
					}
					s.run(*flagOps)
				})
			})
		}
	}
}

func (s *simulation) run(ops int) {
	defer func() {
		if s.t.Failed() {
			for _, line := range append(append(s.trace, describeWAL(s.w)...), describeControls(s.w)...) {
				s.t.Log(line)
			}
		}
		if s.e != nil {
			_ = s.e.Close()
			_ = s.e.opts.Directory.Close()
		}
	}()
	s.cfg.SegmentBytes, s.cfg.SegmentTime = int64(200+s.rng.IntN(3000)), time.Duration(1+s.rng.IntN(100))*time.Second
	s.reopen()
	s.durable()
	for range ops {
		if s.e.opts.CopyJobs > 1 {
			s.overlapCopies()
		}
		s.step()
		s.upkeep()
		s.checkLink()
		if s.t.Failed() {
			return
		}
	}
	s.compare(s.now)
	if s.w.erases {
		s.purge()
	}
	s.loseIndex()
	s.compare(s.now)
}

// upkeep lets the sealer complete removals and derive summaries at random times, and compares the summaries with the runs.
func (s *simulation) upkeep() {
	if len(s.trace)%5 == 0 {
		s.note("upkeep")
		finishUpkeep(s.t, s.e)
	}
	if len(s.trace)%7 == 0 {
		s.note("store the first segments")
		storeFirstSegments(s.t, s.e)
	}
	checkSummaries(s.t, s.e)
}

// purge lets all deletion deadlines pass, and then searches the files for the batches that the logs no longer have.
func (s *simulation) purge() {
	s.note("purge")
	for len(s.copies) > 0 {
		s.installCopy(0)
	}
	s.e.disk.low.Store(false)
	for range 3 { // a copy leaves its originals to the next deadline
		must(s.t, s.e.sealActive())
		finishUpkeep(s.t, s.e)
		s.w.advance(s.e.opts.ExpiryDelay + s.e.opts.DeletionDeadline)
		must(s.t, errors.Join(s.e.Compact(), s.e.unlink.run(), s.e.files.removeSpares(s.e.env.Clock.Now())))
	}
	live := map[uint32]bool{}
	for _, m := range s.now {
		for _, b := range m.visible() {
			live[b.crc] = true
		}
	}
	for _, b := range s.appended {
		if !live[b.CRC()] && onDisk(s.w, string(b[17:43])) { // from the CRC to the timestamps
			s.t.Errorf("the removed batch %d-%d of %d bytes is still on the disk", b.BaseOffset(), b.LastOffset(), len(b))
		}
	}
}

func (s *simulation) note(format string, args ...any) {
	s.trace = append(s.trace, fmt.Sprintf(format, args...))
}

func (s *simulation) reopen() {
	e, _, err := s.w.tryOpen(func(o *Options) {
		o.CompactRunBytes, o.CompactDeadBytes, o.SortedFileBytes = 3<<10, 1<<10, 8<<10
		o.CopyBufferBytes = 2 << 10
		o.indexLimits = s.limits
		if s.w.erases {
			o.CompactDeadBytes = 200
		}
		s.options(o)
	})
	if err != nil {
		s.t.Fatalf("open: %v", err)
	}
	s.e = e
	suspendUpkeep(e)
	for _, id := range e.Logs() {
		l, _ := e.Log(id)
		l.SetConfig(s.cfg)
	}
}

// durable records that everything so far survives a crash.
func (s *simulation) durable() { s.maybe = []model{s.now.clone()} }

// did notes an operation that is written.
func (s *simulation) did() {
	s.maybe = append(s.maybe, s.now.clone())
	if s.e.opts.FlushPolicy == FlushAlways {
		flush(s.t, s.e)
		s.durable()
	}
}

func (s *simulation) pick() (tp, *Log) {
	id := topic(1+s.rng.IntN(3), int32(s.rng.IntN(2)))
	if _, ok := s.now[id]; !ok {
		s.note("create %s", id)
		l := mustLog(s.t, s.e, id)
		l.SetConfig(s.cfg)
		s.now[id] = modelLog{}
		s.did()
		return id, l
	}
	l, ok := s.e.Log(id)
	if !ok {
		s.t.Fatalf("log %s is gone", id)
	}
	return id, l
}

func (s *simulation) step() {
	if s.w.erases && s.rng.IntN(8) == 0 {
		s.rewrite()
	}
	switch n := s.rng.IntN(100); {
	case n < 60:
		s.append()
	case n < 66:
		s.read()
	case n < 71:
		s.truncate()
	case n < 73:
		s.tier()
	case n < 77:
		s.advance()
	case n < 79:
		s.delete()
	case n < 82:
		s.note("flush")
		flush(s.t, s.e)
		s.durable()
	case n < 86:
		s.note("seal")
		if err := s.e.sealActive(); err != nil {
			s.t.Fatal(err)
		}
		s.durable()
	case n < 88:
		s.retain()
	case n < 90:
		s.rewrite()
	case n < 92:
		s.restart()
	case n < 95:
		s.compare(s.now)
	case n < 96:
		s.loseIndex()
	default:
		s.crash()
	}
}

func (s *simulation) append() {
	id, l := s.pick()
	m := s.now[id]
	sp := spec{n: 1 + s.rng.IntN(5), size: s.rng.IntN(400), time: testTime.UnixMilli() + int64(s.rng.IntN(100000)), text: "v"}
	sp.leader = kafkaproto.LeaderEpoch(s.rng.IntN(3))
	if last, _ := l.LatestEpoch(); sp.leader < last {
		sp.leader = last
	}
	if s.rng.IntN(4) == 0 {
		sp.follower, sp.base = true, m.next+offset(s.rng.IntN(3))
		sp.key = "k" // Verify accepts a gap only if compaction can have made it
	}
	if s.rng.IntN(2) == 0 {
		sp.pid = int64(1 + s.rng.IntN(3))
		sp.txn = s.rng.IntN(3) == 0
		if p, ok := l.Producer(kafkaproto.ProducerID(sp.pid)); ok {
			sp.epoch, sp.seq = int16(p.Epoch), p.LastSequence+1
			sp.txn = sp.txn || p.TxnStart >= 0 // otherwise the log rejects it
		}
	}
	var b kafkaproto.Batch
	if sp.pid > 0 && s.rng.IntN(4) == 0 {
		if p, ok := l.Producer(kafkaproto.ProducerID(sp.pid)); ok && p.TxnStart >= 0 {
			b = kafkaproto.ControlBatch(kafkaproto.ControlType(s.rng.IntN(2)), p.ID, p.Epoch, 1, kafkaproto.Timestamp(sp.time))
		}
	}
	if b == nil {
		b = sp.batch(s.t)
	}
	a := Append{Data: b, Epoch: sp.leader, Origin: OriginCoordinator}
	if sp.follower {
		b.SetBaseOffset(sp.base)
		b.SetPartitionLeaderEpoch(sp.leader)
		a.Follower, a.Origin = true, OriginReplication
	}
	done := make(chan error, 1)
	a.Done = func(err error) { done <- err }
	a.Inline = s.rng.IntN(2) == 0
	r, err := l.Append(a)
	if err == nil {
		if a.Inline {
			writeOrLeave(l, s.rng)
		}
		err = <-done
	}
	s.note("append %s %d-%d %d bytes: %v", id, r.First, r.Last, len(b), err)
	if err != nil {
		s.t.Fatalf("append: %v", err)
	}
	m.append(b)
	s.appended = append(s.appended, b)
	if r.First != b.BaseOffset() || !sp.follower && r.First != s.now[id].next {
		s.t.Fatalf("append answered %+v, model has %d", r, s.now[id].next)
	}
	s.now[id] = m
	s.did()
	if s.rng.IntN(3) == 0 {
		l.NoteHighWatermark(m.next)
	}
}

func (s *simulation) read() {
	id, l := s.pick()
	m := s.now[id]
	s.readTiered(id, l)
	want := m.visible()
	if len(want) == 0 {
		return
	}
	i := s.rng.IntN(len(want))
	from := max(want[i].base+offset(s.rng.IntN(int(want[i].last-want[i].base+1))), m.start)
	s.equal(id, readAll(s.t, l, from, 1+s.rng.IntN(3000)), want[i:])
	if _, err := l.Read(ReadRequest{From: m.next + 1, UpTo: 1 << 60, MaxBytes: 1}); kafkaproto.Code(err) != 1 {
		s.t.Fatalf("read after the end: %v", err)
	}
	best := int64(-1)
	for _, b := range want {
		best = max(best, b.time)
	}
	if f, ok, err := l.FindMaxTimestamp(1 << 60); err != nil || !ok || int64(f.Timestamp) != best {
		s.t.Fatalf("largest timestamp of %s: %+v %v %v, want %d", id, f, ok, err, best)
	}
	for _, b := range want {
		if b.time < best-1000 {
			continue
		}
		f, ok, err := l.FindTimestamp(kafkaproto.Timestamp(best-1000), 1<<60)
		if err != nil || !ok || f.Offset != max(b.base, m.start) {
			s.t.Fatalf("timestamp %d of %s: %+v %v %v, want %d", best-1000, id, f, ok, err, b.base)
		}
		break
	}
}

func (s *simulation) truncate() {
	id, l := s.pick()
	m := s.now[id]
	if m.next <= m.start {
		return
	}
	to := m.start + offset(s.rng.Int64N(int64(m.next-m.start)+1))
	if err := l.Truncate(to); err != nil {
		s.t.Fatalf("truncate %s to %d: %v", id, to, err)
	}
	m.truncate(to)
	s.note("truncate %s to %d", id, to)
	if ends := l.Ends(); ends.Next != m.next || ends.Written != m.next {
		s.t.Fatalf("truncated to %d: ends %+v", m.next, ends)
	}
	s.now[id] = m
	s.did()
}

func (s *simulation) advance() {
	id, l := s.pick()
	m := s.now[id]
	to := m.logStart() + offset(s.rng.Int64N(int64(m.next-m.logStart())+2))
	s.note("advance %s to %d", id, to)
	if err := l.AdvanceStart(to); err != nil {
		s.t.Fatal(err)
	}
	if to <= m.logStart() {
		return
	}
	if m.tiered != nil {
		m.tiered = &Tiered{to, m.tiered.End}
	}
	if to > m.start {
		m.advance(to)
		m.dropSegments(&s.cfg)
	}
	s.now[id] = m
	s.did()
}

func (s *simulation) delete() {
	id, _ := s.pick()
	s.note("delete %s", id)
	if err := s.e.DeleteLogs(id); err != nil {
		s.t.Fatal(err)
	}
	delete(s.now, id)
	s.did()
}

func (s *simulation) retain() {
	id, l := s.pick()
	m := s.now[id]
	high := m.next
	if s.rng.IntN(4) == 0 {
		high = m.start + offset(s.rng.Int64N(int64(m.next-m.start)+1))
	}
	cfg := s.cfg
	cfg.Delete, cfg.RetentionBytes = true, int64(s.rng.IntN(5000))
	now := s.w.clock.Now().UnixMilli()
	cfg.RetentionTime = time.Duration(now-testTime.UnixMilli()-int64(s.rng.IntN(200000))) * time.Millisecond // timestamps are up to 100000 ms behind testTime
	cfg.RetentionTime = max(cfg.RetentionTime, 0)
	l.NoteHighWatermark(high)
	if cfg.Tiered = m.tiered != nil; cfg.Tiered {
		high = min(high, m.tiered.End)
	}
	l.SetConfig(cfg)
	if err := s.e.Retain(); err != nil {
		s.t.Fatal(err)
	}
	l.SetConfig(s.cfg)
	start, before := l.Ends().Local, m.start
	m.retain(&cfg, now, high)
	s.note("retain %s, %d bytes, %s, high watermark %d: start %d", id, cfg.RetentionBytes, cfg.RetentionTime, high, start)
	if start != m.start {
		s.t.Fatalf("retention moved the start of %s from %d to %d, want %d; end %d, %+v", id, before, start, m.start, m.next, cfg)
	}
	if start != before {
		s.now[id] = m
		s.maybe = append(s.maybe, s.now.clone())
	}
	flush(s.t, s.e)
	s.durable()
}

func (s *simulation) rewrite() {
	for len(s.copies) > 0 {
		s.installCopy(0)
	}
	before := s.e.Stats().Compacted
	// Vary the picker's inputs, so that every job runs: with low space, and with all deletions due.
	s.e.disk.low.Store(len(s.trace)%3 == 1)
	if len(s.trace)%3 == 2 {
		expireDeletions(s.e)
	}
	if err := s.e.Compact(); err != nil {
		s.t.Fatal(err)
	}
	copied := s.e.Stats().Compacted - before
	s.note("rewrite: %d bytes", copied)
	if copied > 0 {
		s.durable()
	}
	if s.rng.IntN(2) == 0 {
		if err := s.e.unlink.run(); err != nil {
			s.t.Fatal(err)
		}
	}
	s.compare(s.now)
}

func expireDeletions(e *Engine) {
	e.seal.mu.Lock()
	defer e.seal.mu.Unlock()
	c := &e.seal.catalog
	for _, f := range slices.Collect(c.FilesWithDeletions()) {
		old := *f
		old.DeletedAt = 1
		c.Put(&old)
	}
}

func (s *simulation) restart() {
	s.note("restart")
	s.stop()
	inOrder(s.t, "stopped", s.w)
	s.reopen()
	if !s.e.Recovery().Clean {
		s.t.Fatalf("not clean: %+v", s.e.Recovery())
	}
	s.durable()
	s.compare(s.now)
}

func (s *simulation) stop() {
	if err := s.e.Close(); err != nil {
		s.t.Fatal(err)
	}
	if err := s.e.opts.Directory.Close(); err != nil {
		s.t.Fatal(err)
	}
}

func (s *simulation) crash() {
	percent := s.rng.IntN(101)
	s.note("crash, %d%% of what was not synced stays", percent)
	clone := s.w.mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: s.rng})
	s.stop()
	s.w = s.w.on(clone)
	left := append(describeWAL(s.w), describeControls(s.w)...)
	inOrder(s.t, "crashed", s.w)
	s.reopen()
	got := s.state()
	for i := len(s.maybe) - 1; i >= 0; i-- {
		if s.same(got, s.maybe[i]) {
			s.now = s.maybe[i]
			s.durable()
			return
		}
	}
	for _, line := range left {
		s.t.Log("left: " + line)
	}
	s.t.Fatalf("after a crash: none of the %d states that may be:\n got %v\nlast %v", len(s.maybe), got, s.maybe[len(s.maybe)-1])
}

// loseIndex removes the index of a stopped engine, and compares it with the rebuilt one.
func (s *simulation) loseIndex() {
	s.note("lose the index")
	s.stop()
	s.reopen()
	before := s.dump()
	s.stop()
	if err := s.w.mem.RemoveAll(filepath.Join(testDir, index.DirName)); err != nil {
		s.t.Fatal(err)
	}
	// The second shutdown has sealed one more file, which holds only its first frame.
	s.reopen()
	// The deletions of a recovery (deleteUncreated) reach the index with the next file.
	if err := s.e.waitWritten(item{noSync: true}); err != nil {
		s.t.Fatal(err)
	}
	if err := s.e.sealActive(); err != nil {
		s.t.Fatal(err)
	}
	after := s.dump()
	whole := s.wholeWAL()
	for k, v := range before {
		if !bytes.Equal(after[k], v) && (whole || exactAlways(k)) {
			s.t.Errorf("key %q: lost %x, rebuilt %x", k, v, after[k])
		}
	}
	for k, v := range after {
		if before[k] == nil && (whole || exactAlways(k)) {
			s.t.Errorf("key %q: lost nothing, rebuilt %x", k, v)
		}
	}
	s.durable()
	s.compare(s.now)
}

// wholeWAL reports whether every file since the first still exists. If not, the remaining files determine the locations
// of records and the state of logs exactly, but not their history, such as how much of a run was dead before it was truncated.
func (s *simulation) wholeWAL() bool {
	dir := filepath.Join(testDir, walDir)
	ids, err := listFiles(s.w.mem, dir, format.FileWAL)
	sorted, err2 := listFiles(s.w.mem, dir, format.FileSorted)
	linked := len(s.e.linked.files)
	return err == nil && err2 == nil && len(erasureLists(s.w)) == 0 && len(ids) > 0 && int(ids[0]) == linked+1 && int(ids[len(ids)-1]) == linked+len(ids)+len(sorted)
}

func exactAlways(key string) bool { return strings.ContainsRune("aemht", rune(key[0])) }

func (s *simulation) dump() map[string][]byte {
	finishUpkeep(s.t, s.e)
	out := map[string][]byte{}
	live := map[uint32]int64{}
	err := scanRaw(s.e.index, []byte{0}, []byte{0xff}, func(k, v []byte) (bool, error) {
		if k[0] == indexkey.Run {
			var r stored.Run
			_, last, _ := indexkey.DecodeOffset(k)
			if err := r.Decode(last, v); err != nil {
				return false, err
			}
			live[r.File] += r.Bytes
		}
		if !slices.Contains([]byte{indexkey.Engine, indexkey.File, indexkey.Stats, indexkey.Retention, indexkey.Contents, indexkey.Frames,
			indexkey.Garbage, indexkey.Section, indexkey.Checksum, indexkey.FirstSegment}, k[0]) {
			out[string(k)] = bytes.Clone(v)
		}
		return true, nil
	})
	if err != nil {
		s.t.Fatal(err)
	}
	s.e.seal.mu.Lock()
	defer s.e.seal.mu.Unlock()
	for id, info := range s.e.seal.catalog.Infos {
		if info.Live != live[id] {
			s.t.Errorf("file %d: %d live bytes, its runs have %d", id, info.Live, live[id])
		}
		if info.Live > 0 {
			out[fmt.Sprintf("live bytes of %d", id)] = []byte(fmt.Sprint(info.Live))
		}
	}
	return out
}

// state returns the engine's contents as a model.
func (s *simulation) state() model {
	out := model{}
	for _, id := range s.e.Logs() {
		l, _ := s.e.Log(id)
		ends := l.Ends()
		m := modelLog{start: ends.Local, next: ends.Next}
		if t, ok := Carry(l).Tiered(); ok {
			m.tiered = &t
		}
		if ends.Start != m.logStart() {
			s.t.Fatalf("log %s starts at %d, want %d", id, ends.Start, m.logStart())
		}
		if ends.Written != ends.Next || ends.Flushed > ends.Written {
			s.t.Fatalf("log %s at rest: %+v", id, ends)
		}
		for _, b := range readAll(s.t, l, ends.Local, 1<<20) {
			m.batches = append(m.batches, modelBatchOf(b))
		}
		m.segments = segmentsOf(s.t, l)
		checkSize(s.t, l)
		checkFirstSegment(s.t, l)
		out[id] = m
	}
	return out
}

func (s *simulation) same(got, want model) bool {
	return maps.EqualFunc(got, want, func(a, b modelLog) bool {
		return a.start == b.start && a.next == b.next && sameTiered(a.tiered, b.tiered) && slices.Equal(a.visible(), b.visible()) &&
			slices.Equal(a.segments, b.withSegments(&s.cfg).segments)
	})
}

func (s *simulation) compare(want model) {
	s.t.Helper()
	if got := s.state(); !s.same(got, want) {
		for id, m := range want {
			want[id] = m.withSegments(&s.cfg)
		}
		s.t.Fatalf("the engine differs from the model:\n got %v\nwant %v", got, want)
	}
}

func (s *simulation) equal(id tp, got []kafkaproto.Batch, want []modelBatch) {
	s.t.Helper()
	if len(got) != len(want) {
		s.t.Fatalf("log %s: read %d batches, want %d", id, len(got), len(want))
	}
	for i, b := range got {
		if b.BaseOffset() != want[i].base || b.CRC() != want[i].crc {
			s.t.Fatalf("log %s: batch %d is %d, want %d", id, i, b.BaseOffset(), want[i].base)
		}
	}
}
