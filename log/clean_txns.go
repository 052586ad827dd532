package log

import (
	"errors"
	"fmt"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

var errAbortNotListed = errors.New("abort marker without an entry in the aborted transaction index")

// cleanTxns tracks the transactions of a log while its batches are read in order (Kafka's CleanedTransactionMetadata).
// Compaction ends at the last stable offset. Below it every transaction is committed or aborted, and the aborted ones
// are known before their first batch is read.
type cleanTxns struct {
	upcoming []AbortedTxn // start after the batches read so far; sorted by First
	aborted  map[kafkaproto.ProducerID]openAborted
	// committed has the producers with a batch of a committed transaction whose marker has not been read yet.
	committed map[kafkaproto.ProducerID]struct{}
	// withoutBatches, which tests set, is called with each aborted transaction that has ended and has no batch left.
	withoutBatches func(AbortedTxn)
}

// openAborted is an aborted transaction whose marker has not been read.
type openAborted struct {
	AbortedTxn
	hasBatch bool // a batch of it was read
}

// start resets the state for the first batch. aborted is sorted by First, and may include transactions that end before
// that batch.
func (t *cleanTxns) start(aborted []AbortedTxn) {
	*t = cleanTxns{
		upcoming: aborted, aborted: map[kafkaproto.ProducerID]openAborted{}, committed: map[kafkaproto.ProducerID]struct{}{},
	}
}

// beginUpTo adds the aborted transactions that begin at or below an offset to those that are open.
func (t *cleanTxns) beginUpTo(last offset) {
	for len(t.upcoming) > 0 && t.upcoming[0].First <= last {
		a := t.upcoming[0]
		t.upcoming = t.upcoming[1:]
		t.endAborted(a.Producer)
		t.aborted[a.Producer] = openAborted{AbortedTxn: a}
	}
}

// endAborted ends the open aborted transaction of a producer, if there is one, and reports whether any of its batches
// was read.
func (t *cleanTxns) endAborted(id kafkaproto.ProducerID) bool {
	a, ok := t.aborted[id]
	delete(t.aborted, id)
	if ok && !a.hasBatch && t.withoutBatches != nil {
		t.withoutBatches(a.AbortedTxn)
	}
	return a.hasBatch
}

// addData adds a data batch and reports whether it belongs to an aborted transaction. If the marker of an aborted
// transaction is missing, Kafka treats later transactions of the producer as aborted too. addData avoids that by also
// comparing the transaction's last offset.
func (t *cleanTxns) addData(b kafkaproto.Batch) (aborted bool) {
	t.beginUpTo(b.LastOffset())
	if !b.IsTransactional() {
		return false
	}
	id := b.ProducerID()
	a, ok := t.aborted[id]
	if !ok || a.Last < b.BaseOffset() {
		t.committed[id] = struct{}{}
		return false
	}
	if !a.hasBatch {
		a.hasBatch = true
		t.aborted[id] = a
	}
	return true
}

// addMarker adds a control batch. empty reports whether it may be removed, because no batch of its transaction remains
// or because it has no record itself. An abort marker without an aborted transaction is an error, because the records
// before it were treated as committed.
func (t *cleanTxns) addMarker(b kafkaproto.Batch) (empty bool, err error) {
	t.beginUpTo(b.LastOffset())
	kind, _, err := b.ControlType()
	if err != nil {
		return false, err
	}
	id := b.ProducerID()
	_, committed := t.committed[id]
	switch kind {
	case kafkaproto.ControlCommit:
		delete(t.committed, id)
		return !committed, nil
	case kafkaproto.ControlAbort:
		if committed {
			return false, fmt.Errorf("%w: producer %d", errAbortNotListed, id)
		}
		return !t.endAborted(id), nil
	}
	return b.NumRecords() == 0, nil
}

// abortedWindow is the number of offsets whose aborted transactions are loaded together. They take 2 MiB at most.
const abortedWindow = 64 << 10

// abortedLoader supplies a cleanTxns with the aborted transactions just ahead of the batches, because a log may have millions.
//
// All transactions that begin below bound are decided, so a later window finds the same ones as an earlier lookup would have, unless the
// log has lost their records since (dirtyPart.unlessOutdated). A pass that installs a part of its output drops only those behind it.
type abortedLoader struct {
	l     *Log
	bound offset // first uncleanable offset
	end   offset // the transactions that begin below it are loaded, or have no batch to come
}

// loadFor must be called before t receives the batch.
func (a *abortedLoader) loadFor(b kafkaproto.Batch, t *cleanTxns) error {
	if !b.IsTransactional() && !b.IsControl() || b.LastOffset() < a.end || b.BaseOffset() >= a.bound {
		return nil
	}
	end := b.NextOffset() + min(abortedWindow, max(a.bound-b.NextOffset(), 0))
	found, err := a.l.Aborted(b.BaseOffset(), end)
	if err != nil && a.l.e.lookup(a.l.id) != a.l {
		return errStop // the log was deleted
	}
	if err != nil {
		return err
	}
	t.upcoming = append(t.upcoming, slices.DeleteFunc(found, func(txn AbortedTxn) bool { return txn.First < a.end })...)
	a.end = end
	return nil
}
