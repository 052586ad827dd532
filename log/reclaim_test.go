package log

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// smallDisk derives the free space from the sizes of the data files.
type smallDisk struct {
	env.FS
	size int64
}

func (d smallDisk) Usage(string) (free, total uint64, err error) {
	return uint64(max(d.size-dataBytes(d.FS, testDir), 0)), uint64(d.size), nil
}

func dataFiles(f env.FS, dir string) []string {
	names, _ := f.List(filepath.Join(dir, walDir))
	for i := range names {
		names[i] = filepath.Join(dir, walDir, names[i])
	}
	return names
}

func dataBytes(f env.FS, dir string) (total int64) {
	for _, path := range dataFiles(f, dir) {
		n, _ := f.Size(path) // 0 if it was unlinked meanwhile
		total += n
	}
	return total
}

func onDisk(w *world, text string) bool {
	return slices.ContainsFunc(dataFiles(w.mem, testDir), func(path string) bool {
		data, _ := w.mem.ReadFile(path)
		return bytes.Contains(data, []byte(text))
	})
}

// manual disables the background ticks, so that a test decides when each job runs.
func manual(o *Options) {
	rewriting(o)
	o.MaintenanceInterval = 1 << 60
}

func logWith(t testing.TB, e *Engine, n int, cfg LogConfig) *Log {
	t.Helper()
	l := mustLog(t, e, topic(n, 0))
	l.SetConfig(cfg)
	return l
}

func TestFullDiskRecoversAfterDeletion(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for _, size := range []int{10, 1500} { // of the surviving batches: files become nearly empty, or stay mostly live
			w := newWorld(t)
			e := w.open(func(o *Options) {
				rewriting(o)
				o.FlushPolicy = FlushNever
				o.Env.FS = smallDisk{w.fault, 512 << 10}
				o.ReserveBytes = 96 << 10
			})
			gone, stays := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))
			for !e.Full() {
				mustAppend(t, gone, spec{size: 1000})
				mustAppend(t, stays, spec{size: size})
				e.disk.check()
			}
			must(t, e.DeleteLogs(gone.id))
			want := contents(t, e)
			for range 5 { // rewriting, unlinking and measuring the disk may each wait for another tick
				w.advance(time.Second)
			}
			testwait.Idle(t, "free space", func() bool { return e.disk.free.Load() > 200<<10 && !e.Full() })
			mustEqual(t, "reclaimed", contents(t, e), want)
			mustAppend(t, stays, spec{size: size})
		}
	})
}

func TestReserveAdmitsCoordinatorsAndMarkers(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) { o.ReserveBytes = 1 << 20 })
		user, internal := mustLog(t, e, topic(1, 0)), logWith(t, e, 2, LogConfig{Internal: true})
		for _, free := range []uint64{900 << 10, 400 << 10} {
			w.mem.SetUsage(free, 1<<30)
			e.disk.check()
			for i, c := range []struct {
				l                *Log
				origin           Origin
				marker, admitted bool
			}{
				{user, OriginClient, false, false},
				{user, OriginReplication, false, false},
				{user, OriginCoordinator, true, true},
				{user, OriginReplication, true, true},
				{internal, OriginClient, false, false},
				{internal, OriginCoordinator, false, true},
				{internal, OriginReplication, false, true},
			} {
				b := spec{}.batch(t)
				if c.marker {
					b = kafkaproto.ControlBatch(kafkaproto.ControlCommit, 1, 0, 0, 0)
				}
				b.SetBaseOffset(c.l.Ends().Next)
				_, err := c.l.Append(Append{Data: b, Origin: c.origin, Follower: c.origin == OriginReplication})
				var want error
				if !c.admitted || free < 512<<10 {
					want = ErrFull
				}
				if !errors.Is(err, want) {
					t.Errorf("case %d with %d bytes free: %v, want %v", i, free, err, want)
				}
			}
		}
	})
}

func TestDeletedRecordsLeaveTheDiskByTheDeadline(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for _, where := range []string{"active file", "sealed file", "sorted file", "after restart"} {
			w := newWorld(t)
			e := w.open(manual)
			l, other := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))
			mustAppend(t, l, spec{size: 20, text: "secret"})
			for range 3 {
				mustAppend(t, l, spec{size: 1200})
				mustAppend(t, other, spec{size: 1200})
				if where == "sorted file" {
					must(t, e.sealActive())
				}
			}
			if where != "active file" {
				must(t, e.sealActive())
				mustRewrite(t, e)
			}
			must(t, l.AdvanceStart(1))
			want := contents(t, e)
			if !onDisk(w, "secret") {
				t.Fatalf("%s: the record was never on disk", where)
			}
			for hour := range 24 {
				if where == "after restart" && hour%8 == 7 {
					closeEngine(t, e)
					e = w.open(manual)
				}
				w.advance(time.Hour)
				e.disk.check()
				must(t, e.unlink.runThrottled())
				must(t, e.Compact())
			}
			if onDisk(w, "secret") {
				t.Errorf("%s: the record is still on disk", where)
			}
			mustEqual(t, where, contents(t, w.crashed(true).open(manual)), want)
		}
	})
}

