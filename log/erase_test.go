package log

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/stored"
)

func erasureLists(w *world) []string {
	return slices.DeleteFunc(dataFiles(w.mem, testDir), func(path string) bool { return !strings.HasSuffix(path, datafile.ErasedSuffix) })
}

// sharedFile is a sealed WAL file in which the frames of two logs alternate.
type sharedFile struct {
	t             *testing.T
	w             *world
	e             *Engine
	removed, kept *Log
	path          string
	want          map[tp][]modelBatch // the kept log
}

const (
	sharedFrames = 8
	// sectorBytes is a block size with which a frame of 20,000 bytes makes a large hole.
	sectorBytes = 512
)

func realBlocks(o *Options) {
	o.MaintenanceInterval = 1 << 60
	o.FileBytes, o.CompactDeadBytes, o.RecycleBytes = 4<<20, 16<<10, -1
	o.CompactRunBytes = 16 << 10 // the frames count as long runs, so they are not sorted
}

// newSharedFile starts each batch of the removed log with "secret", so that remnants have it.
func newSharedFile(t *testing.T, batchBytes int) *sharedFile {
	f := &sharedFile{t: t, w: newWorld(t).erasing(sectorBytes)}
	f.e = f.w.open(realBlocks)
	f.removed = logWith(t, f.e, 1, LogConfig{Delete: true, RetentionTime: time.Hour, RetentionBytes: -1})
	f.kept = mustLog(t, f.e, topic(2, 0))
	for i := range sharedFrames {
		mustAppend(t, f.removed, spec{size: batchBytes, text: "secret", pid: 7, seq: int32(i), time: testTime.UnixMilli()})
		mustAppend(t, f.kept, spec{size: batchBytes, text: "kept"})
	}
	must(t, f.e.sealActive())
	mustAppend(t, f.kept, spec{size: 1 << 20}) // so that the remnants stay below maxDeadPercent
	must(t, f.e.sealActive())
	f.path = f.e.filePath(format.FileWAL, 1)
	f.want = contents(t, f.e)
	delete(f.want, f.removed.id)
	return f
}

func (f *sharedFile) delete() {
	must(f.t, f.e.DeleteLogs(f.removed.id))
	must(f.t, f.e.sealActive())
}

// passDeadline runs the jobs that are due after half a deletion deadline.
func (f *sharedFile) passDeadline() {
	f.w.advance(DefaultDeletionDeadline/2 + time.Second)
	runJobs(f.t, f.e)
}

func (f *sharedFile) overwrite(path string, off int64, data []byte) {
	h, err := f.w.mem.OpenReadWrite(path)
	must(f.t, err)
	_, err = h.WriteVAt([][]byte{data}, off)
	must(f.t, errors.Join(err, h.SyncData(), h.Close()))
}

func (f *sharedFile) entry(l *Log, o offset) stored.Entry {
	x, _, err := findLogEntry(o, l)
	must(f.t, err)
	return x.Entry
}

func TestErasureCopiesNothing(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		f := newSharedFile(t, 20_000)
		f.delete()
		mustRewrite(t, f.e)
		s := f.e.Stats()
		if atLeast := int64(sharedFrames * (20_000 - 2*sectorBytes)); s.Erased < atLeast || s.Backlog.DeadBytes > sharedFrames*20_000-atLeast {
			t.Errorf("%d bytes are erased and %d dead", s.Erased, s.Backlog.DeadBytes)
		}
		if !onDisk(f.w, "secret") {
			t.Error("the remnants were cleared before the deadline")
		}
		f.passDeadline()
		if s := f.e.Stats(); onDisk(f.w, "secret") || s.Compacted > 0 || len(slices.Collect(f.e.seal.catalog.FilesWithDeletions())) > 0 {
			t.Errorf("after the deadline: %d bytes copied, %d files with deleted records", s.Compacted, len(slices.Collect(f.e.seal.catalog.FilesWithDeletions())))
		}
		mustEqual(t, "erased", contents(t, f.e), f.want)
		if corrupt, _ := scrubbed(t, f.w, f.e); len(corrupt) > 0 {
			t.Errorf("the scrubber found %v", corrupt)
		}
		dump, err := DumpWAL(f.w.mem, f.path, 10_000, 1)
		if err != nil || len(dump.Damage) > 0 || !dump.Frames[0].Erased {
			t.Errorf("dump %+v, %v", dump, err)
		}
		closeEngine(t, f.e)
		if r, err := Verify(f.w.mem, testDir); err != nil || len(r.Problems) > 0 || r.Erased < sharedFrames*20_000 {
			t.Errorf("verification %+v, %v", r, err)
		}
		mustEqual(t, "rebuilt", contents(t, f.w.crashed(true).open(realBlocks)), f.want)
	})
}

