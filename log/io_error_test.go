package log

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/invariants"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
)

var flagIOErrors = flag.String("log.io-errors", "", "K/N: divide the cases of the I/O error test into N parts, and run part K instead of a sample")

// TestIOErrorsLoseNothing runs one workload many times, and lets another file operation fail in each run: once, for a while or
// permanently, with each error that the operation can have. The workload continues after the error, and restarts the engine if that has
// failed. Any call may return an error, but:
//
//   - no read returns anything but what the model has,
//   - after each restart the logs equal the model, in which a call that failed may or may not have taken effect,
//   - once the disk works again, so do all background jobs, and they leave no file behind,
//   - Verify finds no problem, and a rebuilt index has the same records.
//
// By default it runs a sample of the cases. To run all, use -log.io-errors=1/16 up to 16/16.
// To repeat one case, use -log.io-errors=1/1 and its name with -run.
func TestIOErrorsLoseNothing(t *testing.T) {
	for _, mode := range []WALIO{WALBuffered, WALDirect} {
		t.Run(mode.String(), func(t *testing.T) { testIOErrors(t, mode) })
	}
}

func testIOErrors(t *testing.T, mode WALIO) {
	base := newIOBase(t)
	base.mode = mode
	counter := &ioInjector{}
	faultless := base.run(t, counter)
	for _, kind := range []catalog.JobKind{catalog.JobReclaim, catalog.JobPurge, catalog.JobSort, catalog.JobMerge, catalog.JobCombine, catalog.JobClean, catalog.JobErase} {
		if !faultless.ran[kind] {
			t.Fatalf("the workload does not run job %d, only %v", kind, faultless.ran)
		}
	}
	if !faultless.overlapped {
		t.Fatal("the workload does not run two steps at once")
	}
	selected := ioSelection(t)
	if mode == WALDirect { // which treats other files no differently
		maps.DeleteFunc(counter.counts, func(site ioSite, _ int) bool {
			return !strings.HasPrefix(site.file, "wal") && !strings.HasPrefix(site.file, "sorted")
		})
	}
	cases := ioCases(counter.counts)
	var ran, triggered atomic.Int64
	t.Cleanup(func() {
		t.Logf("%d of %d cases ran, %d reached their fault point", ran.Load(), len(cases), triggered.Load())
	})
	for _, in := range cases {
		if !selected(in) {
			continue
		}
		t.Run(in.name(), func(t *testing.T) {
			ran.Add(1)
			t.Parallel()
			base.run(t, in)
			if in.wasTriggered() {
				triggered.Add(1)
			}
		})
	}
}

// ioSelection selects the cases to run. The sample has one in 200 (800 under -short), and a momentary lack of space at
// each file that a rewrite creates, and a failure of the first hole. A short run leaves those two kinds to the build without
// the race detector, under which Pebble records a stack for every iterator.
func ioSelection(t *testing.T) func(*ioInjector) bool {
	sample := "1/200"
	if testing.Short() {
		sample = "1/800"
	}
	var part, parts uint32
	if _, err := fmt.Sscanf(cmp.Or(*flagIOErrors, sample), "%d/%d", &part, &parts); err != nil || part < 1 || part > parts {
		t.Fatalf("-log.io-errors=%s is not K/N with K from 1 to N", *flagIOErrors)
	}
	withExtras := *flagIOErrors == "" && !(testing.Short() && invariants.Instrumented)
	return func(in *ioInjector) bool {
		rewrite := in.point.activity == "rewrite" || in.point.activity == "clean" || in.point.activity == "overlap"
		if withExtras && rewrite && in.point.op == "create" && in.point.file != "sst" && in.fault.name == "ENOSPC" && in.duration == ioOnce {
			return true
		}
		if withExtras && in.point.op == "punch" && in.point.nth == 1 && in.duration == ioOnce {
			return true
		}
		return crc32.ChecksumIEEE([]byte(in.name()))%parts == part-1
	}
}

