package log

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/format"
)

const testCopyJobs = 3

// parallelCopies makes each file of scattered a step of its own.
func parallelCopies(o *Options) {
	manual(o)
	o.SortedFileBytes = 2 << 10
	o.CopyJobs = testCopyJobs
}

// holdJobs blocks each job where it creates a sorted file. Sending a value lets one continue with that error.
func holdJobs(w *world) (held *atomic.Int32, resume chan error) {
	held, resume = new(atomic.Int32), make(chan error)
	w.fault.Set(env.FaultHooks{Create: func(name string) error {
		if !strings.HasSuffix(name, ".sorted") {
			return nil
		}
		held.Add(1)
		defer held.Add(-1)
		return <-resume
	}})
	return held, resume
}

func inBackground(f func() error) <-chan error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	synctest.Wait()
	return done
}

func TestNumberOfParallelSteps(t *testing.T) {
	t.Parallel()
	behind := func(gigabytes int64) func(*world, *Engine) {
		return func(_ *world, e *Engine) {
			e.background.copying = e.background.newTask(func() float64 { return float64(gigabytes) })
			e.background.sorting = e.background.copying
		}
	}
	for name, c := range map[string]struct {
		prepare func(*world, *Engine)
		want    int32
	}{
		"keeping up": {behind(0), 1},
		"behind":     {behind(2), 2},
		"far behind": {behind(100), testCopyJobs},
		"busy processors": {func(w *world, e *Engine) {
			behind(100)(w, e)
			e.background.scheduler.SetCPUBusy(true)
		}, 1},
		"small page cache": {func(_ *world, e *Engine) {
			e.background.hurry()
			e.opts.PageCacheBytes = 1
		}, 1},
		"low space": {func(w *world, e *Engine) {
			e.background.hurry()
			w.mem.SetUsage(1<<20, 1<<30)
			e.disk.check()
		}, 1},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(parallelCopies)
			want := scattered(t, w, e)
			c.prepare(w, e)
			held, resume := holdJobs(w)
			done := inBackground(func() error { _, err := e.rewrite.round(false); return err })
			if held.Load() != c.want {
				t.Errorf("%d jobs run, want %d", held.Load(), c.want)
			}
			e.rewrite.planningWaiters.Add(1) // ends the round
			close(resume)
			must(t, <-done)
			mustKeep(t, w, e, want)
		})
	}
}

func TestFailedStepLeavesTheOthersToFinish(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(parallelCopies)
		want := scattered(t, w, e)
		_, resume := holdJobs(w)
		done := inBackground(e.Compact)
		resume <- syscall.ENOSPC
		synctest.Wait()
		close(resume)
		if err := <-done; !errors.Is(err, syscall.ENOSPC) || e.rewrite.stepCount != testCopyJobs || e.Stats().SortedFiles == 0 {
			t.Errorf("%d steps have written %d files: %v", e.rewrite.stepCount, e.Stats().SortedFiles, err)
		}
		if n := e.disk.allocated.Load(); n != 0 {
			t.Errorf("%d bytes stay allocated", n)
		}
		mustRewrite(t, e)
		mustKeep(t, w, e, want)
	})
}

func TestCleanerWaitsOnlyForRunningSteps(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(parallelCopies)
		scattered(t, w, e)
		_, resume := holdJobs(w)
		done := inBackground(e.Compact)
		var steps int
		claimed := inBackground(func() error {
			e.rewrite.lockPlanning()
			defer e.rewrite.planning.Unlock()
			steps = e.rewrite.stepCount
			return nil
		})
		close(resume)
		must(t, errors.Join(<-claimed, <-done))
		if all := e.rewrite.stepCount; steps != testCopyJobs || all == steps {
			t.Errorf("the cleaner had its turn after %d of %d steps", steps, all)
		}
	})
}

func TestCloseWaitsForAllSteps(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) { parallelCopies(o); o.MaintenanceInterval = time.Second })
		want := scattered(t, w, e)
		held, resume := holdJobs(w)
		e.background.hurry()
		w.advance(time.Second)
		closed := inBackground(e.Close)
		if held.Load() != testCopyJobs || len(closed) > 0 {
			t.Errorf("%d jobs run; closed: %v", held.Load(), len(closed) > 0)
		}
		close(resume)
		must(t, errors.Join(<-closed, e.opts.Directory.Close()))
		if left, err := listFiles(w.mem, e.files.dir, format.FileSorted); err != nil || len(left) > 0 {
			t.Errorf("sorted files %v are left: %v", left, err)
		}
		mustEqual(t, "reopened", contents(t, w.open(manual)), want)
	})
}

