package log

import (
	"errors"
	"math/rand/v2"
	"reflect"
	"strings"
	"syscall"
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// manyBatches appends frames of several small batches each, and returns the next offset.
func manyBatches(t *testing.T, l *Log, frames, batches int) offset {
	next := offset(0)
	for range frames {
		var data []byte
		for i := range batches {
			b := spec{n: 1 + i%3, size: 20 + 7*i}.batch(t)
			b.SetBaseOffset(next)
			next = b.NextOffset()
			data = append(data, b...)
		}
		done := make(chan error, 1)
		a := Append{Data: data, Follower: true, Origin: OriginReplication, Done: func(err error) { done <- err }}
		if _, err := l.Append(a); err != nil {
			t.Fatal(err)
		}
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
	return next
}

// awaitSeals returns when all full files are in the index. Each change of the index invalidates cursors.
func awaitSeals(t *testing.T, e *Engine) {
	flush(t, e)
	if err := e.seal.wait(position(e.write.publishedEnd.Load()).File() - 1); err != nil {
		t.Fatal(err)
	}
}

// countReads counts reads of WAL files. If *failing is not 0, it fails one in that many.
func countReads(w *world, reads *int, failing *int) {
	w.fault.Change(func(h *env.FaultHooks) {
		h.ReadAt = func(string, int64) error {
			*reads++
			if *failing > 0 && *reads%*failing == 0 {
				return syscall.EIO
			}
			return nil
		}
	})
}

// Every read returns the same result with and without a cursor, even after a failed read.
func TestCursorDoesNotChangeReadResults(t *testing.T) {
	testwait.Run(t, "in memory", func(t *testing.T) { compareWithCursor(t, nil, 30, 12) })
	testwait.Run(t, "in the index", func(t *testing.T) { compareWithCursor(t, rewriting, 400, 3) })
}

func compareWithCursor(t *testing.T, options func(*Options), frames, batches int) {
	w := newWorld(t)
	e := w.open(options)
	l := mustLog(t, e, topic(1, 0))
	end := manyBatches(t, l, frames, batches)
	awaitSeals(t, e)
	reads, failing := 0, 0
	countReads(w, &reads, &failing)
	rnd := rand.New(rand.NewPCG(1, 2))
	var cursor Cursor
	from := offset(0)
	failed, lookedAhead := 0, 0
	rounds := scaled(5000)
	for range rounds {
		r := ReadRequest{From: from, UpTo: end, MaxBytes: 1 + rnd.IntN(1200), MinOneBatch: rnd.IntN(4) > 0}
		if rnd.IntN(3) == 0 {
			r.UpTo = min(end, from+offset(rnd.IntN(40)))
		}
		failing = 0
		plain, err := l.Read(r)
		if err != nil {
			t.Fatal(err)
		}
		failing = 1 + rnd.IntN(3)
		r.Cursor = &cursor
		got, err := l.Read(r)
		if err != nil {
			if !errors.Is(err, syscall.EIO) {
				t.Fatal(err)
			}
			failed++
			for _, id := range e.files.ids() { // or the probes of suspect files would fail almost every read
				if f, err := e.files.acquire(id); err == nil {
					f.suspectUntil.Store(0)
					e.files.release(f)
				}
			}
			plain.Release()
			continue
		}
		if got.Next != plain.Next || got.Bytes != plain.Bytes || !reflect.DeepEqual(placesOf(got), placesOf(plain)) {
			t.Fatalf("%+v: with a cursor %+v, without %+v", r, got, plain)
		}
		from = got.Next
		got.Release()
		plain.Release()
		if cursor.ahead != nil && len(cursor.ahead.entries) > 1 {
			lookedAhead++
		}
		if from == end || rnd.IntN(50) == 0 {
			from = offset(rnd.IntN(int(end)))
		}
	}
	if failed == 0 {
		t.Error("no read has failed")
	}
	if options != nil && lookedAhead < rounds/5 {
		t.Errorf("the cursor had entries of the index after %d reads only", lookedAhead)
	}
}

// An old cursor must not read records that compaction by key has removed, although their file still exists. The log no
// longer lists their transaction as aborted.
func TestACursorDoesNotOutliveCompactionByKey(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(rewriting)
		l, err := e.CreateLog(topic(1, 0), byKey)
		if err != nil {
			t.Fatal(err)
		}
		for range 60 {
			write(t, l, w.clock.Now(), "key", strings.Repeat("x", 900))
		}
		if err := e.sealActive(); err != nil {
			t.Fatal(err)
		}
		next := func(from offset, cursor *Cursor) offset {
			r, err := l.Read(ReadRequest{From: from, UpTo: 60, MaxBytes: 1, MinOneBatch: true, Cursor: cursor})
			if err != nil {
				t.Fatal(err)
			}
			defer r.Release()
			return r.Next
		}
		var cursor Cursor
		from := next(next(0, &cursor), &cursor)
		if err := e.Clean(); err != nil {
			t.Fatal(err)
		}
		if got, want := next(from, &cursor), next(from, nil); got != want || want == from+1 {
			t.Errorf("from %d a read goes up to %d with the cursor, and to %d without", from, got, want)
		}
	})
}

// placesOf returns the spans of a read, with adjacent ones merged.
func placesOf(r *Read) []env.Span {
	var out []env.Span
	for _, s := range r.spans {
		if n := len(out); n > 0 && out[n-1].File == s.File && out[n-1].Pos+int64(out[n-1].Len) == s.Pos {
			out[n-1].Len += s.Len
		} else {
			out = append(out, s)
		}
	}
	return out
}

// A reader of single small batches needs one file read for many of them.
func TestCursorSavesFileReads(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(nil)
		l := mustLog(t, e, topic(1, 0))
		const frames, batches = 10, 34
		end := manyBatches(t, l, frames, batches)
		awaitSeals(t, e)
		reads, failing := 0, 0
		countReads(w, &reads, &failing)
		var cursor Cursor
		got := 0
		for from := offset(0); from < end; got++ {
			r, err := l.Read(ReadRequest{From: from, UpTo: end, MaxBytes: 1, MinOneBatch: true, Cursor: &cursor})
			if err != nil {
				t.Fatal(err)
			}
			from = r.Next
			r.Release()
		}
		if got != frames*batches {
			t.Fatalf("%d reads gave one batch each, of %d", got, frames*batches)
		}
		if limit := frames * (1 + batches/maxFollowing); reads > limit {
			t.Errorf("%d batches took %d reads of the file, %d at most were to be", got, reads, limit)
		}
	})
}
