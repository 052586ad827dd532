package log

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

func largeWALFiles(o *Options) {
	manual(o)
	o.FileBytes = 8 << 20
}

func acceptingCorruption(o *Options) {
	largeWALFiles(o)
	o.AcceptCorruption = true
}

// appendDurably appends one record of the given size, and returns its entry.
func appendDurably(t *testing.T, l *Log, size int) stored.Entry {
	t.Helper()
	mustAppend(t, l, spec{size: size})
	flush(t, l.e)
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.unsealed.entries[len(l.unsealed.entries)-1]
}

func overwriteWAL(t *testing.T, w *world, file uint32, pos int64, data []byte) {
	t.Helper()
	f, err := w.mem.OpenReadWrite(filepath.Join(testDir, walDir, fileName(file)))
	must(t, err)
	_, err = f.WriteVAt([][]byte{data}, pos)
	must(t, errors.Join(err, f.SyncData(), f.Close()))
}

func mustBeNamed(t *testing.T, err error, id tp) {
	t.Helper()
	if logs, all := CorruptLogs(err); !errors.Is(err, ErrCorrupt) || !all && !slices.Contains(logs, id) {
		t.Fatalf("log %s has lost records, but the error names only %v: %v", id, logs, err)
	}
}

func TestCorruptRangeOverSeveralFramesMayAffectAnyLog(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(largeWALFiles)
		first, second := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))
		hit := appendDurably(t, first, 1000)
		appendDurably(t, second, 100)
		appendDurably(t, first, 5000)
		appendDurably(t, first, 100)
		w = w.crashed(false)
		overwriteWAL(t, w, hit.File, int64(hit.Pos)+500, bytes.Repeat([]byte{0xff}, 4096))
		_, _, err := w.tryOpen(largeWALFiles)
		mustBeNamed(t, err, second.id)
	})
}

func TestCorruptFrameHeaderDoesNotBlameAnotherLog(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(largeWALFiles)
		l, other := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(1, 1))
		hit := appendDurably(t, l, 100)
		appendDurably(t, other, 100)
		w = w.crashed(false)
		const lowByteOfPartition = 51
		overwriteWAL(t, w, hit.File, int64(hit.Pos)-format.FrameHeaderLen+lowByteOfPartition, []byte{1})
		_, _, err := w.tryOpen(largeWALFiles)
		mustBeNamed(t, err, l.id)
	})
}

// failNthRead makes one read of a WAL file fail, and returns whether that read has happened.
func failNthRead(w *world, nth int) (failed func() bool) {
	var reads atomic.Int64
	w.fault.Set(env.FaultHooks{ReadAt: func(string, int64) error {
		if reads.Add(1) == int64(nth) {
			return syscall.EIO
		}
		return nil
	}})
	return func() bool { return reads.Load() >= int64(nth) }
}

func TestReadErrorAfterAcceptedCorruptionDiscardsNothing(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		base := newWorld(t)
		e := base.open(largeWALFiles)
		l, other := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))
		hit := appendDurably(t, l, 1000)
		for range 3 {
			appendDurably(t, other, 100)
		}
		base = base.crashed(false)
		overwriteWAL(t, base, hit.File, int64(hit.Pos)+500, []byte{0xff})
		for nth := 1; ; nth++ {
			w := base.crashed(false)
			failed := failNthRead(w, nth)
			if e, _, err := w.tryOpen(acceptingCorruption); err == nil {
				closeEngine(t, e)
			}
			if !failed() {
				return
			}
			w.fault.Set(env.FaultHooks{})
			if end := mustLog(t, w.open(acceptingCorruption), other.id).Ends().Written; end != 3 {
				t.Fatalf("after read %d has failed, the intact log ends at %d, want 3", nth, end)
			}
		}
	})
}

func TestVerifyDoesNotTakeAReadErrorForATornTail(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		l := mustLog(t, w.open(largeWALFiles), topic(1, 0))
		appendDurably(t, l, 128<<10) // more than the first read of a scanner
		w = w.crashed(false)
		for nth := 1; ; nth++ {
			failed := failNthRead(w, nth)
			report, err := Verify(w.fault, testDir)
			if !failed() {
				return
			}
			if err == nil && len(report.Problems) == 0 {
				t.Errorf("read %d has failed, but the report has no problem: %+v", nth, report)
			}
		}
	})
}

func TestAcceptedLossOfTheFirstRecordsIsAHole(t *testing.T) {
	t.Parallel()
	for _, creationToo := range []bool{false, true} {
		t.Run(fmt.Sprint("creation lost: ", creationToo), func(t *testing.T) {
			testwait.Bubble(t, func(t *testing.T) {
				w := newWorld(t)
				e := w.open(largeWALFiles)
				from := position(e.write.publishedEnd.Load()).Offset()
				l := mustLog(t, e, topic(1, 0))
				hit := appendDurably(t, l, 100)
				appendDurably(t, l, 100)
				appendDurably(t, l, 100)
				w = w.crashed(false)
				if !creationToo {
					from = int64(hit.Pos)
				}
				overwriteWAL(t, w, hit.File, from, make([]byte, int64(hit.Pos+hit.Length)-from))
				for _, options := range []func(*Options){acceptingCorruption, largeWALFiles} {
					e = w.open(options)
					l, ok := e.Log(l.id)
					if !ok {
						t.Fatal("the log was deleted with its intact records")
					}
					if hole, found := l.FirstHole(); !found || hole != 0 || len(readAll(t, l, 1, 1<<20)) != 2 {
						t.Fatalf("hole at %d (%v), ends %+v", hole, found, l.Ends())
					}
					closeEngine(t, e)
				}
			})
		})
	}
}

