package log

import (
	"errors"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/format"
)

// planStep plans the step that is due, as the rewriter would.
func planStep(t *testing.T, e *Engine) (*job, []copyTask) {
	t.Helper()
	defer e.background.hurry()()
	s, _, _ := e.rewrite.pick(nil)
	plan, err := e.rewrite.plan(s)
	tasks := plan.tasks
	if err != nil || len(tasks) == 0 {
		t.Fatalf("%d moves, %v", len(tasks), err)
	}
	return newJob(e, s.Kind, false), tasks
}

func writeCopy(t *testing.T, j *job, tasks []copyTask) []*sortedFile {
	t.Helper()
	f, err := j.write(tasks, 0)
	must(t, err)
	return []*sortedFile{f}
}

// mustKeep checks the logs, also after a rebuild of the index, which would trust a bad copy that had become valid.
func mustKeep(t *testing.T, w *world, e *Engine, want map[tp][]modelBatch) {
	t.Helper()
	must(t, e.unlink.run())
	mustEqual(t, "running", contents(t, e), want)
	flush(t, e)
	mustEqual(t, "rebuilt", contents(t, w.crashed(true).open(manual)), want)
}

func TestSecondCopyOfARunIsDiscarded(t *testing.T) {
	t.Parallel()
	for _, overtaken := range []string{"before reading", "before installing"} {
		testwait.Run(t, overtaken, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(manual)
			want := scattered(t, w, e)
			first, firstMoves := planStep(t, e)
			second, tasks := planStep(t, e)
			var files []*sortedFile
			finish := func() error { return second.copy(tasks) }
			if overtaken == "before installing" {
				files = writeCopy(t, second, tasks)
				finish = func() error { return second.install(files) }
			}
			must(t, first.copy(firstMoves))
			installed := e.Stats().SortedFiles - len(files)
			if err := finish(); !errors.Is(err, errSourcesChanged) || installed == 0 || e.Stats().SortedFiles != installed {
				t.Errorf("%d sorted files instead of %d; the second job returned %v", e.Stats().SortedFiles, installed, err)
			}
			mustKeep(t, w, e, want)
		})
	}
}

func TestIncompleteCopyIsDiscarded(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(t *testing.T, j *job, tasks []copyTask) []*sortedFile{
		"a source is not read": func(t *testing.T, j *job, tasks []copyTask) []*sortedFile {
			id := tasks[0].sources[0].File
			j.e.files.forget(id) // reading now reports it as unlinked, which the job takes for dead records
			defer j.e.files.add(id, format.FileWAL)
			return writeCopy(t, j, tasks)
		},
		"live batches are skipped as deleted": func(t *testing.T, j *job, tasks []copyTask) []*sortedFile {
			j.kind = catalog.JobClean
			tasks[0].skipBelow = tasks[0].sources[0].Base + 1
			return writeCopy(t, j, tasks)
		},
		"a frame is not written": func(t *testing.T, j *job, tasks []copyTask) []*sortedFile {
			files := writeCopy(t, j, tasks)
			files[0].entries[0] = nil
			return files
		},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(manual)
			want := scattered(t, w, e)
			j, tasks := planStep(t, e)
			if err := j.install(spoil(t, j, tasks)); !errors.Is(err, errIncompleteCopy) {
				t.Errorf("the job returned %v", err)
			}
			must(t, e.unlink.run())
			mustEqual(t, "running", contents(t, e), want)
		})
	}
}

func TestFailedCommitIsRepeatedWithoutAnotherCopy(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manual)
		want := scattered(t, w, e)
		j, tasks := planStep(t, e)
		files := writeCopy(t, j, tasks)
		must(t, e.sealActive())
		w.fault.Set(env.FaultHooks{Create: func(path string) error {
			if strings.HasSuffix(path, "index.seal") {
				return syscall.ENOSPC
			}
			return nil
		}})
		err := e.seal.runJob(func() error {
			_, err := e.seal.install(files)
			return err
		})
		copied := e.Stats().Compacted
		if _, again := e.rewrite.round(false); !errors.Is(err, syscall.ENOSPC) || !errors.Is(again, syscall.ENOSPC) || e.Stats().Compacted != copied {
			t.Errorf("commit: %v; the next step copied %d bytes: %v", err, e.Stats().Compacted-copied, again)
		}
		w.fault.Set(env.FaultHooks{})
		mustRewrite(t, e)
		mustKeep(t, w, e, want)
	})
}

// On a copy-on-write file system a write can run out of space despite preallocation, after its first frames are complete.
func TestCrashAfterAPartlyWrittenInstallation(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manual)
		want := scattered(t, w, e)
		j, tasks := planStep(t, e)
		files := writeCopy(t, j, tasks)
		must(t, e.sealActive())
		id := files[0].id
		w.fault.Set(env.FaultHooks{WriteVAt: func(_ string, _ int64, n int) (int, error) {
			if n == format.FrameHeaderLen { // only marks a sync
				return n, nil
			}
			return n, syscall.ENOSPC
		}, Create: func(string) error { return syscall.ENOSPC }})
		err := e.seal.runJob(func() error {
			valid, err := e.seal.install(files)
			if !valid {
				err = errors.Join(err, e.files.unlink(id)) // as job.install does
			}
			return err
		})
		if !errors.Is(err, ErrFull) {
			t.Fatal(err)
		}
		must(t, w.mem.SyncDir(e.files.dir))
		killed := w.on(w.mem.Crash(100, rand.New(rand.NewPCG(1, 1))))
		mustEqual(t, "after the crash", contents(t, killed.open(manual)), want)
	})
}
