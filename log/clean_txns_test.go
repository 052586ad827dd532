package log

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/catalog"
)

// logWithSpreadTransactions returns a compacted log whose transactions overlap each other, and the windows of an abortedLoader. Each
// aborted record has the key of an earlier committed one.
func logWithSpreadTransactions(t *testing.T, w *world) (l *Log, committed []offset) {
	l = logWith(t, w.open(rewriting), 1, byKey)
	next := offset(0)
	add := func(b kafkaproto.Batch) {
		b.SetBaseOffset(next)
		b.SetPartitionLeaderEpoch(0)
		done := make(chan error, 1)
		_, err := l.Append(Append{Data: b, Follower: true, Origin: OriginReplication, Done: func(err error) { done <- err }})
		must(t, err)
		must(t, <-done)
		next += abortedWindow / 7
	}
	for i := range int32(30) {
		key := fmt.Sprint(i)
		committed = append(committed, next)
		add(spec{pid: 7, txn: true, seq: 2 * i, key: key}.batch(t))
		add(spec{pid: 8, txn: true, seq: 2 * i, key: key}.batch(t))
		add(markerOf(kafkaproto.ControlCommit, 7, 0))
		add(spec{pid: 7, txn: true, seq: 2*i + 1, key: key}.batch(t))
		add(spec{pid: 8, txn: true, seq: 2*i + 1, key: key}.batch(t))
		add(markerOf(kafkaproto.ControlAbort, 7, 0))
		add(markerOf(kafkaproto.ControlAbort, 8, 0))
		next += offset(i) * 1000
	}
	l.NoteHighWatermark(l.Ends().Written)
	must(t, l.e.sealActive())
	return l, committed
}

func TestCompactionFindsAbortedTransactionsAcrossWindows(t *testing.T) {
	t.Parallel()
	l, committed := logWithSpreadTransactions(t, newWorld(t))
	mustClean(t, l.e)
	var left []offset
	for _, b := range readAll(t, l, 0, 1<<20) {
		if !b.IsControl() && b.NumRecords() > 0 {
			left = append(left, b.BaseOffset())
		}
	}
	if !slices.Equal(left, committed) {
		t.Errorf("records at %v, want %v", left, committed)
	}
}

func TestCleanerHoldsOneWindowOfAbortedTransactions(t *testing.T) {
	t.Parallel()
	l, _ := logWithSpreadTransactions(t, newWorld(t))
	loader := abortedLoader{l: l, bound: l.Ends().Written}
	var upcoming []AbortedTxn
	for _, b := range readAll(t, l, 0, 1<<20) {
		must(t, loader.loadFor(b, func(txns []AbortedTxn) { upcoming = append(upcoming, txns...) }))
		if len(upcoming) > 4 {
			t.Fatalf("%d transactions are loaded at offset %d", len(upcoming), b.BaseOffset())
		}
		upcoming = slices.DeleteFunc(upcoming, func(txn AbortedTxn) bool { return txn.First <= b.LastOffset() })
	}
}

func TestPassStopsIfItsAbortedTransactionsAreRemoved(t *testing.T) {
	t.Parallel()
	for name, remove := range map[string]func(*Log) error{
		"deletion":         deleteLog,
		"truncation":       func(l *Log) error { return l.Truncate(1) },
		"log start offset": func(l *Log) error { return l.AdvanceStart(l.Ends().Written) },
	} {
		l, _ := logWithSpreadTransactions(t, newWorld(t))
		batches := readAll(t, l, 0, 1<<20)
		d, err := l.e.rewrite.cleaner.plan(l)
		must(t, err)
		tasks, err := newJob(l.e, catalog.JobClean, false).clean(d)
		must(t, err)
		must(t, errors.Join(remove(l), l.e.sealActive()))
		for i := 0; i < len(batches) && err == nil; i++ {
			_, err = tasks[0].filter(batches[i])
		}
		if !errors.Is(err, errStop) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