func TestErasureStartsWhenEnabledAndSurvivesRestarts(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		f := newSharedFile(t, 20_000)
		f.w.erases = false
		restart := func() {
			closeEngine(t, f.e)
			f.e = f.w.open(realBlocks)
		}
		restart()
		advance := func(to offset) int64 {
			must(t, f.e.lookup(f.removed.id).AdvanceStart(to))
			must(t, f.e.sealActive())
			mustRewrite(t, f.e)
			return f.e.Stats().Erased
		}
		if advance(1); len(erasureLists(f.w)) > 0 {
			t.Fatal("a file was erased before that was enabled")
		}
		if f.e.EnableErasure(); advance(2) == 0 {
			t.Error("nothing was erased")
		}
		if restart(); advance(3) == 0 {
			t.Error("nothing was erased after a restart")
		}
	})
}

func TestExpiredRecordsInLargeWritesHaveNoDelay(t *testing.T) {
	t.Parallel()
	for batchBytes, delayed := range map[int]bool{20_000: true, 200_000: false} {
		testwait.Run(t, fmt.Sprint(batchBytes), func(t *testing.T) {
			f := newSharedFile(t, batchBytes)
			for range 120 { // so that the space is not needed
				mustAppend(t, f.kept, spec{size: batchBytes})
			}
			f.removed.NoteHighWatermark(sharedFrames)
			f.w.advance(2 * time.Hour)
			must(t, errors.Join(f.e.Retain(), f.e.sealActive()))
			f.passDeadline()
			if s := f.e.Stats(); onDisk(f.w, "secret") != delayed || s.Compacted > 0 || s.Backlog.OverdueFiles > 0 {
				t.Errorf("on disk: %v, with %d bytes copied", !delayed, s.Compacted)
			}
			f.w.advance(f.e.opts.ExpiryDelay)
			if f.passDeadline(); onDisk(f.w, "secret") {
				t.Error("the records are on the disk after the delay")
			}
		})
	}
}

func TestOnlyPartlyLiveRunsAreCopied(t *testing.T) {
	t.Parallel()
	for name, remove := range map[string]func(*Log) error{
		"log start offset": func(l *Log) error { return l.AdvanceStart(1) },
		"truncation":       func(l *Log) error { return l.Truncate(2) },
	} {
		for _, size := range []int{6, 24, 3000} { // a batch with 24 bytes is as long as a sync mark
			testwait.Run(t, fmt.Sprint(name, size), func(t *testing.T) {
				f := newSharedFile(t, 20_000)
				f.delete()
				l := mustLog(t, f.e, topic(3, 0))
				var frame []byte
				for i, text := range []string{"head", "middle", "tail"} {
					b := spec{size: size, text: text}.batch(t)
					b.SetBaseOffset(offset(i))
					frame = append(frame, b...)
				}
				mustAppend(t, f.kept, spec{size: 100_000})
				queued := make(chan struct{}) // so that no sync mark separates the next two frames
				must(t, f.e.queue.push(item{noSync: true, build: func() []byte { <-queued; return nil }}))
				_, err := l.Append(Append{Data: frame, Follower: true, Origin: OriginReplication})
				must(t, err)
				_, err = f.kept.Append(Append{Data: spec{size: 100_000}.batch(t)})
				must(t, err)
				close(queued)
				must(t, errors.Join(f.e.sealActive(), remove(l), f.e.sealActive()))
				want := contents(t, f.e)
				f.passDeadline()
				if copied := f.e.Stats().Compacted; onDisk(f.w, "head") && onDisk(f.w, "tail") || copied != l.Size() {
					t.Errorf("%d bytes were copied for a log of %d", copied, l.Size())
				}
				mustEqual(t, "rebuilt", contents(t, f.w.crashed(true).open(realBlocks)), want)
			})
		}
	}
}