func TestUnlinkingDuringRetentionMissesNoDeletion(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		e := newWorld(t).open(manual)
		l := mustLog(t, e, topic(1, 0))
		mustAppend(t, l, spec{size: 1000})
		must(t, e.sealActive())
		record := e.maintenance.moveStart(nil, l, 1)
		must(t, e.unlink.run())
		e.maintenance.push(record)
		must(t, e.unlink.run())
		if s := e.Stats(); s.LiveBytes != 0 || s.Unlinks == 0 {
			t.Errorf("%d live bytes, %d files unlinked", s.LiveBytes, s.Unlinks)
		}
	})
}

func TestSmallFramesAreSortedByRetentionWithFewReads(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) {
			o.FileBytes = 4 << 20
			o.FlushPolicy = FlushNever
		})
		hour := logWith(t, e, 1, LogConfig{Delete: true, RetentionTime: time.Hour, RetentionBytes: -1})
		week := logWith(t, e, 2, LogConfig{Delete: true, RetentionTime: 168 * time.Hour, RetentionBytes: -1})
		for range 400 {
			mustAppend(t, hour, spec{size: 1000, time: testTime.UnixMilli()})
			mustAppend(t, week, spec{size: 1000, time: testTime.UnixMilli()})
		}
		must(t, e.sealActive())
		defer e.background.hurry()()
		want := contents(t, e)
		if s := e.Stats(); s.Backlog.Sort != s.LiveBytes {
			t.Errorf("backlog of %d bytes, want %d", s.Backlog.Sort, s.LiveBytes)
		}
		var reads atomic.Int64
		w.fault.Set(env.FaultHooks{ReadAt: func(string, int64) error { reads.Add(1); return nil }})
		mustRewrite(t, e)
		if s := e.Stats(); s.SortedFiles != 2 || s.Backlog.Sort != 0 || reads.Load() > 10 {
			t.Errorf("%d sorted files after %d reads, backlog %d", s.SortedFiles, reads.Load(), s.Backlog.Sort)
		}
		mustEqual(t, "sorted", contents(t, e), want)
	})
}

func TestCleanerThreadsRunBesideReclamation(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manual)
		e.SetCleanerThreads(2)
		scattered(t, w, e)
		gate := &cleanerGate{open: make(chan struct{})}
		open := sync.OnceFunc(func() { close(gate.open) })
		defer open()
		cfg := byKey
		cfg.Replicas = gate
		logs := []*Log{logWith(t, e, 11, cfg), logWith(t, e, 12, cfg)}
		update := func() {
			for i := range 40 {
				write(t, logs[i%2], testTime, "key", strings.Repeat("v", 400))
				if i%8 == 7 {
					must(t, e.sealActive())
				}
			}
		}
		update()
		e.rewrite.cleaner.startWorkers()
		testwait.Idle(t, "two passes at once", func() bool { return gate.waiting.Load() == 2 })
		update()
		mustRewrite(t, e)
		if s := e.Stats(); s.Unlinks == 0 || s.Compacted == 0 || s.Backlog.Clean == 0 {
			t.Errorf("during the passes: %+v", s)
		}
		open()
		testwait.Idle(t, "the end of the passes", func() bool { return e.rewrite.cleaner.running.Load() == 0 })
		mustClean(t, e)
		for _, l := range logs {
			if _, records, _ := lastValues(t, l); records != 1 {
				t.Errorf("log %s has %d records", l.id, records)
			}
		}
		mustEqual(t, "rebuilt", contents(t, w.crashed(true).open(manual)), contents(t, e))
	})
}

// cleanerGate blocks a pass after it has claimed its log.
type cleanerGate struct {
	waiting atomic.Int32
	open    chan struct{}
}

func (g *cleanerGate) FullyReplicated(tp) bool {
	g.waiting.Add(1)
	<-g.open
	return true
}

// checkClones opens a sample of crash clones, with and without their index.
func checkClones(t *testing.T, w *world, clones []*env.MemFS, want map[tp][]modelBatch) {
	t.Helper()
	if len(clones) < 20 {
		t.Fatalf("only %d crash points", len(clones))
	}
	for i := 0; i < len(clones); i += max(len(clones)/scaled(40), 1) {
		for _, lose := range []bool{false, true} {
			e := w.on(clones[i]).crashed(lose).open(manual)
			mustEqual(t, fmt.Sprintf("crash point %d, index lost: %v", i, lose), contents(t, e), want)
			closeEngine(t, e)
		}
	}
}

func TestCrashDuringReclamationLosesNothing(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) { manual(o); o.ReserveBytes = 1 << 20 })
		scattered(t, w, e)
		w.mem.SetUsage(1<<19, 1<<30)
		e.disk.check()
		must(t, e.DeleteLogs(topic(5, 0), topic(6, 0)))
		want := contents(t, e)
		checkClones(t, w, cloned(w, func() {
			for more := true; more; {
				must(t, e.unlink.runThrottled())
				var err error
				more, err = e.rewrite.round(true)
				must(t, err)
			}
		}), want)
	})
}

