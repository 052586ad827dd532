package log

import (
	"errors"
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
)

// acrossRestarts checks a log as it is, after a crash, and after a crash that loses the index.
func acrossRestarts(t *testing.T, w *world, l *Log, check func(when string, l *Log)) {
	t.Helper()
	check("running", l)
	flush(t, l.e)
	for when, lost := range map[string]bool{"restarted": false, "index rebuilt": true} {
		again, ok := w.crashed(lost).open(rewriting).Log(l.id)
		if !ok {
			t.Fatalf("%s: the log is missing", when)
		}
		check(when, again)
	}
}

func TestEmptyLogAcceptsBatchContainingItsStart(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for seals := range 1 << 4 { // every combination of seals between the steps
			w := newWorld(t)
			e := w.open(rewriting)
			l := mustLog(t, e, topic(1, 0))
			sealAfter := func(step int) {
				if seals&(1<<step) != 0 {
					must(t, e.sealActive())
					must(t, e.unlink.run())
				}
			}
			mustAppend(t, l, spec{n: 12})
			sealAfter(0)
			must(t, l.AdvanceStart(15))
			sealAfter(1)
			if _, err := append1(t, l, spec{n: 5, base: 10, follower: true}); !errors.Is(err, ErrOffsetOrder) {
				t.Fatalf("batch below the start: %v", err)
			}
			mustAppend(t, l, spec{n: 10, base: 10, follower: true, pid: 7, txn: true})
			sealAfter(2)
			must(t, l.AdvanceStart(15))
			sealAfter(3)
			acrossRestarts(t, w, l, func(when string, l *Log) {
				got := readAll(t, l, 15, 1<<20)
				if ends := l.Ends(); ends.Start != 15 || ends.Written != 20 || len(got) != 1 || got[0].BaseOffset() != 10 || !l.TransactionOpen(7, 0) {
					t.Errorf("seals %04b, %s: %+v, %d batches, producers %+v", seals, when, ends, len(got), l.Producers())
				}
				if _, err := append1(t, l, spec{n: 10, base: 15, follower: true}); !errors.Is(err, ErrOffsetOrder) {
					t.Errorf("%s: overlapping batch: %v", when, err)
				}
			})
		}
	})
}