func TestRebuildKeepsTheProducersOfErasedFrames(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		f := newSharedFile(t, 20_000)
		mustAppend(t, f.removed, spec{})
		must(t, errors.Join(f.removed.AdvanceStart(sharedFrames), f.e.sealActive(), f.e.Compact()))
		if f.e.Stats().Erased == 0 {
			t.Fatal("nothing was erased")
		}
		l := f.w.crashed(true).open(realBlocks).lookup(f.removed.id)
		if p, ok := l.Producer(7); !ok || p.LastSequence != sharedFrames-1 {
			t.Errorf("producer %+v", p)
		}
	})
}

// A crash may leave a listed range in any state, and the rebuilt index does not know whether it was cleared.
func TestCrashDuringErasureLosesNothingAndKeepsTheDeadline(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		f := newSharedFile(t, 20_000)
		f.delete()
		rng := rand.New(rand.NewPCG(1, 1))
		var mu sync.Mutex
		var disks []*env.MemFS
		crash := func(string) error {
			mu.Lock()
			defer mu.Unlock()
			disks = append(disks, f.w.mem.Crash(survives(rng), rng))
			return nil
		}
		f.w.fault.Set(env.FaultHooks{PunchHole: crash, SyncData: crash, Create: crash, SyncDir: crash})
		mustRewrite(t, f.e)
		f.passDeadline()
		must(t, f.e.DeleteLogs(f.kept.id))
		live := len(disks)
		mustRewrite(t, f.e)
		f.w.fault.Set(env.FaultHooks{})
		if live < 2*sharedFrames || len(erasureLists(f.w)) > 0 {
			t.Fatalf("%d crash points; lists of removed files: %v", live, erasureLists(f.w))
		}
		for i, disk := range disks {
			inOrder(t, fmt.Sprint("crash ", i), f.w.on(disk))
			for _, loseIndex := range []bool{false, true} {
				g := &sharedFile{t: t, w: f.w.on(disk).crashed(loseIndex)}
				g.e = g.w.open(realBlocks)
				if got := contents(t, g.e); len(got) > 0 || i < live-2 {
					mustEqual(t, fmt.Sprint("crash ", i), got, f.want)
				}
				if g.passDeadline(); onDisk(g.w, "secret") || !g.e.Holds(f.kept.id) && len(erasureLists(g.w)) > 0 {
					t.Errorf("crash %d, index lost %v: deleted records or lists remain", i, loseIndex)
				}
				closeEngine(t, g.e)
			}
		}
	})
}

func TestCorruptionIsNotTakenForErasure(t *testing.T) {
	t.Parallel()
	for name, corrupt := range map[string]func(f *sharedFile){
		"missing list": func(f *sharedFile) { must(f.t, f.w.mem.Remove(f.path+datafile.ErasedSuffix)) },
		"corrupt list": func(f *sharedFile) { f.overwrite(f.path+datafile.ErasedSuffix, 19, []byte{0x7f}) }, // in the first range
		"list of another file": func(f *sharedFile) {
			l, err := datafile.ReadErasureList(f.w.mem.Open, f.path, format.SaltOf(f.e.files.directory, 1))
			must(f.t, errors.Join(err, f.w.mem.WriteFileAtomic(f.path+datafile.ErasedSuffix, l.Encode(format.SaltOf(f.e.files.directory, 2)))))
		},
		"zeros between two erased ranges": func(f *sharedFile) {
			e := f.entry(f.kept, 3)
			f.overwrite(f.path, int64(e.Pos)-format.FrameHeaderLen, make([]byte, format.FrameHeaderLen+e.Length))
		},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			f := newSharedFile(t, 100_000)
			f.delete()
			mustRewrite(t, f.e)
			f.passDeadline() // until the remnants are cleared, the holes may cover only the values' padding of zeros
			corrupt(f)
			must(t, f.w.mem.SyncDir(f.e.files.dir))
			if _, _, err := f.w.crashed(true).tryOpen(realBlocks); !errors.Is(err, ErrCorrupt) {
				t.Errorf("rebuild: %v", err)
			}
			if r, err := Verify(f.w.crashed(false).mem, testDir); err != nil || len(r.Problems) == 0 ||
				strings.Contains(r.Problems[0].Error(), datafile.ErasedSuffix) != strings.Contains(name, "list") {
				t.Errorf("verification found %v: %v", r.Problems, err)
			}
			reports := make(chan *CorruptionError, 100)
			f.e.opts.Events.Corruption = func(c *CorruptionError) { reports <- c }
			if scrubbed(t, f.w, f.e); len(reports) == 0 {
				t.Error("the scrubber found nothing")
			}
		})
	}
}

