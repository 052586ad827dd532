package log

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

// corruptThirdEntry returns the world after a crash, with flipped bits in the log's third entry, and that entry.
func (w *world) corruptThirdEntry(l *Log) (*world, stored.Entry) {
	w.t.Helper()
	l.mu.Lock()
	third := l.unsealed.entries[2]
	l.mu.Unlock()
	crashed := w.mem.CrashClone(vfs.CrashCloneCfg{})
	f, err := crashed.OpenReadWrite(filepath.Join(testDir, walDir, fileName(third.File)))
	if err != nil {
		w.t.Fatal(err)
	}
	if _, err := f.WriteVAt([][]byte{{0xff, 0xff}}, int64(third.Pos)+200); err != nil {
		w.t.Fatal(err)
	}
	_ = f.SyncData()
	_ = f.Close()
	return w.on(crashed), third
}

func TestCorruptSyncedFrameFailsOpenUnlessAccepted(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) { o.FileBytes = 1 << 20 })
		l, other := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))
		for range 5 {
			mustAppend(t, l, spec{n: 2, size: 500})
			mustAppend(t, other, spec{n: 1, size: 100})
			flush(t, e)
		}
		w2, third := w.corruptThirdEntry(l)
		_, _, err := w2.tryOpen(nil)
		var c *CorruptionError
		if !errors.As(err, &c) || !errors.Is(err, ErrCorrupt) || !c.Known || c.Log != l.ID() || c.First != 4 || c.Last != 5 ||
			c.Position != int64(third.Pos)-format.FrameHeaderLen {
			t.Fatalf("start: %v", err)
		}
		for range 2 {
			e2 := w2.open(func(o *Options) { o.AcceptCorruption = true })
			l2, _ := e2.Log(l.ID())
			r, err := l2.Read(ReadRequest{From: 0, UpTo: 100, MaxBytes: 1 << 20})
			if err != nil || r.Next != 4 {
				t.Fatalf("read before the hole: %+v %v", r, err)
			}
			r.Release()
			if _, err := l2.Read(ReadRequest{From: 4, UpTo: 100, MaxBytes: 1 << 20}); !errors.Is(err, ErrCorrupt) {
				t.Fatalf("read in the hole: %v", err)
			}
			if got := len(readAll(t, l2, 6, 1<<20)); got != 2 {
				t.Fatalf("read after the hole: %d batches", got)
			}
			o2, _ := e2.Log(other.ID())
			if got := len(readAll(t, o2, 0, 1<<20)); got != 5 {
				t.Fatalf("other log: %d batches", got)
			}
			closeEngine(t, e2)
		}
	})
}

// A corrupt replica is truncated below the corruption and refetched from another one.
func TestTruncationBelowCorruptionAllowsRefetch(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) { o.FileBytes = 1 << 20 })
		l := mustLog(t, e, topic(1, 0))
		for range 5 {
			mustAppend(t, l, spec{n: 2, size: 500})
			flush(t, e)
		}
		w2, _ := w.corruptThirdEntry(l)
		_, _, err := w2.tryOpen(nil)
		if logs, all := CorruptLogs(err); all || len(logs) != 1 || logs[0] != l.ID() {
			t.Fatalf("corrupt: %v %v of %v", logs, all, err)
		}
		e2 := w2.open(func(o *Options) { o.AcceptCorruption = true })
		l2, _ := e2.Log(l.ID())
		first, ok := l2.FirstHole()
		if !ok || first != 4 {
			t.Fatalf("the first hole: %d %v", first, ok)
		}
		if err := l2.Truncate(first); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if at, ok := l2.FirstHole(); ok {
				t.Errorf("a hole at %d after the truncation", at)
			}
			for l2.Ends().Written < 10 {
				mustAppend(t, l2, spec{n: 2, size: 500})
			}
			if got := len(readAll(t, l2, 0, 1<<20)); got != 5 {
				t.Fatalf("%d batches", got)
			}
			closeEngine(t, e2)
			e2 = w2.open(nil)
			l2, _ = e2.Log(l.ID())
		}
	})
}

func TestUnattributedCorruptionAffectsAllLogs(t *testing.T) {
	known := &CorruptionError{Known: true, Log: topic(1, 0)}
	if _, all := CorruptLogs(errors.Join(known, &CorruptionError{})); !all {
		t.Error("a place without a log")
	}
	if logs, all := CorruptLogs(errors.Join(known, known)); all || len(logs) != 1 {
		t.Errorf("%v %v", logs, all)
	}
	if _, all := CorruptLogs(errors.New("something else")); !all {
		t.Error("no place at all")
	}
}

// A rebuild does not seal a file with a torn tail while it replays it.
func TestCrashRightAfterARebuildHidesNoRecords(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manual)
		l := mustLog(t, e, topic(1, 0))
		mustAppend(t, l, spec{size: 10_000}) // keeps the first WAL file
		must(t, e.sealActive())
		fillForSorting(t, e, "", 1)
		mustRewrite(t, e)
		want := contents(t, e)
		flush(t, e)
		end := position(e.write.publishedEnd.Load())
		w = w.crashed(true)
		f, err := w.mem.OpenReadWrite(e.filePath(format.FileWAL, end.File()))
		must(t, err)
		_, err = f.WriteVAt([][]byte{[]byte("torn tail")}, end.Offset()+1000)
		must(t, errors.Join(err, f.SyncData(), f.Close()))

		var crashed *world
		w.open(func(o *Options) {
			manual(o)
			o.Events.Recovered = func(Recovery) { crashed = w.crashed(false) }
		})
		mustEqual(t, "after the second crash", contents(t, crashed.open(manual)), want)
	})
}

func TestTruncatedSealedFileIsCorruption(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for _, kind := range []format.FileKind{format.FileWAL, format.FileSorted} {
			w := newWorld(t)
			e := w.open(manual)
			fillForSorting(t, e, "", 1)
			cut := topic(2, 0) // its frames are last in both kinds of file
			if kind == format.FileSorted {
				mustRewrite(t, e)
			}
			want := contents(t, e)
			last, _, err := e.index.Before(cut, 20)
			must(t, err)
			closeEngine(t, e)
			path := e.filePath(kind, last.File)
			data, err := w.mem.ReadFile(path)
			must(t, errors.Join(err, w.mem.WriteFileAtomic(path, data[:last.Pos+last.Length-1])))

			_, _, err = w.tryOpen(manual)
			if logs, all := CorruptLogs(err); !errors.Is(err, ErrCorrupt) || all || len(logs) != 1 || logs[0] != cut {
				t.Fatalf("start with a truncated %s file: %v", kind.Suffix(), err)
			}
			closeEngine(t, w.open(func(o *Options) { o.AcceptCorruption = true }))
			e = w.open(manual)
			l := mustLog(t, e, cut)
			if hole, found := l.FirstHole(); !found || hole != last.Base {
				t.Fatalf("hole at %d (%v), want %d", hole, found, last.Base)
			}
			must(t, l.Truncate(last.Base)) // as a replica does that repairs itself
			must(t, e.sealActive())
			if want[cut] = want[cut][:last.Base]; last.Base == 0 {
				delete(want, cut)
			}
			mustEqual(t, "after the repair", contents(t, e), want)
		}
	})
}
