package log

import (
	"fmt"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// Retention keeps the records that are not uploaded, and the leader epochs of those that are only in the store, because
// consumers request them.
func TestRetentionOfATieredLog(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(nil)
		l := mustLog(t, e, topic(1, 0))
		for i := range 10 {
			s := sized(t, 100, testTime)
			s.leader = kafkaproto.LeaderEpoch(i)
			mustAppend(t, l, s)
		}
		l.NoteHighWatermark(10)
		cfg := LogConfig{Delete: true, Tiered: true, RetentionTime: -1, RetentionBytes: 0, SegmentBytes: 200, SegmentTime: time.Hour}
		l.SetConfig(cfg)
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		check := func(when string, want Ends) {
			t.Helper()
			if err := e.Retain(); err != nil {
				t.Fatal(err)
			}
			got := l.Ends()
			if got.Flushed = want.Flushed; got != want {
				t.Errorf("%s: %+v, want %+v", when, got, want)
			}
		}
		check("nothing is in the store", Ends{Start: 0, Local: 0, Next: 10, Written: 10})
		must(Carry(l).SetEnd(5))
		check("five records are", Ends{Start: 0, Local: 4, Next: 10, Written: 10})
		if epoch, end := l.EndOfEpoch(1); epoch != 1 || end != 2 {
			t.Errorf("epoch 1 is %d and ends at %d", epoch, end)
		}
		must(Carry(l).SetEnd(10))
		check("all are", Ends{Start: 0, Local: 10, Next: 10, Written: 10})
		if epoch := l.LastRecordEpoch(); epoch != 9 {
			t.Errorf("the last record has epoch %d", epoch)
		}
		must(l.AdvanceStart(3))
		check("three were deleted", Ends{Start: 3, Local: 10, Next: 10, Written: 10})
		if epoch, end := l.EndOfEpoch(1); epoch != 1 || end != 3 {
			t.Errorf("epoch 1 is %d and ends at %d, though the log begins at 3", epoch, end)
		}
		must(Carry(l).Forget())
		check("the store has nothing any more", Ends{Start: 10, Local: 10, Next: 10, Written: 10})
	})
}

// A new or lagging replica starts at the end of the tiered records, with their leader epochs and producer state.
func TestAdoptContinuesAtTieredEnd(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(nil)
		l := mustLog(t, e, topic(1, 0))
		for range 3 {
			mustAppend(t, l, spec{n: 1, time: 5})
		}
		epochs := []EpochStart{{0, 0}, {4, 50}}
		producer := ProducerState{ID: 7, Epoch: 2, CoordinatorEpoch: 3, LastSequence: 9, LastOffset: 80, OffsetDelta: 1, LastTimestamp: kafkaproto.Timestamp(testTime.UnixMilli()), TxnStart: -1}
		if err := Carry(l).Adopt(Tiered{Start: 10, End: 100}, epochs, []ProducerState{producer}); err != nil {
			t.Fatal(err)
		}
		check := func(when string, l *Log) {
			t.Helper()
			got := l.Ends()
			if got.Flushed = 0; got != (Ends{Start: 10, Local: 100, Next: 101, Written: 101}) {
				t.Errorf("%s: %+v", when, got)
			}
			if epoch, end := l.EndOfEpoch(0); epoch != 0 || end != 50 {
				t.Errorf("%s: epoch %d ends at %d", when, epoch, end)
			}
			if p, ok := l.Producer(7); !ok || p != producer {
				t.Errorf("%s: producer 7 is %+v", when, p)
			}
		}
		if _, err := append1(t, l, spec{n: 2, pid: 7, epoch: 2, seq: 8, leader: 4}); err != nil {
			t.Errorf("a batch that comes again: %v", err)
		}
		mustAppend(t, l, spec{n: 1, time: 5, leader: 4})
		check("at once", l)
		if err := Carry(l).Adopt(Tiered{Start: 10, End: 50}, epochs, nil); err == nil {
			t.Error("a log with more than the store was truncated")
		}
		flush(t, e)
		for _, lose := range []bool{false, true} {
			e := w.crashed(lose).open(nil)
			l, _ := e.Log(topic(1, 0))
			check(fmt.Sprintf("after a crash, index lost: %v", lose), l)
		}
	})
}
