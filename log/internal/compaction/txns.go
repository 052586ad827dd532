package compaction

import (
	"errors"
	"fmt"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/producer"
)

// ErrAbortNotListed means that a transaction was treated as committed, and has an abort marker.
var ErrAbortNotListed = errors.New("abort marker without an entry in the aborted transaction index")

// cleanTxns tracks the transactions of a log while its batches are read in order (Kafka's CleanedTransactionMetadata).
// Compaction ends at the last stable offset. Below it every transaction is committed or aborted, and the aborted ones
// are known before their first batch is read.
type cleanTxns struct {
	upcoming []producer.AbortedTxn // start after the batches read so far; sorted by First
	aborted  map[kafkaproto.ProducerID]openAborted
	// committed has the producers with a batch of a committed transaction whose marker has not been read yet.
	committed map[kafkaproto.ProducerID]struct{}
	// withoutBatches, which tests set, is called with each aborted transaction that has ended and has no batch left.
	withoutBatches func(producer.AbortedTxn)
}

// openAborted is an aborted transaction whose marker has not been read.
type openAborted struct {
	producer.AbortedTxn
	hasBatch bool // a batch of it was read
}

// start resets the state for the first batch. aborted is sorted by First, and may include transactions that end before
// that batch.
func (t *cleanTxns) start(aborted []producer.AbortedTxn) {
	*t = cleanTxns{
		upcoming: aborted, aborted: map[kafkaproto.ProducerID]openAborted{}, committed: map[kafkaproto.ProducerID]struct{}{},
	}
}

// beginUpTo adds the aborted transactions that begin at or below an offset to those that are open.
func (t *cleanTxns) beginUpTo(last kafkaproto.Offset) {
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
			return false, fmt.Errorf("%w: producer %d", ErrAbortNotListed, id)
		}
		return !t.endAborted(id), nil
	}
	return b.NumRecords() == 0, nil
}
