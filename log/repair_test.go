package log

import (
	"fmt"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// The leader may have compacted a truncated marker away, so a transaction must not wait for it unless it still has a batch.
func TestTruncationReopensOnlyTransactionsWithBatches(t *testing.T) {
	t.Parallel()
	for passes := range 4 { // compaction removes the records, sets the delete horizon, and empties the marker
		for epoch := range kafkaproto.ProducerEpoch(2) { // a new epoch makes the log forget the producer's batches
			testwait.Run(t, fmt.Sprintf("passes=%d,epoch=%d", passes, epoch), func(t *testing.T) {
				w := newWorld(t)
				var l *Log
				e, clean := openWithInstallHook(t, w, func() { writeCheckpoint(t, l) })
				l = logWith(t, e, 1, byKey)
				mustAppend(t, l, spec{pid: 7, txn: true})
				write(t, l, w.clock.Now(), "kept", "value")
				endTxn(t, l, kafkaproto.ControlAbort, 7, epoch)
				mustAppend(t, l, spec{pid: 7, epoch: int16(epoch), seq: int32(1 - epoch), txn: true})
				endTxn(t, l, kafkaproto.ControlAbort, 7, epoch)
				for pass := range passes {
					w.advance(time.Duration(pass) * time.Hour)
					write(t, l, w.clock.Now(), "key", "value")
					clean()
				}
				must(t, l.Truncate(2))
				mustAppend(t, l, spec{pid: 8, txn: true}) // reuses a cleaned offset
				check := func(when string, l *Log) {
					want := offset(2)
					if passes == 0 {
						want = 0
					}
					if got := l.LastStable(3); got != want {
						t.Errorf("%s: the last stable offset is %d, want %d", when, got, want)
					}
				}
				check("truncated", l)
				crashed := crashWithTornTail(t, w, e)
				l.repairTransactions(true)
				check("repaired", l)
				checkRebuilt(t, crashed, l.id, false, func(when string, l *Log) {
					l.repairTransactions(true)
					check(when, l)
				})
			})
		}
	}
}

func TestClosedTransactionStaysClosedAfterRestart(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(manual)
		l := mustLog(t, e, topic(1, 0))
		mustAppend(t, l, spec{pid: 7, txn: true})
		mustAppend(t, l, spec{n: 2})
		must(t, l.AdvanceStart(1))
		must(t, e.sealActive())
		l.RepairOnce()
		if got := l.LastStable(3); got != 3 {
			t.Fatalf("last stable offset %d after the repair", got)
		}
		closeEngine(t, e)
		for _, loseIndex := range []bool{false, true} {
			l, _ := w.crashed(loseIndex).open(manual).Log(topic(1, 0))
			if got := l.LastStable(3); got != 3 {
				t.Errorf("loseIndex=%v: last stable offset %d", loseIndex, got)
			}
		}
	})
}