// ioCases returns an injector for each operation, fault and duration.
func ioCases(counts map[ioSite]int) (cases []*ioInjector) {
	sites := slices.SortedFunc(maps.Keys(counts), func(a, b ioSite) int { return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	for _, duration := range []ioDuration{ioOnce, ioAWhile, ioPermanent} {
		for i := range ioFaults {
			for _, site := range sites {
				for nth := 1; nth <= counts[site] && ioFaults[i].affects(site.op); nth++ {
					cases = append(cases, &ioInjector{point: ioPoint{site, nth}, fault: &ioFaults[i], duration: duration})
				}
			}
		}
	}
	return cases
}

// The logs of the workload.
const (
	ioKept      = iota // only appended to
	ioTruncated        // truncated at both ends
	ioDeleted          // deleted and created again
	ioRetained
	ioCompacted
	ioLogs
)

// ioLog is a log and its model.
type ioLog struct {
	*crashLog
	state crashState
	// maybe are the states after the calls that failed since the last successful one. A restart may find one of them.
	maybe []crashState
}

// ioRun is one run of the workload. The test's goroutine does all work, including the steps of the background jobs.
type ioRun struct {
	t          *testing.T
	w          *world
	in         *ioInjector
	rng        *rand.Rand
	e          *Engine
	stopped    *atomic.Bool // the engine's process has ended, so its file system injects nothing
	logs       [ioLogs]ioLog
	ran        map[catalog.JobKind]bool
	restarts   int
	overlapped bool // two steps have run at once
	mode       WALIO
	midJob     func() // runs when a job creates its next sorted file, between planning and reading
	trace      []string
}

// ioBase is the directory that each run starts with. It has enough small files to combine the settled ones, and to merge the others.
type ioBase struct {
	disk *env.MemFS
	kept crashState
	mode WALIO
}

func newIOBase(t *testing.T) ioBase {
	r := newIORun(t, env.NewMem(), &ioInjector{})
	r.open()
	r.create(ioKept)
	for i := range 2 * wantStepFiles {
		r.appendBatch(&r.logs[ioKept], spec{size: []int{1300, 10}[i/wantStepFiles], leader: 1}.batch(t), nil)
		must(t, r.e.sealActive())
	}
	closeEngine(t, r.e)
	return ioBase{disk: r.w.mem, kept: r.logs[ioKept].state}
}

func newIORun(t *testing.T, disk *env.MemFS, in *ioInjector) *ioRun {
	in.counts = map[ioSite]int{}
	r := &ioRun{t: t, w: newWorld(t).on(disk), in: in, rng: rand.New(rand.NewPCG(1, 1)), ran: map[catalog.JobKind]bool{}}
	for i := range r.logs {
		r.logs[i].crashLog = &crashLog{id: topic(i+1, 0)}
	}
	r.logs[ioRetained].kind = crashRetained
	r.logs[ioRetained].cfg = LogConfig{Delete: true, RetentionTime: -1, RetentionBytes: 1000, SegmentBytes: 500}
	r.logs[ioCompacted].kind = crashByKey
	r.logs[ioCompacted].cfg = byKey
	return r
}

func (b ioBase) run(t *testing.T, in *ioInjector) *ioRun {
	r := newIORun(t, b.disk.Crash(0, nil), in)
	r.mode = b.mode
	r.logs[ioKept].state = b.kept
	r.logs[ioKept].state.model.batches = slices.Clone(b.kept.model.batches)
	defer func() {
		if t.Failed() {
			t.Log(strings.Join(r.trace, "\n"))
			r.abandon()
		}
	}()
	r.open()
	r.workload()
	r.finish()
	return r
}

func (r *ioRun) workload() {
	r.e.rewrite.stepCount = slices.Index(catalog.Schedule[:], catalog.JobMerge)
	r.rewrite(func() { r.append(ioKept) }) // merges and combines
	r.appendToAll(5)
	r.seal()
	r.rewrite(r.seal) // sorts
	r.appendToAll(2)
	r.clean(r.seal)
	r.readAll()
	r.append(ioKept) // so that recovery has records to lose
	r.append(ioTruncated)
	r.restart(func() { r.crash(100) })

	r.readAll()
	r.appendToAll(3)
	r.seal()
	r.delete(ioDeleted)
	r.step("retain", func() error { return r.e.Retain() })
	r.rewrite(func() { // reclaims
		r.truncate(ioTruncated)
		r.append(ioTruncated)
		r.seal()
	})
	r.appendToAll(1)
	r.advanceStart(ioTruncated)
	r.clean(func() { r.append(ioCompacted) })
	r.w.clock.Advance(r.e.opts.DeletionDeadline)
	r.e.rewrite.stepCount = slices.Index(catalog.Schedule[:], catalog.JobPurge)
	r.rewrite(func() { r.advanceStart(ioTruncated) }) // purges
	r.overlapSteps()
	r.erase()
	r.restart(r.closeAndLoseIndex)

	r.appendToAll(1)
	r.readAll()
}

// step is one call of the engine. It returns whether the call succeeded.
func (r *ioRun) step(activity string, call func() error) bool {
	outer := r.in.setActivity(activity)
	if outer == "" && r.e.Failed() != nil {
		r.restart(func() { r.crash(r.restarts % 2 * 100) })
		r.in.setActivity(activity)
	}
	err := call()
	r.in.setActivity(outer)
	r.in.pass(1)
	r.note(activity, err)
	if err != nil && outer == "" && r.e.Failed() == nil {
		r.tick() // as time would
	}
	return err == nil
}

func (r *ioRun) note(activity string, err error) {
	r.t.Helper()
	r.trace = append(r.trace, fmt.Sprintf("%s: %v", activity, err))
	if err != nil && !r.in.wasTriggered() {
		r.t.Fatalf("%s failed without a fault: %v", activity, err)
	}
}

// tick does the periodic maintenance, which unlinks files and retries what has failed.
func (r *ioRun) tick() {
	defer r.in.setActivity(r.in.setActivity("maintain"))
	r.w.clock.Advance(time.Second)
	r.e.maintenance.tick()
	r.e.maintenance.retainIfDue()
	r.e.maintenance.unlinkFiles()
	r.e.maintenance.reads.step()
}

// change is a step that changes a log. prepare returns the call, and applies its effect to a copy of the model.
func (r *ioRun) change(activity string, g *ioLog, prepare func(l *Log, s *crashState) func() error) {
	r.step(activity, func() error {
		s := g.state
		s.last = maps.Clone(s.last)
		s.model.batches = slices.Clone(s.model.batches)
		s.pairs = slices.Clone(s.pairs)
		l, _ := r.e.Log(g.id)
		if l == nil && s.there && r.e.Failed() != nil {
			return r.e.Failed()
		}
		call := prepare(l, &s)
		if call == nil {
			return nil
		}
		if err := call(); err != nil {
			g.maybe = append(g.maybe, s)
			return err
		}
		g.state = s
		g.maybe = nil
		return nil
	})
}

func (r *ioRun) create(log int) {
	g := &r.logs[log]
	r.change("create", g, func(_ *Log, s *crashState) func() error {
		if s.there {
			return nil
		}
		*s = crashState{there: true, last: map[kafkaproto.ProducerID]crashBatch{}}
		return func() error {
			_, err := r.e.CreateLog(g.id, g.cfg)
			return err
		}
	})
}

func (r *ioRun) appendToAll(times int) {
	for range times {
		for log := range ioLogs {
			r.append(log)
		}
	}
}

func (r *ioRun) append(log int) {
	g := &r.logs[log]
	if !g.state.there {
		r.create(log)
	}
	if g.kind == crashByKey {
		b, records := g.batch(&crashTrial{t: r.t}, r.rng, nil)
		r.appendBatch(g, b, records)
		return
	}
	s := spec{n: 2, size: 100 + r.rng.IntN(200), time: testTime.UnixMilli(), text: fmt.Sprint(r.rng.Uint32())}
	if log == ioKept {
		s.pid = 1
		s.seq = int32(g.state.model.next)
	}
	r.appendBatch(g, s.batch(r.t), nil)
}

const ioEpoch = 1

func (r *ioRun) appendBatch(g *ioLog, b kafkaproto.Batch, records []crashRecord) {
	r.change("append", g, func(l *Log, s *crashState) func() error {
		if !s.there {
			return nil
		}
		b.SetBaseOffset(s.model.next)
		s.model.append(b)
		for _, c := range records {
			c.at += b.BaseOffset()
			s.pairs = append(s.pairs, c)
		}
		if b.ProducerID() >= 0 {
			s.last[b.ProducerID()] = crashBatch{b.BaseOffset(), b.LastSequence()}
		}
		return func() error {
			written := make(chan error, 1)
			_, err := l.Append(Append{Data: b, Epoch: ioEpoch, Origin: OriginCoordinator, Done: func(err error) { written <- err }})
			if err == nil {
				err = <-written
			}
			if err == nil {
				err = r.e.Flush()
			}
			if err == nil {
				l.NoteHighWatermark(b.NextOffset())
			}
			return err
		}
	})
}

func (r *ioRun) truncate(log int) {
	r.change("truncate", &r.logs[log], func(l *Log, s *crashState) func() error {
		if s.model.next == s.model.start {
			return nil
		}
		to := s.model.start + (s.model.next-s.model.start)/2
		s.model.truncate(to)
		return func() error { return l.Truncate(to) }
	})
}

func (r *ioRun) advanceStart(log int) {
	r.change("advance", &r.logs[log], func(l *Log, s *crashState) func() error {
		to := s.model.start + 3
		if to > s.model.next {
			return nil
		}
		s.model.advance(to)
		return func() error { return l.AdvanceStart(to) }
	})
}

func (r *ioRun) delete(log int) {
	g := &r.logs[log]
	r.change("delete", g, func(_ *Log, s *crashState) func() error {
		if !s.there {
			return nil
		}
		*s = crashState{}
		return func() error { return r.e.DeleteLogs(g.id) }
	})
}

func (r *ioRun) seal() { r.step("seal", func() error { return r.e.sealActive() }) }

// rewrite runs the steps of the rewriter that are due. meanwhile runs in the middle of the first one. A step that fails is repeated, with
// a seal in the middle, which is usual on a busy node.
func (r *ioRun) rewrite(meanwhile func()) {
	r.tick()
	for more, failures := true, 0; more && failures < 3; meanwhile = nil {
		if failures > 0 {
			meanwhile = r.seal
		}
		if !r.job("rewrite", meanwhile, func() (err error) {
			defer r.e.background.hurry()()
			next, _, _ := r.e.rewrite.pick(nil)
			r.ran[next.Kind] = true
			more, err = r.e.rewrite.round(false)
			return err
		}) {
			more = true
			failures++
		}
	}
	r.tick()
	r.compare()
}

// erase erases frames of WAL files and sorted files: whole blocks at first, and their remnants at the deadline.
func (r *ioRun) erase() {
	r.w.erasing(64)
	r.e.EnableErasure()
	for range 2 {
		r.appendBatch(&r.logs[ioKept], spec{size: 3000, time: testTime.UnixMilli(), pid: 1, seq: int32(r.logs[ioKept].state.model.next)}.batch(r.t), nil)
		r.appendBatch(&r.logs[ioDeleted], spec{size: 3000}.batch(r.t), nil)
	}
	r.delete(ioDeleted)
	r.advanceStart(ioTruncated)
	r.seal()
	r.rewrite(nil)
	r.w.clock.Advance(r.e.opts.DeletionDeadline)
	r.rewrite(nil)
}

// overlapSteps runs two steps at once, on adjacent runs of the same logs. The second is installed first.
func (r *ioRun) overlapSteps() {
	for range 2 {
		r.appendToAll(5)
		r.seal()
	}
	var first, second *catalog.Step
	r.step("overlap", func() (err error) {
		sortedFileBytes := r.e.opts.SortedFileBytes
		defer func() { r.e.opts.SortedFileBytes = sortedFileBytes }()
		r.e.opts.SortedFileBytes = 1 // one file in each step
		first, err = r.e.rewrite.next(nil, nil)
		if first != nil {
			second, err = r.e.rewrite.next([]*catalog.Step{first}, nil)
		}
		return err
	})
	if second == nil || r.e.Failed() != nil {
		return
	}
	c := &r.e.rewrite
	r.job("overlap", func() {
		r.overlapped = r.step("overlap", func() error { return c.perform(second, false) })
	}, func() error { return c.perform(first, false) })
	r.tick()
	r.compare()
}

func (r *ioRun) clean(meanwhile func()) {
	r.seal()
	clean := func() error { return r.e.Clean() }
	for failures := 0; failures < 3 && !r.job("clean", meanwhile, clean); failures++ {
		meanwhile = r.seal
	}
	r.ran[catalog.JobClean] = r.e.Stats().CleanedAway > 0
	r.tick()
	r.compare()
}

func (r *ioRun) job(activity string, meanwhile func(), run func() error) bool {
	r.midJob = meanwhile
	defer func() { r.midJob = nil }()
	return r.step(activity, run)
}

// readAll reads the logs while the fault may be active. Calls without an error result must be right unless the engine has failed.
func (r *ioRun) readAll() {
	for i := range r.logs {
		g := &r.logs[i]
		r.step("read", func() error {
			l, ok := r.e.Log(g.id)
			if !ok || len(g.state.model.visible()) == 0 {
				return nil
			}
			if epoch, _ := l.LatestEpoch(); epoch != ioEpoch && r.e.Failed() == nil {
				r.t.Fatalf("log %s has leader epoch %d", g.id, epoch)
			}
			got, err := readBatches(l)
			want := g.state.model
			want.start = l.Ends().Start
			if err == nil && g.kind != crashByKey && !slices.Equal(got, want.visible()) {
				r.t.Fatalf("log %s: read %v, want %v", g.id, got, want.visible())
			}
			return err
		})
	}
}

func readBatches(l *Log) (batches []modelBatch, err error) {
	for from, end := l.Ends().Start, l.Ends().Written; from < end; {
		read, err := l.Read(ReadRequest{From: from, UpTo: end, MaxBytes: 16 << 10, MinOneBatch: true})
		if err != nil {
			return nil, err
		}
		data, err := read.Append(nil)
		from = read.Next
		read.Release()
		if err != nil || len(data) == 0 {
			return batches, err
		}
		for len(data) > 0 {
			var b kafkaproto.Batch
			if b, data, err = kafkaproto.NextBatch(data); err != nil {
				return nil, err
			}
			batches = append(batches, modelBatchOf(b))
		}
	}
	return batches, nil
}

// compare compares a running engine with the model, without faults.
func (r *ioRun) compare() {
	defer r.in.setActivity(r.in.setActivity(""))
	for i := range r.e.maintenance.reads.failing { // without faults, the next check must remove every hole
		r.e.maintenance.reads.failing[i].due = time.Time{}
	}
	r.e.maintenance.reads.step()
	for i := range r.logs {
		g := &r.logs[i]
		if r.e.Failed() != nil {
			return
		}
		if why := g.differs(r.t, r.e, &g.state); why != "" {
			r.t.Fatalf("log %s differs from the model: %s", g.id, why)
		}
	}
}

// open starts the engine, and repairs the disk if it does not start several times.
func (r *ioRun) open() {
	for attempt := 0; ; attempt++ {
		stopped := new(atomic.Bool)
		r.stopped = stopped
		r.w.fault = env.NewFaultFS(ioErrorFS{r.w.mem, func(op, path string) error {
			if stopped.Load() {
				return nil
			}
			if op == "create" && fileClass(path) == "sorted" && r.midJob != nil {
				run := r.midJob
				r.midJob = nil
				run()
			}
			return r.in.before(op, path)
		}})
		outer := r.in.setActivity("open")
		var err error
		r.e, _, err = r.w.tryOpen(func(o *Options) {
			manual(o)
			if r.mode == WALDirect {
				directIO(o)
			}
			o.CompactRunBytes = 2 << 10
			o.SortedFileBytes = 48 << 10
			o.RetentionInterval = 1 << 60
			o.DeletionDeadline = time.Hour
		})
		r.in.setActivity(outer)
		r.note("open", err)
		if err == nil {
			break
		}
		if attempt > int(ioAWhile) {
			r.t.Fatalf("the engine does not start on a repaired disk: %v", err)
		}
		r.in.pass(1)
		if attempt == int(ioAWhile) {
			r.in.pass(ioPermanent)
		}
		r.crash(100)
	}
	r.reconcile()
}

// reconcile finds out which of the failed calls have taken effect, and configures the logs.
func (r *ioRun) reconcile() {
	defer r.in.setActivity(r.in.setActivity(""))
	for i := range r.logs {
		g := &r.logs[i]
		if len(g.maybe) > 0 {
			states := append([]crashState{g.state}, g.maybe...)
			found := slices.IndexFunc(states, func(s crashState) bool { return g.differs(r.t, r.e, &s) == "" })
			g.state = states[max(found, 0)]
			g.maybe = nil
		}
		if l, ok := r.e.Log(g.id); ok {
			l.SetConfig(g.cfg)
			l.NoteHighWatermark(l.Ends().Written)
		}
	}
}

// restart stops the engine in some way and starts it again. After an unplanned restart the logs are compared at once. After a planned
// one the caches stay cold, so that the next steps read the index.
func (r *ioRun) restart(stop func()) {
	failed := r.e.Failed()
	r.trace = append(r.trace, fmt.Sprint("restart: ", failed))
	r.restarts++
	stop()
	r.open()
	if failed != nil {
		r.compare()
	}
}

// crash ends the process. Of the data that was not synced, the given percentage survives.
func (r *ioRun) crash(percent int) {
	disk := r.w.mem.Crash(percent, rand.New(rand.NewPCG(1, 2)))
	r.abandon()
	r.w = r.w.on(disk)
}

// abandon stops the goroutines of an engine whose disk is no longer needed.
func (r *ioRun) abandon() {
	r.stopped.Store(true)
	if r.e != nil {
		r.e.fail(errStop)
		_ = r.e.Close()
	}
}

func (r *ioRun) closeAndLoseIndex() {
	outer := r.in.setActivity("close")
	r.note("close", r.e.Close())
	r.in.setActivity(outer)
	r.crash(100)
	must(r.t, r.w.mem.RemoveAll(filepath.Join(testDir, index.DirName)))
}

// finish repairs the disk and checks that the engine has recovered completely.
func (r *ioRun) finish() {
	t := r.t
	r.in.pass(ioPermanent)
	r.stopped.Store(true)
	if r.e.Failed() != nil {
		r.restart(func() { r.crash(0) })
		r.stopped.Store(true)
	}
	r.w.clock.Advance(time.Hour)
	r.tick()
	must(t, errors.Join(r.e.sealActive(), r.e.Clean(), r.e.Compact(), r.e.Retain()))
	r.compare()
	r.checkNoStrayFiles()
	closeEngine(t, r.e)
	inOrder(t, "at the end", r.w)
	r.w = r.w.crashed(true)
	r.in = &ioInjector{counts: map[ioSite]int{}}
	r.open()
	r.compare()
	must(t, r.e.Failed())
	r.abandon()
}

// checkNoStrayFiles finds files that the engine has forgotten. They would keep their space, and deleted records, until a restart.
func (r *ioRun) checkNoStrayFiles() {
	_, err := r.e.files.allowSpares(false)
	must(r.t, err)
	names, err := r.w.mem.List(filepath.Join(testDir, walDir))
	must(r.t, err)
	known := r.e.files.ids()
	for _, name := range names {
		if id, _, ok := format.ParseName(strings.TrimSuffix(name, datafile.ErasedSuffix)); !ok || !slices.Contains(known, id) {
			r.t.Errorf("%s was left behind", name)
		}
	}
}