func TestCrashDuringIndexRebuildLosesNothing(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manual)
		want := scattered(t, w, e)
		mustRewrite(t, e)
		w = w.crashed(true)
		checkClones(t, w, cloned(w, func() { w.open(manual) }), want)
	})
}

func TestSealFreesTheUnusedTail(t *testing.T) {
	t.Parallel()
	d, err := OpenDirectory(env.System(), t.TempDir(), 1)
	must(t, err)
	e, err := Open(Options{Directory: d, Env: env.System(), ReserveBytes: -1})
	must(t, err)
	l := mustLog(t, e, topic(1, 0))
	for range 3 { // small synced writes put zeros ahead
		mustAppend(t, l, spec{size: 100})
	}
	closeEngine(t, e)
	if size := dataBytes(e.fs, e.dir); size == 0 || size > 8<<10 {
		t.Errorf("%d bytes on disk", size)
	}
}

// A compacted log has a run in each WAL file, so a pass keeps all of them from being reclaimed.
func TestCleanerHurriesAndYieldsWhenItBlocksReclamation(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manual)
		gate := &cleanerGate{open: make(chan struct{})}
		cfg := byKey
		cfg.Replicas = gate
		compacted, kept, removed := logWith(t, e, 1, cfg), mustLog(t, e, topic(2, 0)), mustLog(t, e, topic(3, 0))
		for range 10 {
			write(t, compacted, testTime, "key", strings.Repeat("v", 400))
			mustAppend(t, kept, spec{size: 2000})
			mustAppend(t, removed, spec{size: 10_000})
			must(t, e.sealActive())
		}
		e.rewrite.cleaner.startWorkers()
		testwait.Idle(t, "the pass", func() bool { return gate.waiting.Load() == 1 })
		must(t, e.DeleteLogs(removed.id))
		must(t, e.sealActive())
		mustRewrite(t, e)
		e.rewrite.measureExcess()
		e.disk.headroom.Store(100_000)
		if p := e.background.cleaning.Pressure(); p < 1 {
			t.Errorf("the pass has the pressure %v", p)
		}
		w.advance(time.Second)
		close(gate.open)
		testwait.Idle(t, "the end of the pass", func() bool { return e.rewrite.cleaner.running.Load() == 0 })
		if !e.rewrite.cleaner.isYielding() {
			t.Error("the next pass may start at once")
		}
		mustRewrite(t, e)
		if e.Stats().Backlog.DeadBytes > 0 || e.rewrite.cleaner.isYielding() {
			t.Errorf("the space is not freed, or the cleaner still waits: %+v", e.Stats().Backlog)
		}
	})
}

func TestProducersSlowDownOnlyWhileReclamationIsBehind(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		f := smallFrames(t, 2, withReserve)
		timeToWrite := func(free uint64) time.Duration {
			f.e.rewrite.measureExcess()
			f.setFree(free)
			began := time.Now() // virtual
			for range 4 {
				mustAppend(t, f.kept, spec{size: 256 << 10})
			}
			return time.Since(began).Round(time.Second)
		}
		const nearlyFull = 24 << 20 // 1 MiB/s lasts for minFillTime
		plenty, behind := timeToWrite(1<<40), timeToWrite(nearlyFull)
		mustRewrite(t, f.e)
		if caughtUp := timeToWrite(nearlyFull); plenty > 0 || behind != time.Second || caughtUp > 0 {
			t.Errorf("1 MiB takes %v with plenty of space, %v behind reclamation, and %v after it", plenty, behind, caughtUp)
		}
	})
}

func TestPostponableAppendsKeepTheRateWithoutSleeping(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		f := smallFrames(t, 2, withReserve)
		f.e.rewrite.measureExcess()
		f.setFree(24 << 20) // 1 MiB/s
		began, end := time.Now(), f.kept.Ends().Next
		var delays []time.Duration
		var err error
		for err == nil && len(delays) < 100 {
			var r Appended
			r, err = f.kept.Append(Append{Data: spec{n: 1, size: 256 << 10}.batch(t), Postponable: true})
			delays = append(delays, r.Delay)
		}
		appended := f.kept.Ends().Next - end
		if !errors.Is(err, ErrThrottled) || appended != 5 || slices.Contains(delays, 0) || time.Since(began) > 0 {
			t.Errorf("%d appends took %v, with the delays %v, and then: %v", appended, time.Since(began), delays, err)
		}
		if r, err := f.kept.Append(Append{Data: spec{n: 1, size: 100}.batch(t), Postponable: true}); err != nil || r.Delay != maxThrottleDelay {
			t.Errorf("a quiet partition's append has the delay %v: %v", r.Delay, err)
		}
	})
}

func TestThrottleDelayIsBounded(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		var throttle spaceThrottle
		throttle.update(0, true)
		began := time.Now() // virtual
		var producers sync.WaitGroup
		for range 60 {
			producers.Go(func() { throttle.wait(env.System().Clock, nil, 1<<20) })
		}
		producers.Wait()
		if took, debt := time.Since(began), throttle.limiter.Debt(time.Now()); took != maxThrottleDelay || debt > maxThrottleDelay {
			t.Errorf("the appends have waited for %v, and left a debt of %v", took, debt)
		}
	})
}
