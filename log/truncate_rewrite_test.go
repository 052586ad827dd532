package log

import (
	"fmt"
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/stored"
)

// A log is truncated while its records are being copied to a sorted file. The index reflects the truncation only once
// its WAL file is sealed, so the installed file has an entry with both valid and truncated batches.
func TestTruncationDuringCompaction(t *testing.T) {
	for _, at := range []int{1, 7, 40, 41, 79} {
		testwait.Run(t, fmt.Sprint(at), func(t *testing.T) { cutDuringCompaction(t, offset(at)) })
	}
}

func cutDuringCompaction(t *testing.T, at offset) {
	w := newWorld(t)
	e := w.open(rewriting)
	const late = 1 << 40 // timestamp of the truncated records
	for i := range 40 {
		for n := 1; n <= 6; n++ {
			s := spec{n: 2, size: 60, text: fmt.Sprintf("%d of %d", i, n), time: int64(i)}
			if offset(2*i) >= at {
				s.time = late
			}
			mustAppend(t, mustLog(t, e, topic(n, 0)), s)
		}
	}
	if err := e.sealActive(); err != nil {
		t.Fatal(err)
	}
	cut := func() {
		for n := 1; n <= 3; n++ { // the others stay as they are
			l := mustLog(t, e, topic(n, 0))
			if err := l.Truncate(at); err != nil {
				t.Fatal(err)
			}
			if ends := l.Ends(); ends.Next != at&^1 {
				t.Fatalf("truncated at %d the log ends at %d", at, ends.Next)
			}
			for i := range 4 * min(n-1, 1) { // none, some, and more than were truncated
				mustAppend(t, l, spec{n: 1 + 24*(n-2), size: 10, text: fmt.Sprint("after the truncation ", i), time: int64(100 + i)})
			}
		}
	}
	// Do the rewriter's work, with the truncation just before the copies become valid.
	c := &e.rewrite
	from, _, _ := c.pick(nil)
	plan, err := c.plan(from)
	tasks := plan.tasks
	if err != nil || len(tasks) < 3 {
		t.Fatalf("%d moves, %v", len(tasks), err)
	}
	f, err := newJob(e, from.Kind, false).write(tasks, from.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	if err := e.sealActive(); err != nil {
		t.Fatal(err)
	}
	cut()
	want := contents(t, e)
	err = e.seal.runJob(func() error {
		_, err := e.seal.install([]*sortedFile{f})
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	check := func(what string, e *Engine) {
		t.Helper()
		mustEqual(t, what, contents(t, e), want)
		for n := 1; n <= 3; n++ {
			l, _ := e.Log(topic(n, 0))
			if f, ok, err := l.FindTimestamp(kafkaproto.Timestamp(late), 1<<60); ok || err != nil {
				t.Errorf("%s: log %d: a truncated record is found by its time, %+v, %v", what, n, f, err)
			}
		}
	}
	check("when the copies count", e)
	for n := 1; n <= 3; n++ { // like a follower that has to restart at that offset
		l, _ := e.Log(topic(n, 0))
		if err := l.Truncate(at &^ 1); err != nil {
			t.Fatal(err)
		}
		if ends := l.Ends(); ends.Next != at&^1 {
			t.Errorf("truncated at %d the log ends at %d", at&^1, ends.Next)
		}
		batches := want[topic(n, 0)]
		for len(batches) > 0 && batches[len(batches)-1].last >= at&^1 {
			batches = batches[:len(batches)-1]
		}
		if want[topic(n, 0)] = batches; len(batches) == 0 {
			delete(want, topic(n, 0))
		}
	}
	check("after the second truncation", e)
	lost, kept := w.crashed(true), w.crashed(false)
	if err := e.sealActive(); err != nil {
		t.Fatal(err)
	}
	check("when the truncations are sealed", e)
	for what, w := range map[string]*world{"after a crash": kept, "with a rebuilt index": lost, "after another crash": w.crashed(false)} {
		again := w.open(rewriting)
		check(what, again)
	}
}

// The log start offset may be inside a batch at which the log is truncated. The remainder of the frame is then below
// the start offset, and must leave the index when the rest of its run is truncated too.
func TestTruncatedEntryBelowLogStartIsNotIndexed(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) { rewriting(o); o.FileBytes = 1 << 20 })
		l := mustLog(t, e, topic(1, 0))
		next := manyBatches(t, l, 1, 3) // [0-0], [1-2], [3-5]
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		must(l.AdvanceStart(4))
		must(l.Truncate(next - 1))
		if ends := l.Ends(); ends.Start != 4 || ends.Next != 4 {
			t.Fatalf("%+v", ends)
		}
		for range 2 {
			mustAppend(t, l, spec{n: 3, size: 100})
			must(e.sealActive())
			must(e.index.Entries(l.id, 0, 1<<60, func(x *stored.Entry) (bool, error) {
				if x.Last < 4 {
					t.Errorf("the index has %d to %d, the log starts at 4", x.Base, x.Last)
				}
				return true, nil
			}))
			must(l.Truncate(4))
		}
		must(e.sealActive())
		must(e.unlink.run())
		inOrder(t, "in the end", w.crashed(false))
	})
}