// A follower of a compacted topic appends batches with offset gaps. The gap after a lost frame must not hide the loss.
func TestAcceptedLossBeforeAnOffsetGapIsAHole(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(largeWALFiles)
		l := mustLog(t, e, topic(1, 0))
		appendDurably(t, l, 100)
		lost := appendDurably(t, l, 100)
		afterGap := spec{size: 100}.batch(t)
		afterGap.SetBaseOffset(7)
		_, err := l.Append(Append{Data: afterGap, Follower: true, Origin: OriginReplication})
		must(t, err)
		flush(t, e)
		appendDurably(t, l, 100)
		w = w.crashed(false)
		overwriteWAL(t, w, lost.File, int64(lost.Pos), make([]byte, lost.Length))
		for _, options := range []func(*Options){acceptingCorruption, largeWALFiles} {
			e = w.open(options)
			l, _ := e.Log(l.id)
			if hole, found := l.FirstHole(); !found || hole != 1 || len(readAll(t, l, 2, 1<<20)) != 2 {
				t.Fatalf("hole at %d (%v), ends %+v; want only offset 1 to be lost", hole, found, l.Ends())
			}
			closeEngine(t, e)
		}
	})
}

// unsealedFiles returns the disk after a crash that left three unsealed files, with one record of topic 1 each.
func unsealedFiles(t *testing.T) (*world, [3]stored.Entry) {
	w := newWorld(t)
	closeEngine(t, w.open(largeWALFiles)) // so that the index is not empty
	e := w.open(func(o *Options) {
		largeWALFiles(o)
		o.FileBytes, o.UnsealedMaxBytes = 4<<10, 1<<20
	})
	l := mustLog(t, e, topic(1, 0))
	var entries [3]stored.Entry
	var crashed *world
	must(t, e.seal.runJob(func() error { // which keeps the sealer busy
		for i := range entries {
			entries[i] = appendDurably(t, l, 3000)
		}
		mustLog(t, e, topic(2, 0)) // proves that the last record is durable
		crashed = w.crashed(false)
		return nil
	}))
	return crashed, entries
}

func TestAcceptedLossOfAnUnsealedFileIsAHole(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w, entries := unsealedFiles(t)
		must(t, w.mem.Remove(filepath.Join(testDir, walDir, fileName(entries[1].File))))
		l := mustLog(t, w.open(acceptingCorruption), topic(1, 0))
		if hole, found := l.FirstHole(); !found || hole != 1 || l.Ends().Written != 3 {
			t.Fatalf("hole at %d (%v), ends %+v", hole, found, l.Ends())
		}
	})
}

func TestAcceptedCorruptionOfTheNewestFileHeaderKeepsItsRecords(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(largeWALFiles)
		l := mustLog(t, e, topic(1, 0))
		must(t, e.sealActive())
		hit := appendDurably(t, l, 100)
		appendDurably(t, l, 100)
		w = w.crashed(false)
		overwriteWAL(t, w, hit.File, 0, make([]byte, format.FileHeaderLen+format.FrameHeaderLen))
		_, _, err := w.tryOpen(largeWALFiles)
		mustBeNamed(t, err, l.id)
		for _, options := range []func(*Options){acceptingCorruption, largeWALFiles} {
			e = w.open(options)
			if n := len(readAll(t, mustLog(t, e, l.id), 0, 1<<20)); n != 2 {
				t.Fatalf("%d of 2 intact records are left", n)
			}
			closeEngine(t, e)
		}
	})
}

func TestUnreadableIndexIsNotDeleted(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for _, cause := range []error{syscall.ENOMEM, syscall.ESTALE, syscall.ETIMEDOUT} {
			w := newWorld(t)
			closeEngine(t, w.open(manual))
			w.fault = env.NewFaultFS(ioErrorFS{w.mem, func(op, path string) error {
				if op == "open" && fileClass(path) == "MANIFEST" {
					return cause
				}
				return nil
			}})
			e, _, err := w.tryOpen(func(o *Options) {
				o.Events.IndexRebuilt = func(reason error) { t.Errorf("the index was deleted: %v", reason) }
			})
			if err == nil {
				closeEngine(t, e)
			}
			if !errors.Is(err, cause) {
				t.Errorf("the start returned %v, want %v", err, cause)
			}
		}
	})
}

func TestCrashLoopAccumulatesNoFiles(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manual)
		appendDurably(t, mustLog(t, e, topic(1, 0)), 100)
		w = w.crashed(false)
		for start := range 45 {
			var crashed *world
			e := w.open(func(o *Options) {
				manual(o)
				o.Events.Recovered = func(Recovery) { crashed = w.crashed(false) }
			})
			if start >= 12 { // the first crashes come before the sealer runs
				must(t, w.mem.SyncDir(filepath.Join(testDir, walDir))) // only the process ends, so removed files do not return
				crashed = w.crashed(false)
			}
			closeEngine(t, e)
			w = crashed
			names, err := w.mem.List(filepath.Join(testDir, walDir))
			if must(t, err); e.Recovery().Files > 5 || start >= 12 && len(names) > maxEmptyFiles+7 {
				t.Fatalf("start %d read %d files, and left %d", start, e.Recovery().Files, len(names))
			}
		}
		if n := len(readAll(t, mustLog(t, w.open(manual), topic(1, 0)), 0, 1<<20)); n != 1 {
			t.Fatalf("%d records are left", n)
		}
	})
}
