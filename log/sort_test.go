package log

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

// The sizes of these tests are 1/64 of the real ones, except that files hold fewer batches.
const (
	sortScale     = 64
	sortFileBytes = 128 << 10
	smallBatch    = 16_000 / sortScale
	largeBatch    = 250_000 / sortScale
)

func scaledForSorting(o *Options) {
	o.MaintenanceInterval = 1 << 60
	o.FlushPolicy = FlushNever
	o.FileBytes = sortFileBytes
	o.SortedFileBytes = 2 * sortFileBytes
	o.CompactRunBytes = DefaultCompactRun / sortScale
	o.CompactDeadBytes = DefaultCompactDead / sortScale / 4
}

// sortRun is an engine with ten busy logs.
type sortRun struct {
	*world
	t    *testing.T
	e    *Engine
	logs []*Log
	rng  *rand.Rand
	text string
}

func newSortRun(t *testing.T) *sortRun {
	r := &sortRun{world: newWorld(t).erasing(env.BlockSize / sortScale), t: t, rng: rand.New(rand.NewPCG(1, 1))}
	r.e = r.open(scaledForSorting)
	r.logs = createLogs(t, r.e, 1, 10)
	return r
}

func (r *sortRun) append(l *Log, size int) {
	mustAppend(r.t, l, spec{size: size, text: r.text, time: r.clock.Now().UnixMilli()})
}

// fillFile appends to random logs until the active file is sealed.
func (r *sortRun) fillFile(size int) {
	active := func() uint32 { return position(r.e.write.publishedEnd.Load()).File() }
	for file := active(); active() == file; {
		r.append(r.logs[r.rng.IntN(len(r.logs))], size)
	}
	synctest.Wait()
}

// work does the background work that is due while producers write. Engine.Compact would do more.
func (r *sortRun) work() {
	for more := true; more; {
		var err error
		more, err = r.e.rewrite.round(false)
		must(r.t, err)
		must(r.t, r.e.unlink.runThrottled())
	}
}

func (r *sortRun) produce(files, size int) {
	for range files {
		r.fillFile(size)
		r.work()
	}
}

// parts returns the number of contiguous parts of a log.
func (r *sortRun) parts(l *Log) (n int) {
	var last stored.Entry
	must(r.t, r.e.index.Entries(l.id, 0, 1<<60, func(e *stored.Entry) (bool, error) {
		if e.File != last.File || e.Pos-last.Pos-last.Length >= format.FrameHeaderLen+format.FrameAlign {
			n++
		}
		last = *e
		return true, nil
	}))
	return n
}

func (r *sortRun) copiedShare() float64 {
	s := r.e.Stats()
	return float64(s.Compacted) / float64(s.AppendedBytes)
}

func (r *sortRun) checkRecovery() {
	flush(r.t, r.e)
	want := contents(r.t, r.e)
	for _, loseIndex := range []bool{false, true} {
		crashed := r.crashed(loseIndex)
		e := crashed.open(scaledForSorting)
		mustEqual(r.t, fmt.Sprint("index lost: ", loseIndex), contents(r.t, e), want)
		closeEngine(r.t, e)
		if report, err := Verify(crashed.mem, testDir); err != nil || len(report.Problems) > 0 {
			r.t.Errorf("verification: %v, %v", report.Problems, err)
		}
	}
}

func TestSortingDependsOnRunsAndNotOnBatches(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		logs, size int
		copies     float64
	}{
		"small batches":            {10, smallBatch, 1},
		"medium batches":           {10, 4 * smallBatch, 1},
		"large batches":            {10, largeBatch, 0},
		"small batches of one log": {1, smallBatch, 0},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			r := newSortRun(t)
			r.logs = r.logs[:c.logs]
			r.produce(12, c.size)
			if got := r.copiedShare(); got > c.copies || got < 0.9*c.copies {
				t.Errorf("each byte was copied %.2f times, want %.0f", got, c.copies)
			}
			if l := r.logs[0]; l.Size()/int64(r.parts(l)) < r.e.opts.fileLimits().LongBytes() {
				t.Errorf("%d bytes are in %d parts", l.Size(), r.parts(l))
			}
			r.checkRecovery()
		})
	}
}

