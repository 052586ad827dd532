package delivery

import (
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// Key identifies the key of a record. Keys with the same hash are ordered as one.
type Key struct {
	Offset kafkaproto.Offset
	Hash   uint64
	Null   bool // the record is not ordered
}

// keyIndex has a queue of unfinished records for each key. It covers all unfinished records below next.
type keyIndex struct {
	next    kafkaproto.Offset
	records int
	queues  map[uint64]*keyQueue // by hash
	// active has the first record of each queue, and others that were acquired before the group was ordered. A record with a null key
	// has no queue. The remaining records are in Delivery.blocked, unless they have left the log.
	active map[kafkaproto.Offset]*keyQueue

	full    bool // records has reached its limit, and has not fallen by a tenth since
	barrier bool // some keys are unknown, so nothing is added until the index is empty
}

type keyQueue struct {
	hash    uint64
	offsets []kafkaproto.Offset // ascending, and never empty
}

func newKeyIndex(start kafkaproto.Offset) *keyIndex {
	return &keyIndex{next: start, queues: map[uint64]*keyQueue{}, active: map[kafkaproto.Offset]*keyQueue{}}
}

// add appends a record to its queue. inProgress is set if the record is acquired, or waits for a write or a dead letter.
func (k *keyIndex) add(key Key, inProgress bool) {
	k.records++
	if key.Null {
		k.active[key.Offset] = nil
		return
	}
	q := k.queues[key.Hash]
	if q == nil {
		q = &keyQueue{hash: key.Hash}
		k.queues[key.Hash] = q
	}
	if q.offsets = append(q.offsets, key.Offset); inProgress || len(q.offsets) == 1 {
		k.active[key.Offset] = q
	}
}

// isFirst reports whether a record is indexed, and has no predecessor.
func (k *keyIndex) isFirst(at kafkaproto.Offset) bool {
	q, ok := k.active[at]
	return ok && (q == nil || q.offsets[0] == at)
}

// finish removes a record if it is active. If it was the first of its key, finish calls unblock for its successors, until that reports that
// one still exists.
func (k *keyIndex) finish(at kafkaproto.Offset, unblock func(kafkaproto.Offset) bool) {
	q, ok := k.active[at]
	if !ok {
		return
	}
	delete(k.active, at)
	k.records--
	if q == nil {
		return
	}
	if i, _ := slices.BinarySearch(q.offsets, at); i > 0 {
		q.offsets = slices.Delete(q.offsets, i, i+1)
		return
	}
	for q.offsets = q.offsets[1:]; len(q.offsets) > 0; q.offsets = q.offsets[1:] {
		next := q.offsets[0]
		if _, active := k.active[next]; unblock(next) || active {
			k.active[next] = q
			return
		}
		k.records--
	}
	delete(k.queues, q.hash)
}

// finishRange calls finish for the records from first to last.
func (k *keyIndex) finishRange(first, last kafkaproto.Offset, unblock func(kafkaproto.Offset) bool) {
	if int64(last-first) < int64(len(k.active)) {
		for at := first; at <= last; at++ {
			k.finish(at, unblock)
		}
		return
	}
	for at := range k.active {
		if first <= at && at <= last {
			k.finish(at, unblock) // a successor in the range is complete too, so it was either active already, or is dropped
		}
	}
}