// Without its list, a file would fail the next rebuild of the index.
func TestScrubberReplacesAFileWithoutItsList(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		f := newSharedFile(t, 100_000)
		f.delete()
		mustRewrite(t, f.e)
		f.passDeadline()
		must(t, f.w.mem.Remove(f.path+datafile.ErasedSuffix))
		scrubbed(t, f.w, f.e)
		f.passDeadline()
		must(t, f.w.mem.SyncDir(f.e.files.dir))
		mustEqual(t, "rebuilt", contents(t, f.w.crashed(true).open(realBlocks)), f.want)
	})
}

// The files of earlier releases have no frame map.
func TestErasureReadsAFileOnlyWithoutItsFrameMap(t *testing.T) {
	t.Parallel()
	for _, mapped := range []bool{true, false} {
		testwait.Run(t, fmt.Sprint(mapped), func(t *testing.T) {
			f := newSharedFile(t, 20_000)
			if !mapped {
				setIndexKey(t, f.e, indexkey.OfFile(indexkey.Frames, 1), nil)
			}
			reads := 0
			f.w.fault.Set(env.FaultHooks{ReadAt: func(name string, _ int64) error {
				if name == f.path {
					reads++
				}
				return nil
			}})
			for _, start := range []offset{2, 4} {
				erased := f.e.Stats().Erased
				must(t, errors.Join(f.removed.AdvanceStart(start), f.e.sealActive()))
				reads = 0
				if must(t, f.e.Compact()); f.e.Stats().Erased == erased || reads > 0 != (!mapped && start == 2) {
					t.Errorf("start %d: %d reads, and %d bytes erased", start, reads, f.e.Stats().Erased-erased)
				}
			}
		})
	}
}

func TestFrameMapHasFramesThatDiedBeforeTheSeal(t *testing.T) {
	t.Parallel()
	e := newWorld(t).open(realBlocks)
	for n, remove := range []func(*Log) error{
		func(l *Log) error { return l.Truncate(1) },
		func(l *Log) error { return l.AdvanceStart(1) },
		func(l *Log) error { return e.DeleteLogs(l.id) },
	} {
		l := mustLog(t, e, topic(n, 0))
		mustAppend(t, l, spec{size: 20_000})
		mustAppend(t, l, spec{size: 20_000})
		must(t, remove(l))
	}
	must(t, e.sealActive())
	v, err := rawIndex(e.index).Get(indexkey.OfFile(indexkey.Frames, 1))
	must(t, err)
	if frames, err := stored.DecodeFrameMap(v); err != nil || len(frames) != 6 {
		t.Errorf("%d frames, %v", len(frames), err)
	}
}

func TestErasureDoesNotMapCorruption(t *testing.T) {
	t.Parallel()
	for name, at := range map[string]int64{"magic": 0, "kind": 5, "length": 85} {
		testwait.Run(t, name, func(t *testing.T) {
			f := newSharedFile(t, 20_000)
			setIndexKey(t, f.e, indexkey.OfFile(indexkey.Frames, 1), nil)
			f.overwrite(f.path, int64(f.entry(f.removed, 3).Pos)-format.FrameHeaderLen+at, []byte{2})
			f.delete()
			var reported error
			f.e.opts.Events.Trouble = func(_ string, err error) { reported = err }
			f.w.fault.Set(env.FaultHooks{PunchHole: func(string) error { t.Error("a hole was punched"); return nil }})
			f.passDeadline()
			if !errors.Is(reported, ErrCorrupt) || onDisk(f.w, "secret") {
				t.Errorf("reported %v; the file should have been copied", reported)
			}
			mustEqual(t, "copied", contents(t, f.e), f.want)
		})
	}
}