func TestAWarmJournalAllocatesNoBlocks(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		r := newSortRun(t)
		r.produce(12, 4*smallBatch)
		before := r.e.Stats()
		for range 12 {
			r.clock.Advance(maxSweepInterval / 8)
			r.produce(1, 4*smallBatch)
			if size := r.e.write.spareBytes.Load(); size < sortFileBytes/8*7 {
				t.Errorf("the active file was a spare of %d bytes", size)
			}
		}
		after := r.e.Stats()
		if files, recycled := after.Seals-before.Seals, after.Recycled-before.Recycled; recycled < files {
			t.Errorf("%d of %d files were recycled", recycled, files)
		}
		written := int64(0)
		for _, cause := range []string{"wal", "sort"} {
			written += after.WrittenByCause[cause] - before.WrittenByCause[cause]
		}
		if ratio := float64(written) / float64(after.AppendedBytes-before.AppendedBytes); ratio < 2 || ratio > 2.25 {
			t.Errorf("%.2f bytes were written per byte", ratio)
		}
	})
}

func TestQuietLogsAreMergedFurther(t *testing.T) {
	t.Parallel()
	for size, copies := range map[int]float64{4 * smallBatch: 1, largeBatch: 0} {
		testwait.Run(t, fmt.Sprint(size), func(t *testing.T) {
			r := newSortRun(t)
			r.e.opts.PageCacheBytes = 4 * sortFileBytes
			quiet, internal := mustLog(t, r.e, topic(2, 0)), logWith(t, r.e, 3, LogConfig{Internal: true})
			for range 2*wantStepFiles + 6 {
				r.append(quiet, 10)
				r.append(internal, 10)
				r.produce(1, size)
			}
			if a, b := r.parts(quiet), r.parts(internal); max(a, b) > 10 {
				t.Errorf("the quiet logs have %d and %d parts", a, b)
			}
			if got := r.copiedShare(); got > copies+0.02 {
				t.Errorf("each byte was copied %.2f times, want %.0f", got, copies)
			}
			r.checkRecovery()
		})
	}
}

func TestRemovingATenthOfTheLogsFreesTheirSpace(t *testing.T) {
	t.Parallel()
	for _, logs := range []int{10, 400} { // whose runs are still short after one step
		testwait.Run(t, fmt.Sprint(logs), func(t *testing.T) {
			r := newSortRun(t)
			r.logs = createLogs(t, r.e, 2, logs)
			r.produce(13, smallBatch)
			removed := int64(0)
			for i := 3; i < logs; i += 10 {
				removed += r.logs[i].Size()
				must(t, r.e.DeleteLogs(r.logs[i].id))
			}
			r.work()
			r.work()
			if dead := r.e.Stats().Backlog.DeadBytes; dead > removed/10 {
				t.Errorf("%d of %d removed bytes are still allocated", dead, removed)
			}
		})
	}
}

func TestSortingYieldsToProducersAndCatchesUp(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		r := newSortRun(t)
		r.e.opts.PageCacheBytes = 4 * sortFileBytes
		for range 10 {
			r.fillFile(smallBatch)
		}
		bulk := mustLog(t, r.e, topic(2, 0))
		must(t, r.e.sealActive())
		r.fault.Set(env.FaultHooks{SyncData: func(name string) error {
			if size, _ := r.mem.Size(name); size > 1<<20 {
				time.Sleep(2 * time.Second)
			}
			return nil
		}})
		r.append(bulk, 1<<20)
		flush(t, r.e)
		r.fault.Set(env.FaultHooks{})
		synctest.Wait()
		r.work()
		if s := r.e.Stats(); s.Compacted > 0 || s.Backlog.Sort < s.LiveBytes/3 {
			t.Errorf("on a saturated disk, %d bytes were copied and %d wait", s.Compacted, s.Backlog.Sort)
		}
		time.Sleep(time.Second)
		r.work()
		if s := r.e.Stats(); s.Compacted < (s.LiveBytes-bulk.Size())*8/10 || s.Backlog.Sort > 0 {
			t.Errorf("afterwards, %d of %d bytes were copied and %d wait", s.Compacted, s.LiveBytes, s.Backlog.Sort)
		}
	})
}

