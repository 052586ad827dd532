package log

import (
	"slices"
	"time"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// Producers returns the state of all producers that the log knows, sorted by id.
func (l *Log) Producers() []ProducerState {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.load() != nil {
		return nil
	}
	return l.state.Producers().DescribeAll()
}

// Producer returns the state of one producer, and false if the log does not know it.
func (l *Log) Producer(id kafkaproto.ProducerID) (ProducerState, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.load() != nil {
		return ProducerState{}, false
	}
	return l.state.Producers().Describe(id)
}

// TransactionOpen reports whether the producer has an open transaction with that epoch in this log.
func (l *Log) TransactionOpen(id kafkaproto.ProducerID, epoch kafkaproto.ProducerEpoch) bool {
	s, ok := l.Producer(id)
	return ok && s.Epoch == epoch && s.TxnStart >= 0
}

// FirstUnstable returns the first offset and the producer of the oldest open transaction. Both are -1 if none is open.
func (l *Log) FirstUnstable() (first kafkaproto.Offset, producer kafkaproto.ProducerID, open bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.load() != nil || len(l.state.Producers().OpenTxns()) == 0 {
		return kafkaproto.NoOffset, -1, false
	}
	oldest := l.state.Producers().OpenTxns()[0]
	return oldest.First, oldest.Producer, true
}

// LastStable returns the last stable offset for a high watermark. read_committed consumers may read below it. If hw is
// lower than in an earlier call, because the caller has raced with another, transactions whose markers are below that
// earlier value still count as decided. A transaction that began below the log start offset holds the result at the
// log start offset, as in Kafka.
func (l *Log) LastStable(hw kafkaproto.Offset) kafkaproto.Offset {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.load() != nil {
		return l.start
	}
	return min(hw, max(l.state.Table.LastStable(hw), l.rare().logStart(l.start)))
}

// Aborted returns the aborted transactions that overlap the offsets [from, to), sorted by first offset. A transaction
// overlaps them if its marker is at or above from, and its first batch is below to.
func (l *Log) Aborted(from, to kafkaproto.Offset) ([]AbortedTxn, error) {
	l.mu.Lock()
	err := l.usable()
	if err == nil {
		err = l.load()
	}
	if err != nil {
		l.mu.Unlock()
		return nil, err
	}
	// Markers below bound are looked up in the index, and the others in memory. A seal may run after the lock is
	// released and put a transaction in both, so each source is used only on its own side of bound.
	bound, recent := l.unsealed.indexedUpTo(l.sealed), l.state.Producers().Aborted
	l.mu.Unlock()
	out, stopped, err := l.sealedAborted(from, bound, to)
	if err != nil {
		return nil, err
	}
	for _, a := range recent {
		if !stopped && a.Last >= max(from, bound) && a.First < to {
			out = append(out, a)
		}
	}
	if planted.Is(planted.AbortedForgotten) {
		_, start := l.state.Epochs.Latest()
		out = slices.DeleteFunc(out, func(a AbortedTxn) bool { return a.Last < start })
	}
	slices.SortStableFunc(out, func(a, b AbortedTxn) int { return int(a.First - b.First) })
	return out, nil
}

// sealedAborted returns the aborted transactions in the index whose marker is in [from, bound) and whose first offset
// is below to. stopped reports that no transaction with a later marker can have begun below to, so the search need not
// continue in memory.
func (l *Log) sealedAborted(from, bound, to offset) (out []AbortedTxn, stopped bool, err error) {
	if from >= bound {
		return nil, false, nil
	}
	err = l.e.index.EachAborted(l.id, from, bound, func(a AbortedTxn) (bool, error) {
		if a.First < to {
			out = append(out, a)
		}
		// Every transaction with a later marker was open at this one or began afterwards, so it began at LastStable or
		// above.
		stopped = a.LastStable >= to
		return !stopped, nil
	})
	return out, stopped, l.e.handleIndexError(err)
}

// IsAborted reports whether a batch belongs to one of the aborted transactions. It reads only the batch's header.
func IsAborted(b kafkaproto.Batch, aborted []AbortedTxn) bool {
	return b.IsTransactional() && slices.ContainsFunc(aborted, func(a AbortedTxn) bool {
		return a.Producer == b.ProducerID() && a.First <= b.LastOffset() && b.BaseOffset() <= a.Last
	})
}

// expireIdleProducers advances the log's marks, and removes its idle producers if memory is short.
func (l *Log) expireIdleProducers(now time.Time, short bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.dead || l.deleting || l.state == nil || l.state.Producers().Size() == 0 {
		return
	}
	if l.state.Table.ExpireIdle(now, min(l.high, l.written), short) {
		l.changes.state = true
	}
}
