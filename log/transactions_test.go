package log

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/producer"
	"github.com/streambus/streambus/log/internal/stored"
)

// endTxn appends a transaction marker and moves the high watermark past it.
func endTxn(t *testing.T, l *Log, kind kafkaproto.ControlType, id kafkaproto.ProducerID, epoch kafkaproto.ProducerEpoch) {
	t.Helper()
	done := make(chan error, 1)
	b := kafkaproto.ControlBatch(kind, id, epoch, 1, kafkaproto.Timestamp(l.e.env.Clock.Now().UnixMilli()))
	_, err := l.Append(Append{Data: b, Origin: OriginCoordinator, Done: func(err error) { done <- err }})
	must(t, err)
	must(t, <-done)
	l.NoteHighWatermark(l.Ends().Written)
}

func wantAborted(t *testing.T, n int) func(string, *Log) {
	return func(when string, l *Log) {
		t.Helper()
		if got, err := l.Aborted(0, 1<<60); err != nil || len(got) != n {
			t.Errorf("%s: aborted transactions %+v, want %d; error %v", when, got, n, err)
		}
	}
}

func TestEmptiedAbortMarkerIsNotListed(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(rewriting)
		l, err := e.CreateLog(topic(1, 0), byKey)
		must(t, err)
		mustAppend(t, l, spec{pid: 7, txn: true})
		endTxn(t, l, kafkaproto.ControlAbort, 7, 1)
		for pass := range 3 { // removes the records, sets the delete horizon, empties the marker
			l.repairTransactions(true)
			wantAborted(t, 1)("while the marker exists", l)
			w.advance(time.Duration(pass) * time.Hour)
			write(t, l, w.clock.Now(), "key", "value")
			must(t, e.sealActive())
			mustClean(t, e)
		}
		if b := readAll(t, l, 0, 1<<20)[0]; !b.IsControl() || b.NumRecords() != 0 {
			t.Fatal("the log does not begin with an emptied marker")
		}
		acrossRestarts(t, w, l, wantAborted(t, 0))

		stale := rawKey{indexkey.OfOffset(nil, indexkey.Aborted, l.id, 1), stored.EncodeAborted(nil, &AbortedTxn{Producer: 7, Last: 1, LastStable: 2})}
		must(t, e.seal.runJob(func() error { return ingestRaw(e.index, stale) }))
		wantAborted(t, 1)("as an earlier release left it", l)
		l.repairTransactions(true)
		acrossRestarts(t, w, l, wantAborted(t, 0))
	})
}

func wantStable(t *testing.T, want offset) func(string, *Log) {
	return func(when string, l *Log) {
		t.Helper()
		if got := l.LastStable(l.Ends().Written); got != want {
			t.Errorf("%s: last stable offset %d, want %d", when, got, want)
		}
	}
}

func TestSkippingOffsetsForgetsProducers(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for _, truncate := range []bool{false, true} { // a move between log dirs only skips, a follower truncates first
			w := newWorld(t)
			l := mustLog(t, w.open(nil), topic(1, 0))
			mustAppend(t, l, spec{pid: 8, txn: true})
			mustAppend(t, l, spec{pid: 7, txn: true, n: 3})
			endTxn(t, l, kafkaproto.ControlAbort, 7, 1)
			must(t, l.AdvanceStart(2))
			if truncate {
				must(t, l.Truncate(2))
			}
			must(t, l.AdvanceStart(9))
			mustAppend(t, l, spec{pid: 8, seq: 3})
			acrossRestarts(t, w, l, wantStable(t, 10))
		}
	})
}

func TestRepairClosesOnlyTransactionsBelowLogStart(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		l := mustLog(t, w.open(nil), topic(1, 0))
		mustAppend(t, l, spec{pid: 7, txn: true, n: 3})
		mustAppend(t, l, spec{n: 2})
		must(t, l.AdvanceStart(2))
		l.repairTransactions(true)
		acrossRestarts(t, w, l, wantStable(t, 2))
		must(t, l.AdvanceStart(3))
		l.repairTransactions(true)
		acrossRestarts(t, w, l, wantStable(t, 5))
		mustAppend(t, l, spec{pid: 7, txn: true, seq: 3})
		acrossRestarts(t, w, l, wantStable(t, 5))
	})
}

func TestTruncationKeepsSequenceOfOpenTransaction(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		l := mustLog(t, w.open(nil), topic(1, 0))
		for seq := range int32(2 + producer.RetainedBatches) {
			mustAppend(t, l, spec{pid: 7, txn: true, seq: seq})
		}
		must(t, l.Truncate(2))
		acrossRestarts(t, w, l, func(when string, l *Log) {
			if p, _ := l.Producer(7); p.LastSequence != 1 || p.TxnStart != 0 {
				t.Errorf("%s: %+v", when, p)
			}
		})
		mustAppend(t, l, spec{pid: 7, txn: true, seq: 2})
	})
}

func TestMovedTieredLogKeepsAbortedTransactions(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		l := mustLog(t, w.open(nil), topic(1, 0))
		mustAppend(t, l, spec{pid: 7, txn: true})
		endTxn(t, l, kafkaproto.ControlAbort, 7, 0)
		must(t, Carry(l).Take(Tiered{}, Carry(l).Epochs()))
		acrossRestarts(t, w, l, wantAborted(t, 1))
	})
}

func TestCompactionBeginsAtLogStart(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		for start := range offset(5) { // before, inside and after the aborted transaction, and inside the next batch
			w := newWorld(t)
			e := w.open(rewriting)
			l, err := e.CreateLog(topic(1, 0), byKey)
			must(t, err)
			mustAppend(t, l, spec{pid: 7, txn: true, n: 2})
			endTxn(t, l, kafkaproto.ControlAbort, 7, 1)
			write(t, l, w.clock.Now(), "key", "1", "key", "2", "key", "3")
			must(t, e.sealActive())
			must(t, l.AdvanceStart(start))
			mustClean(t, e)
			if got := readAll(t, l, 5, 1<<20); len(got) != 1 || got[0].NumRecords() != 1 {
				t.Errorf("log start %d: not compacted", start)
			}
		}
	})
}

func TestHighWatermarkFreesClosedTransactions(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		l := mustLog(t, newWorld(t).open(nil), topic(1, 0))
		for seq := range int32(20) {
			mustAppend(t, l, spec{pid: 7, txn: true, seq: seq})
			endTxn(t, l, kafkaproto.ControlCommit, 7, 0)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if _, kept := l.state.Table.CompletedFrom(l.written - 1); kept {
			t.Error("the last transaction is kept in memory")
		}
	})
}
