package log

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// slowSyncs is an engine with one log, on a disk whose syncs take time.
type slowSyncs struct {
	*world
	e       *Engine
	l       *Log
	zeroed  atomic.Int64 // attempts
	failure atomic.Bool  // of the spares' syncs
	zeroing atomic.Int64 // their duration
}

func newSlowSyncs(t *testing.T, took time.Duration, recycleBytes int64) *slowSyncs {
	s := &slowSyncs{world: newWorld(t)}
	s.e = s.open(func(o *Options) {
		o.Env.Clock = env.System().Clock
		o.FlushPolicy, o.WALIO = FlushAlways, WALDirect
		o.FileBytes, o.RecycleBytes = 1<<20, recycleBytes
		o.Events = Events{}
	})
	s.l = mustLog(t, s.e, topic(1, 0))
	s.fault.Set(env.FaultHooks{SyncData: func(name string) error {
		if strings.HasSuffix(name, ".wal") {
			time.Sleep(took)
		} else if strings.HasSuffix(name, spareSuffix) {
			s.zeroed.Add(1)
			time.Sleep(time.Duration(s.zeroing.Load()))
			if s.failure.Load() {
				return syscall.EIO
			}
		}
		return nil
	}})
	return s
}

func (s *slowSyncs) produce(t *testing.T, batches, size int, pause time.Duration) {
	for range batches {
		mustAppend(t, s.l, spec{n: 1, size: size})
		must(t, s.e.sync.wait(position(s.e.write.publishedEnd.Load())))
		time.Sleep(pause)
	}
	synctest.Wait()
}

func TestSparesAreZeroedOnlyForFrequentSmallSlowSyncs(t *testing.T) {
	for name, c := range map[string]struct {
		took, pause  time.Duration
		size         int
		recycleBytes int64
		want         bool
	}{
		"cloud disk":   {took: time.Millisecond, size: 1000, want: true},
		"fast disk":    {took: minZeroedSyncTime / 2, size: 1000},
		"light load":   {took: time.Millisecond, size: 1000, pause: 10 * time.Millisecond},
		"large syncs":  {took: time.Millisecond, size: maxZeroedSyncBytes},
		"no recycling": {took: time.Millisecond, size: 1000, recycleBytes: -1},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			const batches = 3 * zeroerWindow
			s := newSlowSyncs(t, c.took, c.recycleBytes)
			s.produce(t, batches, c.size, c.pause)
			if zeroed, overwrites := s.zeroed.Load(), !s.e.zeroer.writerAllocates(); (zeroed > 0) != c.want || overwrites != c.want {
				t.Errorf("%d spares were zeroed; the writer overwrites one: %t", zeroed, overwrites)
			}
			crashed := s.on(s.mem.CrashClone(vfs.CrashCloneCfg{}))
			report, err := Verify(crashed.mem, testDir)
			if err != nil || len(report.Problems) > 0 || report.Torn != "" {
				t.Errorf("%+v, %v", report, err)
			}
			if l, _ := crashed.open(nil).Log(topic(1, 0)); l == nil || l.Ends().Next != batches {
				t.Errorf("records are missing after a power failure: %+v", l)
			}
		})
	}
}

func TestASmallStepOfSortingDoesNotDiscardZeroedFiles(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		s := newSlowSyncs(t, time.Millisecond, 0)
		s.produce(t, 3*zeroerWindow, 16_000, 0)
		s.e.files.limitSpares(1)
		die(t, s.e, s.l)
		if zeroed, kept := s.zeroed.Load(), s.e.Stats().Spares; zeroed < 3 || kept < 2 {
			t.Errorf("%d of %d zeroed files are kept", kept, zeroed)
		}
	})
}

func TestZerosAreBoundedIfFilesEndEarly(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		s := newSlowSyncs(t, time.Millisecond, 0)
		for range 12 {
			s.produce(t, zeroerWindow, 100, 0)
			must(t, s.e.sealActive())
		}
		if n := s.zeroed.Load(); n != 4 {
			t.Errorf("%d files were zeroed for a tenth of a file of records, want 4", n)
		}
	})
}

func TestDeletionsOfOtherLogsDoNotMakeProducersWaitForTheJournal(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		const took = 50 * time.Millisecond
		s := newSlowSyncs(t, took, 0)
		s.zeroing.Store(int64(5 * time.Second))
		s.produce(t, 6*zeroerWindow, 10, 0)
		syncs, allocating := 0, 0
		for i := range 6 {
			other := mustLog(t, s.e, topic(2, int32(i)))
			mustAppend(t, other, spec{size: 20, text: "secret"})
			must(t, s.e.DeleteLogs(other.id))
			for range time.Duration(1+i%3) * maxLogPurgeDelay / took {
				s.produce(t, 1, 10, 0)
				syncs++
				if s.e.zeroer.writerAllocates() {
					allocating++
				}
			}
		}
		if allocating > syncs/100 {
			t.Errorf("%d of %d syncs were of new blocks", allocating, syncs)
		}
		s.produce(t, int(4*maxLogPurgeDelay/took), 10, 0)
		if onDisk(s.world, "secret") {
			t.Error("the deleted records are still on the disk")
		}
	})
}

func TestAFileWithStaleBytesEndsWhenTheNextIsZeroed(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		s := newSlowSyncs(t, 50*time.Millisecond, 0)
		s.zeroing.Store(int64(5 * time.Second))
		s.produce(t, 6*zeroerWindow, 10, 0)
		stale := s.e.write.lastFile.Load()
		u := &s.e.unlink
		u.running.Lock()
		u.logsDeletedAt = time.Now()
		u.purgedUpTo = u.logsDeletedAt
		u.running.Unlock()
		for range 4 * zeroerWindow {
			s.produce(t, 1, 10, 0)
			if s.e.zeroer.writerAllocates() {
				t.Fatal("the writer has no spare")
			}
		}
		if s.e.write.lastFile.Load() == stale {
			t.Error("the file has not ended")
		}
	})
}

func TestASpareThatFailsIsRemovedAndZeroingResumes(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		s := newSlowSyncs(t, time.Millisecond, 0)
		s.failure.Store(true)
		s.produce(t, 2*zeroerWindow, 1000, 0)
		if s.zeroed.Load() == 0 || spareFiles(t, s.world) > 0 || s.e.Stats().Recycled > 0 {
			t.Fatalf("%d attempts have left %d spares: %+v", s.zeroed.Load(), spareFiles(t, s.world), s.e.Stats())
		}
		s.failure.Store(false)
		s.produce(t, 2*zeroerWindow, 1000, 0)
		if s.e.zeroer.writerAllocates() {
			t.Error("no spare is used after the errors have ended")
		}
	})
}
