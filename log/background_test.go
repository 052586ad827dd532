package log

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/iosched"
)

// The scheduler uses the time of the synctest bubble, so an operation takes as long as a hook sleeps.

// pretendAppends makes the scheduler see producers, until the test ends.
func pretendAppends(t *testing.T, e *Engine, bytesPerMillisecond int64) {
	stop := make(chan struct{})
	var wg sync.WaitGroup
	t.Cleanup(func() { close(stop); wg.Wait() })
	e.counts.appends.Add(1)
	wg.Go(func() {
		for {
			select {
			case <-stop:
				return
			case <-time.After(time.Millisecond):
				e.counts.appends.Add(1)
				e.counts.appendedBytes.Add(max(bytesPerMillisecond, 1))
			}
		}
	})
}

func TestSortedFilesReachTheDiskInPieces(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) { o.FileBytes, o.CompactRunBytes = 4<<20, 256<<10 })
		logs := []*Log{mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(1, 1))}
		for i := range 1500 {
			mustAppend(t, logs[i%2], spec{size: 2000})
		}
		must(t, e.sealActive())
		want := contents(t, e)
		var dirty, maxDirty, pieces int
		w.fault.Set(env.FaultHooks{
			WriteVAt: func(name string, _ int64, length int) (int, error) {
				if strings.HasSuffix(name, ".sorted") {
					dirty += length
					maxDirty = max(maxDirty, dirty)
					// On a disk of unlimited bandwidth, pieces of any size would be right.
					time.Sleep(time.Millisecond * time.Duration(max(length/iosched.MinPieceBytes, 1)))
				}
				return length, nil
			},
			WriteBack: func(name string) error {
				if strings.HasSuffix(name, ".sorted") {
					dirty = 0
					pieces++
				}
				return nil
			},
		})
		pretendAppends(t, e, 0)
		j, tasks := planStep(t, e)
		must(t, j.copy(tasks))
		if paused := e.background.scheduler.Paused(); maxDirty > 256<<10 || pieces < 10 || paused < time.Duration(pieces)*time.Millisecond {
			t.Errorf("%d pieces of up to %d bytes, with pauses of %v", pieces, maxDirty, paused)
		}
		mustEqual(t, "after sorting", contents(t, e), want)
	})
}

func TestSealYieldsUntilItIsUrgent(t *testing.T) {
	for name, c := range map[string]struct {
		nextFileBytes int
		hurry, pauses bool
	}{
		"producers are far from the limit": {pauses: true},
		"the next file fills":              {nextFileBytes: 200 << 10},
		"a caller waits":                   {hurry: true},
	} {
		t.Run(name, func(t *testing.T) {
			testwait.Bubble(t, func(t *testing.T) {
				w := newWorld(t)
				e := w.open(func(o *Options) { o.FileBytes = 512 << 10 })
				l := mustLog(t, e, topic(1, 0))
				proceed := make(chan struct{})
				w.fault.Set(env.FaultHooks{VFSWrite: func(string) error {
					<-proceed
					time.Sleep(5 * time.Millisecond)
					return nil
				}})
				full := position(e.write.publishedEnd.Load()).File()
				for position(e.write.publishedEnd.Load()).File() == full {
					mustAppend(t, l, spec{size: 1000})
				}
				mustAppend(t, l, spec{size: c.nextFileBytes})
				if c.hurry {
					defer e.background.hurry()()
				}
				pretendAppends(t, e, 0)
				close(proceed)
				must(t, e.seal.wait(full))
				if paused := e.background.scheduler.Paused(); paused > 0 != c.pauses {
					t.Errorf("paused for %v", paused)
				}
			})
		})
	}
}

func TestBacklogPressureFollowsGrowthMoreThanSize(t *testing.T) {
	g := backlogGrowth{clock: env.System().Clock, jobs: 1}
	observe := func(gigabytes ...int64) float64 {
		for _, n := range gigabytes {
			g.observe(n<<30, 0)
		}
		return g.pressure()
	}
	for _, c := range []struct {
		name      string
		got, want float64
	}{
		{"much work at once", observe(0, 17, 16), 16.0 / 256},
		{"a single jump", observe(33), 0.25},
		{"shrinking again", observe(32), 32.0 / 256},
		{"steady growth", observe(33, 34, 35, 36), 1},
		{"level", observe(36), 1},
		{"caught up", observe(0), 0},
		{"growth in bursts", observe(100, 50, 200, 150, 300, 256), 1},
	} {
		if c.got != c.want {
			t.Errorf("%s: pressure %v, want %v", c.name, c.got, c.want)
		}
	}
}

func TestOnlyGrowthRequestsMoreJobs(t *testing.T) {
	g := backlogGrowth{clock: env.System().Clock, jobs: 4}
	for _, c := range []struct {
		name              string
		backlog, appended int64
		want              float64
	}{
		{"much work at once", 1000, 0, 1},
		{"producers are faster than one job", 1002, 3, 2},
		{"than all jobs", 1012, 20, 4},
		{"catching up", 1011, 21, 3},
	} {
		if g.observe(c.backlog<<30, c.appended<<30); g.pressure() != c.want {
			t.Errorf("%s: pressure %v, want %v", c.name, g.pressure(), c.want)
		}
	}
}

