package log

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/streambus/streambus/internal/testing/badbatch"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// writeBatch appends a batch as it is, and returns its offset.
func writeBatch(t *testing.T, l *Log, batch []byte) offset {
	t.Helper()
	done := make(chan error, 1)
	appended, err := l.Append(Append{Data: batch, Done: func(err error) { done <- err }})
	if err == nil {
		err = <-done
	}
	if err != nil {
		t.Fatal(err)
	}
	l.NoteHighWatermark(l.Ends().Written)
	return appended.First
}

func TestSearchByTimeStopsAtAnUnreadableBatch(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		l := mustLog(t, newWorld(t).open(rewriting), topic(1, 0))
		now := int64(1000)
		for name := range badbatch.Unreadable(0) {
			now++
			first := writeBatch(t, l, badbatch.Unreadable(now)[name])
			found, ok, err := l.FindTimestamp(kafkaproto.Timestamp(now), l.Ends().Written)
			largest, _, maxErr := l.FindMaxTimestamp(l.Ends().Written)
			if err != nil || maxErr != nil || !ok || found.Offset != first || largest != found {
				t.Errorf("%s at %d: found %v, %v; the largest is %v, %v", name, first, found, err, largest, maxErr)
			}
		}
		first := writeBatch(t, l, badbatch.Overstated(now, 5000))
		next := writeBatch(t, l, badbatch.Good(3000))
		if found, ok, err := l.FindMaxTimestamp(l.Ends().Written); err != nil || !ok || found.Offset != first {
			t.Errorf("an overstated max timestamp: %v, %v, %v", found, ok, err)
		}
		if found, ok, err := l.FindTimestamp(2000, l.Ends().Written); err != nil || !ok || found.Offset != next {
			t.Errorf("past an overstated max timestamp: %v, %v, %v", found, ok, err)
		}
	})
}

// A topic may be compacted after sampled validation has stored such batches. Their keys must not remove a value that can be read.
func TestCompactionKeepsUnreadableBatchesAndIgnoresTheirKeys(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(rewriting)
		l, err := e.CreateLog(topic(1, 0), byKey)
		if err != nil {
			t.Fatal(err)
		}
		write(t, l, w.clock.Now(), "k", "superseded")
		write(t, l, w.clock.Now(), "k", "last")
		var bad [][]byte
		for _, b := range badbatch.Unreadable(w.clock.Now().UnixMilli()) {
			writeBatch(t, l, b)
			bad = append(bad, b)
		}
		for round := range 2 { // the second finds them in the clean part
			for i := range 100 {
				write(t, l, w.clock.Now(), "other", fmt.Sprintf("%900d", i))
			}
			if err := e.sealActive(); err != nil {
				t.Fatal(err)
			}
			mustClean(t, e)
			batches := readAll(t, l, 0, 3000)
			if len(batches) > 50 || batches[0].BaseOffset() != 1 {
				t.Fatalf("round %d left %d batches from offset %d", round, len(batches), batches[0].BaseOffset())
			}
			if !slices.EqualFunc(batches[1:1+len(bad)], bad, func(a kafkaproto.Batch, b []byte) bool { return bytes.Equal(a, b) }) {
				t.Errorf("round %d changed the unreadable batches", round)
			}
		}
		if report, err := Verify(w.crashed(false).mem, testDir); err != nil || len(report.Problems) > 0 {
			t.Errorf("verify: %v, %v", report.Problems, err)
		}
	})
}