func TestReclamationRunsBesideASlowSortingStep(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		r := newSortRun(t)
		r.produce(2, largeBatch)
		must(t, r.e.sealActive())
		r.fillFile(4 * smallBatch)
		closeEngine(t, r.e)
		release := make(chan struct{})
		r.fault.Set(env.FaultHooks{SyncData: func(name string) error {
			if strings.HasSuffix(name, ".sorted") {
				<-release
			}
			return nil
		}})
		e := r.open(func(o *Options) {
			scaledForSorting(o)
			o.MaintenanceInterval = time.Second
		})
		mustLog(t, e, topic(9, 0))
		r.advance(time.Second)
		go func() { // as a cleaner would
			e.rewrite.lockPlanning()
			e.rewrite.planning.Unlock()
		}()
		must(t, e.DeleteLogs(r.logs[0].id, r.logs[1].id))
		for range 3 {
			r.advance(time.Second)
		}
		if s := e.Stats(); s.Compacted == 0 || s.Sorts > 0 || s.Erased == 0 {
			t.Errorf("%d bytes were copied by %d complete steps, and %d erased", s.Compacted, s.Sorts, s.Erased)
		}
		close(release)
	})
}

func TestRecordsThatExpireSoonAreSortedOnlyIfTheyStay(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		r := newSortRun(t)
		for _, l := range r.logs {
			l.SetConfig(LogConfig{Delete: true, RetentionTime: time.Minute, RetentionBytes: -1, SegmentTime: time.Minute})
		}
		r.produce(4, 4*smallBatch)
		if s := r.e.Stats(); s.Compacted > 0 || s.Backlog.Sort > 0 {
			t.Errorf("%d bytes were copied and %d wait", s.Compacted, s.Backlog.Sort)
		}
		r.clock.Advance(3 * defaultRetention) // retention does not run here
		r.work()
		if got := r.copiedShare(); got < 0.9 {
			t.Errorf("only %.2f of the records that stayed were sorted", got)
		}
	})
}

func TestTheSortBacklogIncludesPostponedFiles(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		r := newSortRun(t)
		for range 4 {
			r.fillFile(smallBatch)
		}
		before := r.e.Stats().Backlog.Sort
		s, _, _ := r.e.rewrite.pick(nil)
		r.e.rewrite.postponeUnchanged(&s)
		if after := r.e.Stats().Backlog.Sort; len(s.Files) == 0 || after != before {
			t.Errorf("the backlog went from %d to %d bytes", before, after)
		}
		r.clock.Advance(2 * retryDelay)
		must(t, r.e.Compact())
		if left := r.e.Stats().Backlog.Sort; left != 0 {
			t.Errorf("%d bytes are left", left)
		}
	})
}

func TestSettledFilesAreNotCopiedAgain(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		r := newSortRun(t)
		r.produce(6, smallBatch)
		mustRewrite(t, r.e)
		r.produce(6, largeBatch)
		mustRewrite(t, r.e)
		closeEngine(t, r.e)
		for _, loseIndex := range []bool{false, true} {
			e := r.crashed(loseIndex).open(scaledForSorting)
			if backlog := e.Stats().Backlog.Sort; backlog > 0 != loseIndex {
				t.Errorf("index lost: %t; %d bytes wait to be examined", loseIndex, backlog)
			}
			mustRewrite(t, e)
			if s := e.Stats(); s.Compacted > s.LiveBytes/50 || s.Backlog.Sort > 0 {
				t.Errorf("index lost: %t; %d of %d bytes were copied and %d wait", loseIndex, s.Compacted, s.LiveBytes, s.Backlog.Sort)
			}
		}
	})
}

