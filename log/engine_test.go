package log

import (
	"fmt"
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/format"
)

func TestAppendsAreReadableAfterRestart(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(nil)
		for i := range 200 {
			l := mustLog(t, e, topic(1+i%3, int32(i%2)))
			mustAppend(t, l, spec{n: 1 + i%4, size: 300, time: int64(i), text: "x"})
		}
		check := func(e *Engine) {
			t.Helper()
			for i := range 6 {
				l, ok := e.Log(topic(1+i%3, int32(i%2)))
				if !ok {
					t.Fatal("log is gone")
				}
				next := offset(0)
				for _, b := range readAll(t, l, 0, 2000) {
					if b.BaseOffset() != next {
						t.Fatalf("batch at %d, want %d", b.BaseOffset(), next)
					}
					next = b.NextOffset()
				}
				if ends := l.Ends(); ends.Next != next || ends.Written != next {
					t.Fatalf("ends %+v, read up to %d", ends, next)
				}
			}
		}
		check(e)
		testwait.Idle(t, "seal", func() bool { return e.Stats().Seals > 0 })
		closeEngine(t, e)
		e = w.open(nil)
		check(e)
		if r := e.Recovery(); !r.Clean {
			t.Fatalf("not clean: %+v", r)
		}
	})
}

// A deletion must free space without further writes that would seal a file, because the disk may be full.
func TestDeletionFreesSpaceWithoutFurtherWrites(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(nil)
		l := mustLog(t, e, topic(1, 0))
		for range 40 {
			mustAppend(t, l, spec{size: 1000})
		}
		if err := e.sealActive(); err != nil {
			t.Fatal(err)
		}
		files := e.Stats().WALFiles
		for _, to := range []offset{10, 40} {
			if err := l.AdvanceStart(to); err != nil {
				t.Fatal(err)
			}
		}
		if err := e.unlink.run(); err != nil {
			t.Fatal(err)
		}
		if s := e.Stats(); s.Unlinks < 2 || s.WALFiles >= files {
			t.Errorf("%d files were removed; there are %d, before %d", s.Unlinks, s.WALFiles, files)
		}
	})
}

// Every file keeps records of another log, so none can be unlinked. The size of the directory must fall all the same, and compaction must know.
func TestDeletedLogLowersSizeWithoutFurtherWrites(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		e := newWorld(t).open(nil)
		gone, stays := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))
		for range 2 * e.opts.FileBytes / 1000 {
			mustAppend(t, gone, spec{size: 1000})
			mustAppend(t, stays, spec{size: 1000})
			must(t, e.sealActive())
		}
		before := e.Stats().Size
		must(t, e.DeleteLogs(gone.ID()))
		must(t, e.unlink.run())
		if size := e.Stats().Size; size != before/2 {
			t.Errorf("the directory has %d bytes, and had %d", size, before)
		}
	})
}

// Many WAL files may be started between an unlink record and the removal of its files, and these still list them.
func TestSlowlyUnlinkedFilesAreNotReportedMissing(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(rewriting)
		l, beside := mustLog(t, e, topic(1, 0)), mustLog(t, e, topic(2, 0))
		for range 4 {
			mustAppend(t, l, spec{size: 1000})
			mustAppend(t, beside, spec{size: 1000})
			if err := e.sealActive(); err != nil {
				t.Fatal(err)
			}
		}
		mustRewrite(t, e) // so that a sorted file is unlinked too
		for _, dying := range []*Log{l, beside} {
			mustAppend(t, dying, spec{size: 10})
			if err := dying.AdvanceStart(dying.Ends().Next); err != nil {
				t.Fatal(err)
			}
		}
		if err := e.sealActive(); err != nil {
			t.Fatal(err)
		}
		gone := e.seal.dead()
		sorted := false
		for _, f := range e.seal.sealedFiles(true) {
			sorted = sorted || f.Kind == format.FileSorted && f.Live == 0
		}
		if len(gone) < 2 || !sorted {
			t.Fatalf("files that may go: %v, a sorted one among them: %v", gone, sorted)
		}
		if err := e.unlink.checkpoint(e.unlink.describe(gone), false); err != nil {
			t.Fatal(err)
		}
		for range 4 {
			mustAppend(t, l, spec{size: 1000})
			if err := e.sealActive(); err != nil {
				t.Fatal(err)
			}
		}
		flush(t, e)
		want := contents(t, e)
		for _, id := range gone {
			if err := e.files.unlink(id); err != nil {
				t.Fatal(err)
			}
		}
		if err := w.mem.SyncDir(e.files.dir); err != nil {
			t.Fatal(err)
		}
		for _, lost := range []bool{false, true} {
			mustEqual(t, fmt.Sprint("index lost ", lost), contents(t, w.crashed(lost).open(rewriting)), want)
		}
	})
}
