package log

import (
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// stalledWithin samples the engine's jobs once a minute, and returns those that were stalled at any time.
func stalledWithin(w *world, e *Engine, watcher *jobs.Watcher, minutes int) (names []jobs.Name) {
	for range minutes {
		w.advance(time.Minute)
		for _, status := range watcher.Observe(w.clock.Now(), e.ReportJobs) {
			if len(status.Stalled) > 0 && !slices.Contains(names, status.Job) {
				names = append(names, status.Job)
			}
		}
	}
	return names
}

func TestJobsThatWaitForSpaceAreNotStalled(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(rewriting)
		gone, compacted := mustLog(t, e, topic(1, 0)), logWith(t, e, 2, byKey)
		for range 40 {
			mustAppend(t, gone, spec{size: 1000})
			write(t, compacted, w.clock.Now(), "key", "value")
		}
		must(t, e.DeleteLogs(gone.id))
		w.fault.Set(env.FaultHooks{WriteVAt: func(string, int64, int) (int, error) { return 0, syscall.ENOSPC }})
		if stalled := stalledWithin(w, e, new(jobs.Watcher), 30); len(stalled) > 0 || e.Failed() != nil {
			t.Errorf("stalled: %v, %v", stalled, e.Failed())
		}
	})
}

func TestOnlyJobsThatWaitForTheUnlinkerAreExcused(t *testing.T) {
	t.Parallel()
	for _, waits := range []bool{true, false} {
		testwait.Bubble(t, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(rewriting)
			var watcher jobs.Watcher
			e.rewrite.planning.Lock() // stops the rounds
			defer e.rewrite.planning.Unlock()
			e.unlink.running.Lock()
			if waits {
				go func() { _ = e.rewrite.awaitUnlinker() }()
			}
			during := stalledWithin(w, e, &watcher, 30)
			e.unlink.running.Unlock()
			after := stalledWithin(w, e, &watcher, 1)
			if slices.Contains(during, jobs.Sorting) == waits || slices.Contains(after, jobs.Sorting) == waits {
				t.Errorf("waits: %v; stalled during the removal: %v, after it: %v", waits, during, after)
			}
		})
	}
}

func TestSortingFallsBehindWhileItGetsNoTurn(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(rewriting)
		logs := []*Log{mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(1, 1))}
		var watcher jobs.Watcher
		// behindAfter reports whether sorting falls behind after some minutes of appends.
		behindAfter := func(minutes int) bool {
			var statuses []jobs.Status
			for range 2 * minutes {
				for i := range 60 {
					mustAppend(t, logs[i%2], spec{size: 200})
				}
				w.advance(30 * time.Second)
				statuses = watcher.Observe(w.clock.Now(), e.ReportJobs)
			}
			return slices.ContainsFunc(statuses, func(s jobs.Status) bool { return s.Job == jobs.Sorting && len(s.Behind) > 0 })
		}
		keepingUp := behindAfter(10)
		e.rewrite.planning.Lock() // stops the rounds
		early := behindAfter(4)
		late := behindAfter(10)
		e.rewrite.planning.Unlock()
		resumed := behindAfter(3)
		if keepingUp || early || !late || resumed {
			t.Errorf("reported while it keeps up: %v; after 4 minutes: %v; after 14: %v; after it has resumed: %v", keepingUp, early, late, resumed)
		}
	})
}