// Files that always end early would pass the same stale bytes from one use to the next.
func TestStaleTailsMeetTheDeletionDeadline(t *testing.T) {
	t.Parallel()
	for name, then := range map[string]func(*sortRun){
		"idle": func(r *sortRun) {
			r.clock.Advance(maxSweepInterval)
			r.work()
		},
		"reused": func(r *sortRun) {
			for range 8 {
				r.clock.Advance(maxSweepInterval / 8)
				r.append(r.logs[0], 10)
				must(r.t, r.logs[0].AdvanceStart(r.logs[0].Ends().Next))
				must(r.t, r.e.sealActive())
				r.work()
			}
		},
		"crash": func(r *sortRun) {
			r.world = r.crashed(false)
			r.e = r.open(scaledForSorting)
			synctest.Wait()
			r.clock.Advance(maxSweepInterval)
			r.work()
		},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			r := newSortRun(t)
			r.text = "secret"
			r.logs = r.logs[:1]
			r.produce(3, largeBatch)
			die(t, r.e, r.logs[0])
			must(t, r.e.sealActive())
			r.text = ""
			r.logs = createLogs(t, r.e, 2, 1)
			for range 3 {
				r.append(r.logs[0], 10)
				must(t, r.e.sealActive())
			}
			if len(r.e.files.spares.tails) == 0 || !onDisk(r.world, "secret") {
				t.Fatal("no file has a stale tail")
			}
			r.checkRecovery()
			then(r)
			for _, path := range dataFiles(r.mem, testDir) {
				if data, _ := r.mem.ReadFile(path); strings.Contains(string(data), "secret") {
					t.Errorf("deleted records are still in %s, which has %d bytes", path, len(data))
				}
			}
		})
	}
}

func TestManyTinyAppendsDoNotMoveLongRuns(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		r := newSortRun(t)
		closeEngine(t, r.e)
		r.e = r.open(func(o *Options) {
			o.FlushPolicy = FlushNever
			o.FileBytes = 4 << 20
		})
		logs, internal := createLogs(t, r.e, 2, 4), logWith(t, r.e, 3, LogConfig{Internal: true})
		for i := range 32 {
			r.append(logs[i%4], 250_000)
			for range 35 {
				r.append(internal, 30)
			}
		}
		must(t, r.e.sealActive())
		mustRewrite(t, r.e)
		removed := logs[0].Size()
		die(t, r.e, logs[0])
		mustRewrite(t, r.e)
		if s := r.e.Stats(); s.Compacted != internal.Size() || r.parts(internal) != 1 || s.Erased < removed {
			t.Errorf("%d bytes were copied for %d in %d parts; %d of %d were erased", s.Compacted, internal.Size(), r.parts(internal), s.Erased, removed)
		}
	})
}

// The other logs fill the largest step of level 1.
func TestTheQuietestLogsAreMergedAmongManyOthers(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		r := newSortRun(t)
		r.e.opts.PageCacheBytes = 2 * sortFileBytes
		r.logs = createLogs(t, r.e, 2, 200)
		quiet := mustLog(t, r.e, topic(3, 0))
		for range 8 {
			r.append(quiet, 10)
			r.produce(1, 2*smallBatch)
		}
		first, _, err := findLogEntry(0, quiet)
		must(t, err)
		if got := r.e.seal.catalog.Infos[first.File].Sort; got.Level != 2 {
			t.Errorf("the quiet log starts in a file with the state %+v", got)
		}
	})
}

// Each seal of a stale active file leaves a younger spare, which the next seal would take.
func TestAnIdleDirectoryStopsRotatingItsSpares(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		r := newSortRun(t)
		for range 6 {
			r.clock.Advance(maxSweepInterval / 4)
			r.produce(1, smallBatch)
		}
		r.e.maintenance.idleTicks.Store(1)
		idle := func() (seals int64) {
			before := r.e.Stats().Seals
			for range 32 {
				r.clock.Advance(maxSweepInterval / 8)
				r.work()
			}
			return r.e.Stats().Seals - before
		}
		idle()
		if seals := idle(); seals > 0 {
			t.Errorf("%d files were sealed without an append", seals)
		}
	})
}