func TestLongStepCreatesPressure(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		g := backlogGrowth{clock: env.System().Clock, jobs: 1}
		g.observe(1, 0)
		if time.Sleep(usualStepTime); g.pressure() > 0.01 {
			t.Errorf("pressure %v after the usual time", g.pressure())
		}
		if time.Sleep(maxStepTime); g.pressure() < 1 {
			t.Errorf("pressure %v after the max time", g.pressure())
		}
		g.observe(0, 0)
		if time.Sleep(maxStepTime); g.pressure() > 0 {
			t.Errorf("pressure %v without work", g.pressure())
		}
	})
}

func TestDeletionDeadlineCreatesPressure(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) { o.DeletionDeadline, o.MaintenanceInterval = time.Hour, 24*time.Hour })
		kept, deleted := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))
		mustAppend(t, kept, spec{size: 5000})
		mustAppend(t, deleted, spec{size: 100})
		must(t, deleted.AdvanceStart(deleted.Ends().Next))
		must(t, e.sealActive())
		for _, want := range []bool{false, true} {
			w.advance(25 * time.Minute)
			if e.rewrite.pick(nil); e.background.jobPressure() >= 1 != want {
				t.Errorf("pressure %v at %v", e.background.jobPressure(), w.clock.Now().Sub(testTime))
			}
		}
	})
}

func TestBackgroundReadsYieldButKeepUpWithProducers(t *testing.T) {
	// A read of any size takes a millisecond.
	bytesPerMillisecond := func(t *testing.T, appended int64) (rate int64) {
		testwait.Bubble(t, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(func(o *Options) { o.FileBytes = 8 << 20 })
			l := mustLog(t, e, topic(1, 0))
			mustAppend(t, l, spec{size: 2 << 20})
			read, err := l.Read(ReadRequest{UpTo: l.Ends().Written, MinOneBatch: true})
			must(t, err)
			defer read.Release()
			want, err := read.Append(nil)
			must(t, err)
			w.fault.Set(env.FaultHooks{ReadAt: func(string, int64) error { time.Sleep(time.Millisecond); return nil }})
			pretendAppends(t, e, appended)
			read.Background()
			var got []byte
			for range 20 {
				began := time.Now()
				if got, err = read.Append(got[:0]); err != nil || !bytes.Equal(got, want) {
					t.Fatalf("read %d of %d bytes: %v", len(got), len(want), err)
				}
				rate = int64(len(got)) / time.Since(began).Milliseconds()
			}
		})
		return rate
	}
	if rate := bytesPerMillisecond(t, 1000); rate > 128<<10 {
		t.Errorf("%d bytes per millisecond beside a slow producer", rate)
	}
	if rate := bytesPerMillisecond(t, 200<<10); rate < 3*200<<10 {
		t.Errorf("%d bytes per millisecond beside a fast producer", rate)
	}
}

func TestBackgroundReadsReportCorruption(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		e := newWorld(t).open(nil)
		l := mustLog(t, e, topic(1, 0))
		mustAppend(t, l, spec{})
		read, err := l.Read(ReadRequest{UpTo: l.Ends().Written, MinOneBatch: true})
		must(t, err)
		defer read.Release()
		read.Background()
		ReportSpan(read.spans[0], errors.New("wrong checksum"))
		if read.files[0].suspectUntil.Load() == 0 {
			t.Error("the report was dropped")
		}
	})
}

// removalFixture returns a table with one sorted file of 20 MiB on the real file system, and a descriptor that observes its size.
func removalFixture(t *testing.T) (table *fileTable, f *file, size func() int64) {
	table = newFileTable(env.NewOSFS(), t.TempDir(), [16]byte{})
	var appended atomic.Int64
	table.background = &background{removal: iosched.New(env.System().Clock, func() int64 { return appended.Add(1) }).NewTask(func() float64 { return 0 })}
	f = table.add(1, format.FileSorted)
	observer, err := os.Create(f.path)
	must(t, err)
	t.Cleanup(func() { _ = observer.Close() })
	must(t, observer.Truncate(20<<20))
	return table, f, func() int64 {
		info, err := observer.Stat()
		must(t, err)
		return info.Size()
	}
}

func TestRemovalShortensOnlyUnreachableFiles(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*testing.T, *fileTable, *file)
		want    int64
	}{
		"unused": {func(*testing.T, *fileTable, *file) {}, 0},
		"a second name": {func(t *testing.T, _ *fileTable, f *file) {
			must(t, os.Link(f.path, filepath.Join(t.TempDir(), "copy")))
		}, 20 << 20},
		"a reader": {func(t *testing.T, table *fileTable, f *file) {
			_, err := table.acquire(f.id)
			must(t, err)
			t.Cleanup(func() { table.release(f) })
		}, 20 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			table, f, size := removalFixture(t)
			c.prepare(t, table, f)
			must(t, table.retire(f.id, testTime))
			if _, err := os.Stat(f.path); !errors.Is(err, os.ErrNotExist) || size() != c.want {
				t.Errorf("%d bytes are left, want %d; stat: %v", size(), c.want, err)
			}
		})
	}
}
