package log

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
)

// copyOut copies the live records out of a file, and unlinks it.
func copyOut(t *testing.T, e *Engine, id uint32) {
	s := catalog.Step{Kind: catalog.JobReclaim}
	s.Add(e.seal.catalog.Infos[id])
	must(t, errors.Join(e.rewrite.perform(&s, false), e.unlink.run()))
}

// movedRun puts two logs into one sorted file. The second is then copied to another one, and erased in the first.
func movedRun(t *testing.T) (f *sharedFile, stays, moved *Log, first, second uint32) {
	f = &sharedFile{t: t, w: newWorld(t).erasing(sectorBytes)}
	f.e = f.w.open(realBlocks)
	stays, moved = mustLog(t, f.e, topic(1, 0)), mustLog(t, f.e, topic(2, 0))
	for range sharedFrames {
		mustAppend(t, stays, spec{size: 20_000})
		mustAppend(t, moved, spec{size: 20_000})
	}
	must(t, f.e.sealActive())
	copyOut(t, f.e, 1)
	first = f.entry(moved, 1).File
	must(t, errors.Join(moved.AdvanceStart(1), f.e.sealActive()))
	f.passDeadline()
	second = f.entry(moved, 1).File
	if f.entry(stays, 0).File != first || second == first || len(erasureLists(f.w)) != 1 {
		t.Fatalf("setup: files %d and %d, lists %v", first, second, erasureLists(f.w))
	}
	must(t, f.e.sealActive())
	return f, stays, moved, first, second
}

func acceptingRealBlocks(o *Options) { realBlocks(o); o.AcceptCorruption = true }

func TestErasedRunDoesNotHideTheLossOfItsCopy(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		f, _, moved, _, second := movedRun(t)
		w := f.w.crashed(true)
		must(t, w.mem.Remove(f.e.filePath(format.FileSorted, second)))
		e := w.open(acceptingRealBlocks)
		l := e.lookup(moved.id)
		if _, ok := l.FirstHole(); !ok {
			t.Errorf("no hole: ends %+v, %d of %d batches are readable", l.Ends(), len(readAll(t, l, 1, 1<<20)), sharedFrames-1)
		}
	})
}

func TestCorruptionBesideAnErasedRunSparesItsLog(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		f, stays, moved, first, _ := movedRun(t)
		f.overwrite(f.e.filePath(format.FileSorted, first), int64(f.entry(stays, sharedFrames-1).Pos)+1000, []byte("x"))
		if holes := f.w.crashed(true).open(acceptingRealBlocks).lookup(moved.id).Holes(); len(holes) > 0 {
			t.Errorf("the intact log has holes: %+v", holes)
		}
		e := f.w.crashed(true).open(func(o *Options) { acceptingRealBlocks(o); o.OnlyReplicas = []tp{moved.id} })
		if _, ok := e.lookup(stays.id).FirstHole(); !ok {
			t.Error("the corrupt log has no hole")
		}
	})
}

// The commit marker is moved to a sorted file. An abort marker of a later transaction without records follows.
func TestRebuildDoesNotAbortACommittedTransaction(t *testing.T) {
	for _, how := range []string{"erased", "unlinked"} {
		t.Run(how, func(t *testing.T) {
			testwait.Bubble(t, func(t *testing.T) {
				f := &sharedFile{t: t, w: newWorld(t).erasing(map[string]int64{"erased": sectorBytes}[how])}
				f.e = f.w.open(realBlocks)
				l, other := mustLog(t, f.e, topic(1, 0)), mustLog(t, f.e, topic(2, 0))
				mustAppend(t, l, spec{size: 500_000, pid: 7, txn: true})
				must(t, f.e.sealActive())
				endTxn(t, l, kafkaproto.ControlCommit, 7, 0)
				mustAppend(t, other, spec{size: 500_000})
				must(t, f.e.sealActive())
				endTxn(t, l, kafkaproto.ControlAbort, 7, 0)
				mustAppend(t, other, spec{size: 500_000})
				must(t, f.e.sealActive())
				if how == "erased" {
					s := catalog.Step{Kind: catalog.JobSort} // moves only short runs
					s.Add(f.e.seal.catalog.Infos[2])
					must(t, f.e.rewrite.perform(&s, false))
					if f.passDeadline(); len(erasureLists(f.w)) != 1 {
						t.Fatal("setup: nothing was erased")
					}
				} else {
					copyOut(t, f.e, 2)
				}
				must(t, f.e.sealActive())
				want, err := l.Aborted(0, 3)
				must(t, err)
				e := f.w.crashed(true).open(realBlocks)
				must(t, e.sealActive())
				got, err := e.lookup(l.id).Aborted(0, 3)
				if err != nil || !slices.Equal(got, want) {
					t.Errorf("aborted after the rebuild: %+v, before: %+v, %v", got, want, err)
				}
			})
		})
	}
}