func TestCrashDuringParallelStepsLosesNothing(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(parallelCopies)
		want := scattered(t, w, e)
		checkClones(t, w, cloned(w, func() { mustRewrite(t, e) }), want)
		if e.Stats().ParallelCopies == 0 {
			t.Error("no steps ran in parallel")
		}
	})
}

func TestSealsAndJobsAlternate(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		e := newWorld(t).open(manual)
		release := make(chan struct{})
		var seals []int64 // as each job sees them
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() {
				must(t, e.seal.runJob(func() error { <-release; seals = append(seals, e.counts.seals.Load()); return nil }))
			})
			synctest.Wait()
			wg.Go(func() { must(t, e.sealActive()) })
			synctest.Wait()
		}
		close(release)
		if wg.Wait(); !slices.Equal(seals, []int64{seals[0], seals[0] + 1, seals[0] + 2}) {
			t.Errorf("seals before each job: %v", seals)
		}
	})
}

func TestSealActiveRepeatsARequestThatAnotherWriteHasLost(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manual)
		release := make(chan struct{})
		other := inBackground(func() error {
			return e.waitWritten(item{build: func() []byte { <-release; return format.AppendControl(nil, format.CtlRoster, tp{}, nil) }})
		})
		sealed := inBackground(e.sealActive)
		var failed atomic.Bool
		w.fault.Set(env.FaultHooks{Create: func(string) error {
			if failed.Swap(true) {
				return nil
			}
			return syscall.ENOSPC
		}})
		close(release)
		<-other
		if synctest.Wait(); len(sealed) == 0 {
			t.Error("sealActive waits for a rotation that no write will make")
		}
	})
}

// unfinishedCopy is a step of the metamorphic test whose files are written and not installed.
type unfinishedCopy struct {
	step  *catalog.Step
	job   *job
	files []*sortedFile
}

// overlapCopies starts a step beside the unfinished ones, or installs any of them. So operations, crashes and other
// installations fall between the two, in an order that the seed determines.
func (s *simulation) overlapCopies() {
	s.copies = slices.DeleteFunc(s.copies, func(c unfinishedCopy) bool { return c.job.e != s.e }) // lost in a restart
	switch n := s.rng.IntN(8); {
	case n == 0 && len(s.copies) > 0:
		s.installCopy(s.rng.IntN(len(s.copies)))
	case n <= 2 && len(s.copies) < testCopyJobs:
		s.startCopy()
	}
}

func (s *simulation) startCopy() {
	var running []*catalog.Step
	for _, c := range s.copies {
		running = append(running, c.step)
	}
	expireDeletions(s.e)
	next, err := s.e.rewrite.next(running, nil)
	if must(s.t, err); next == nil {
		return
	}
	plan, err := s.e.rewrite.plan(*next)
	tasks := plan.tasks
	must(s.t, err)
	c := unfinishedCopy{step: next, job: newJob(s.e, next.Kind, false)}
	for len(tasks) > 0 {
		n, bytes := nextFile(tasks, s.e.opts.SortedFileBytes)
		f, err := c.job.write(tasks[:n], bytes)
		if errors.Is(err, errSourcesChanged) { // a seal has followed the plan; job.copy also installs the earlier files
			s.note("abandon a step: %v", err)
			break
		}
		must(s.t, err)
		s.note("write sorted file %d: %v", f.id, f.table)
		c.files = append(c.files, f)
		tasks = tasks[n:]
	}
	s.copies = append(s.copies, c)
}

func (s *simulation) installCopy(i int) {
	c := s.copies[i]
	s.copies = slices.Delete(s.copies, i, i+1)
	if c.job.e != s.e || len(c.files) == 0 {
		return
	}
	err := c.job.install(c.files)
	s.note("install sorted file %d beside %d steps: %v", c.files[0].id, len(s.copies), err)
	if !errors.Is(err, errSourcesChanged) {
		must(s.t, err)
	}
	s.durable()
	if s.rng.IntN(2) == 0 {
		must(s.t, s.e.unlink.run())
	}
}