func TestErasureWaitsForReaders(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		f := newSharedFile(t, 20_000)
		stale := f.entry(f.removed, 3)
		read, err := f.removed.Read(ReadRequest{UpTo: sharedFrames, MaxBytes: 1 << 20})
		must(t, err)
		before, err := read.Append(nil)
		must(t, err)
		f.delete()
		mustRewrite(t, f.e)
		if after, err := read.Append(nil); err != nil || !bytes.Equal(after, before) {
			t.Fatalf("the bytes of a read have changed: %v", err)
		}
		read.Release()
		f.w.advance(busyRetryDelay + time.Second)
		if mustRewrite(t, f.e); f.e.Stats().Erased == 0 {
			t.Error("erasure has not resumed")
		}
		for _, when := range []string{"open", "closed"} {
			if _, err := f.e.files.acquireFor(&stale); !errors.Is(err, diskio.ErrUnlinked) {
				t.Errorf("an erased entry of a file that is %s: %v", when, err)
			}
			f.e.files.maxOpen = 0
			f.e.files.closeExcess()
		}
		mustEqual(t, "erased", contents(t, f.e), f.want)
	})
}

func TestFilesThatCannotBeErasedAreCopiedByTheDeadline(t *testing.T) {
	t.Parallel()
	for name, prevent := range map[string]func(f *sharedFile){
		"unsupported": func(f *sharedFile) { f.w.mem.SetHoleAlignment(0) },
		"I/O error": func(f *sharedFile) {
			f.w.fault.Set(env.FaultHooks{PunchHole: func(string) error { return syscall.EIO }})
		},
		"stalled reader": func(f *sharedFile) {
			read, err := f.removed.Read(ReadRequest{UpTo: 1, MaxBytes: 1 << 20})
			must(f.t, err)
			f.t.Cleanup(read.Release)
		},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			f := newSharedFile(t, 20_000)
			prevent(f)
			f.delete()
			for range 23 {
				f.w.advance(time.Hour)
				runJobs(t, f.e)
			}
			if onDisk(f.w, "secret") {
				t.Error("the records are still on the disk")
			}
			mustEqual(t, "rebuilt", contents(t, f.w.crashed(true).open(realBlocks)), f.want)
		})
	}
}

// linkedFS gives every file a second link while linked is set.
type linkedFS struct {
	env.FS
	linked *atomic.Bool
}

func (f linkedFS) OpenReadWrite(name string) (env.File, error) {
	if f.linked.Load() {
		return nil, env.ErrHardLinked
	}
	return f.FS.OpenReadWrite(name)
}

func TestHardLinkedFileWaitsUntilTheLinkIsRemoved(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		f := newSharedFile(t, 200_000)
		closeEngine(t, f.e)
		var linked atomic.Bool
		linked.Store(true)
		f.e = f.w.open(func(o *Options) { realBlocks(o); o.Env.FS = linkedFS{o.Env.FS, &linked} })
		f.delete()
		for range 3 {
			f.passDeadline()
		}
		if s := f.e.Stats(); s.Compacted+s.Erased > 0 || s.Backlog.OverdueFiles != 1 {
			t.Errorf("%d bytes are copied and %d erased, and %d files overdue", s.Compacted, s.Erased, s.Backlog.OverdueFiles)
		}
		linked.Store(false)
		f.w.advance(2 * retryDelay)
		if runJobs(t, f.e); onDisk(f.w, "secret") {
			t.Error("erasure has not resumed")
		}
	})
}

// Readers race with the erasure of the very frames that they look up.
func TestReadsDuringErasureAreIntact(t *testing.T) {
	t.Parallel()
	w := newWorld(t).erasing(8)
	e := w.open(func(o *Options) { manual(o); o.CompactRunBytes, o.CompactDeadBytes = 1, 100 })
	l, kept := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))
	batches := offset(scaled(300))
	for range batches {
		mustAppend(t, l, spec{size: 300})
		mustAppend(t, kept, spec{size: 900})
	}
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			for from := l.Ends().Start; from < batches; from = l.Ends().Start {
				read, err := l.Read(ReadRequest{From: from, UpTo: batches, MaxBytes: 1000})
				if err == nil {
					_, err = read.Append(nil)
					read.Release()
				}
				if err != nil && !errors.Is(err, kafkaproto.ErrOffsetOutOfRange) {
					t.Errorf("read at %d: %v", from, err)
					return
				}
			}
		})
	}
	for start := range batches {
		w.clock.Advance(2 * busyRetryDelay)
		if err := errors.Join(l.AdvanceStart(start+1), e.sealActive(), e.Compact()); err != nil {
			t.Error(err)
		}
	}
	readers.Wait()
	if e.Stats().Erased == 0 {
		t.Error("nothing was erased")
	}
}