func TestReadChecksEachEntryOfAPinnedFile(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		f := &sharedFile{t: t, w: newWorld(t).erasing(sectorBytes)}
		f.e = f.w.open(realBlocks)
		l := mustLog(t, f.e, topic(1, 0))
		for range 4 {
			mustAppend(t, l, spec{size: 100_000})
		}
		out, c := &Read{}, &collector{} // Log.read, paused after it has taken its snapshot
		must(t, l.beginRead(&ReadRequest{UpTo: 4, MaxBytes: 1 << 20}, c))
		must(t, errors.Join(f.e.sealActive(), l.Truncate(2), f.e.sealActive(), f.e.Compact()))
		c.out = out
		defer out.Release()
		if err := c.gather(); errors.Is(err, diskio.ErrUnlinked) {
			return
		}
		if _, err := out.Append(nil); err != nil {
			t.Errorf("the read succeeded with %d bytes, which are invalid: %v", out.Bytes, err)
		}
	})
}

func TestScrubberIgnoresTheListOfAnUnlinkedFile(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		f := newSharedFile(t, 100_000)
		f.delete()
		mustRewrite(t, f.e)
		reports := make(chan *CorruptionError, 100)
		f.e.opts.Events.Corruption = func(c *CorruptionError) { reports <- c }
		var done atomic.Bool
		f.w.fault.Set(env.FaultHooks{ReadAt: func(name string, _ int64) error {
			if name == f.path && !done.Swap(true) { // the scrubber reads the file's header
				if err := errors.Join(f.e.DeleteLogs(f.kept.id), f.e.sealActive(), f.e.unlink.run()); err != nil {
					t.Error(err)
				}
			}
			return nil
		}})
		if scrubbed(t, f.w, f.e); len(reports) > 0 {
			t.Errorf("%d reports, the first: %v", len(reports), <-reports)
		}
	})
}

func TestCloseDoesNotWaitForTheScrubbersPurge(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		f := newSharedFile(t, 100_000)
		f.delete()
		mustRewrite(t, f.e)
		must(t, f.w.mem.Remove(f.path+datafile.ErasedSuffix))
		f.w.fault.Set(env.FaultHooks{ReadAt: func(name string, _ int64) error {
			if name == f.path {
				<-f.e.seal.stopped // a slow read
			}
			return nil
		}})
		f.e.Scrub(ScrubOptions{BytesPerSecond: 1 << 40, Interval: time.Hour, Damaged: func(tp, offset) {}})
		for range 20 {
			f.w.advance(time.Second)
		}
		var closed atomic.Bool
		var wg sync.WaitGroup
		wg.Go(func() { _ = f.e.Close(); closed.Store(true) })
		if f.w.advance(time.Hour); !closed.Load() {
			t.Error("Close hangs")
			f.e.seal.jobs[0]() // ends the test
		}
		wg.Wait()
	})
}

func TestExpiredRecordsKeepTheirDeadlineAfterAFailedErasure(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		f := newSharedFile(t, 200_000)
		for range 120 {
			mustAppend(t, f.kept, spec{size: 200_000})
		}
		read, err := f.removed.Read(ReadRequest{UpTo: 1, MaxBytes: 1 << 20})
		must(t, err)
		f.removed.NoteHighWatermark(sharedFrames)
		f.w.advance(2 * time.Hour)
		must(t, errors.Join(f.e.Retain(), f.e.sealActive()))
		f.w.advance(19 * time.Hour) // for example, the node was stopped
		runJobs(t, f.e)
		read.Release()
		for range 10 {
			f.passDeadline()
		}
		if onDisk(f.w, "secret") {
			t.Error("the records are on the disk after 5 days")
		}
	})
}

// The copy of a partly live frame does not fit. It must not block the files after it.
func TestPurgeSkipsACopyThatDoesNotFit(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		f := &sharedFile{t: t, w: newWorld(t).erasing(sectorBytes)}
		f.e = f.w.open(func(o *Options) { realBlocks(o); o.ReserveBytes = 1 << 20 })
		l := mustLog(t, f.e, topic(1, 0))
		for range 150 {
			mustAppend(t, l, spec{size: 20_000})
		}
		must(t, f.e.sealActive())
		copyOut(t, f.e, 1)
		must(t, errors.Join(l.AdvanceStart(1), f.e.sealActive(), f.e.unlink.run()))
		f.w.fault.Set(env.FaultHooks{FreeBytes: func() uint64 { return 2 << 20 }})
		f.w.advance(13 * time.Hour)
		f.e.disk.check()
		for range 3 {
			_, err := f.e.rewrite.round(false)
			if err != nil {
				t.Errorf("round: %v; %d dead bytes are postponed", err, f.e.seal.catalog.PostponedDead)
			}
		}
	})
}

func TestLowSpaceFallsBackToCopying(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		f := newSharedFile(t, 200_000)
		f.w.fault.Set(env.FaultHooks{PunchHole: func(string) error { return syscall.EPERM }})
		f.delete()
		for range 17 {
			f.w.advance(time.Hour)
			f.e.disk.low.Store(true)
			must(t, errors.Join(f.e.Compact(), f.e.unlink.run()))
		}
		if s := f.e.Stats(); s.Backlog.DeadBytes > 1<<20 {
			t.Errorf("after 17 hours %d bytes are dead and %d live, and the backlog is %d", s.Backlog.DeadBytes, s.LiveBytes, s.Backlog.Reclaim)
		}
	})
}
