package backup

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/objstore"
)

// stalled watches a writer for some time, and returns the jobs that are stalled at its end.
func stalled(watcher *jobs.Watcher, w *Writer, d time.Duration) (names []jobs.Name) {
	for range d / time.Minute {
		time.Sleep(time.Minute)
		names = nil
		for _, status := range watcher.Observe(time.Now(), w.ReportJobs) {
			if len(status.Stalled) > 0 {
				names = append(names, status.Job)
			}
		}
	}
	return names
}

func TestFailingJobsStallAndRecover(t *testing.T) {
	t.Parallel()
	for job, fails := range map[jobs.Name]func(call, name string) bool{
		jobs.Backup:      func(call, name string) bool { return call == "put" && strings.Contains(name, dataFolder) },
		jobs.BackupSweep: func(call, name string) bool { return call == "put" && strings.HasSuffix(name, sweepRecordName) },
		jobs.BackupAudit: func(call, name string) bool { return call == "get" && strings.HasPrefix(name, clustersFolder) },
	} {
		bubble.Run(t, string(job), func(t *testing.T) {
			s := newPointStore(t)
			w := s.startWriters(time.Minute, time.Hour)[0].writer
			var watcher jobs.Watcher
			if names := stalled(&watcher, w, 90*time.Minute); len(names) > 0 {
				t.Errorf("an idle writer has the stalled jobs %v", names)
			}
			s.bucket.SetFaults(func(call, name string) (f objstore.Fault) {
				if fails(call, name) {
					f.Status = 403
				}
				return f
			})
			if names := stalled(&watcher, w, 2*time.Hour); !slices.Contains(names, job) || job != jobs.Backup && len(names) > 1 {
				t.Errorf("the stalled jobs are %v", names)
			}
			s.bucket.SetFaults(func(string, string) objstore.Fault { return objstore.Fault{} })
			if names := stalled(&watcher, w, 10*time.Minute); len(names) > 0 {
				t.Errorf("%v are still stalled", names)
			}
		})
	}
}

func TestBackupFallsBehindWhileItsRoundsGetLonger(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		s := newPointStore(t)
		s.store = s.bucket.Store("", objstore.Options{Env: env.System(), Attempts: 1, Patience: time.Hour})
		w := s.startWriters(10*time.Second, time.Hour)[0].writer
		var watcher jobs.Watcher
		var seen []bool // the states of the finding, in order
		watch := func(d time.Duration) {
			for range d / (15 * time.Second) {
				time.Sleep(15 * time.Second)
				behind := len(watcher.Observe(time.Now(), w.ReportJobs)[0].Behind) > 0
				seen = slices.Compact(append(seen, behind))
			}
		}
		watch(5 * time.Minute)
		began := time.Now()
		s.bucket.SetFaults(func(call, name string) (f objstore.Fault) {
			if call == "put" && strings.Contains(name, dataFolder) {
				time.Sleep(time.Since(began) / 5)
			}
			return f
		})
		watch(20 * time.Minute)
		if !slices.Equal(seen, []bool{false, true}) {
			t.Errorf("with ever longer rounds, the states are %v", seen)
		}
		s.bucket.SetFaults(func(string, string) objstore.Fault { return objstore.Fault{} })
		watch(10 * time.Minute)
		if !slices.Equal(seen, []bool{false, true, false}) {
			t.Errorf("after the store's recovery, the states are %v", seen)
		}
	})
}

func TestNoJobStallsAfterClockSteps(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		s := newPointStore(t)
		nodes := s.startWriters(time.Minute, day)
		var watcher jobs.Watcher
		for _, step := range []time.Duration{0, -6 * time.Hour, 400 * day, -400 * day} {
			for _, n := range nodes {
				n.step(step, false)
			}
			if names := stalled(&watcher, nodes[0].writer, 90*time.Minute); len(names) > 0 {
				t.Errorf("after a step of %v, the jobs %v are stalled", step, names)
			}
		}
	})
}

func TestChunksAreProgressUnlessAFailedRoundHasStoredAsMany(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		w := NewWriter(newPointStore(t).options())
		w.root = "C"
		for i, c := range []struct{ chunks, progress int64 }{{3, 3}, {3, 3}, {5, 5}} {
			r := round{w: w, ctx: t.Context(), at: onDay(i)}
			for range c.chunks {
				if err := r.put(false); err != nil {
					t.Fatal(err)
				}
			}
			r.end()
			w.ReportJobs(func(s jobs.Sample) {
				if s.Job != jobs.Backup || s.Progress != c.progress {
					t.Errorf("after round %d: %+v", i, s)
				}
			})
		}
	})
}
