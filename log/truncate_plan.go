package log

import (
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/producer"
)

// How a truncation restores transaction state
//
// A truncation reopens every transaction whose marker it removes and whose first batch it keeps. The log then has the
// state of a replica that never received the removed batches.
//
// This matters because a different marker may replace the removed one. Suppose that a replica has a transaction at
// offsets 10-19 and its commit marker at 20. After an unclean election or a failover between clusters, the new leader
// lacks the marker and aborts the transaction at 20. The replica truncates to 20 and fetches the abort marker. If it
// still considered the transaction complete, that marker would abort nothing, and read_committed consumers would get
// 10-19 from this replica but not from the leader.
//
// Aborted transactions are stored with their first offsets, so Log.reopenedAborts finds them whenever a truncation is
// applied. Committed ones are not stored. They are found beforehand, without a lock, and are written into the
// truncation's control record, so that the truncation and the reopening are atomic across crashes and replays. The
// search has three steps:
//
//  1. The producer table remembers transactions until the high watermark passes their markers. That covers the
//     truncation after a clean election, even after a crash, without reading the log.
//  2. Otherwise the removed batches are read. The producer table cannot replace this step, because producers expire. If
//     the batches contain no commit marker, the search is complete.
//  3. For each producer whose first removed marker is a commit, the log is read backwards to the producer's previous
//     marker.
//
// A new producer has no previous marker, so step 3 would read the whole log. Sequence number 0 nearly always marks the
// start of a transaction, but not if the sequence has wrapped, or if an earlier unclean election lost the previous
// marker and so merged two transactions. The search therefore continues for a limited number of bytes beyond it
// (lookBehind).
//
// Corruption does not fail the search. If removed batches are unreadable, any producer may have had a marker among
// them, so step 3 searches for all producers. Below the truncation offset, the search stops at corruption and turns it
// into a hole. The replica is then truncated again, at the hole, which completes the search. An I/O error does fail the
// search, but it either goes away or becomes a hole (read_errors.go).

const (
	// uncommittedLookBehind applies to truncations at or above the high watermark. The coordinator writes the same
	// marker again, so a wrong first offset would only affect the last stable offset until then.
	uncommittedLookBehind = 1 << 20
	// committedLookBehind applies to truncations below the high watermark, where the outcome of a transaction can
	// change.
	committedLookBehind = 256 << 20
	// minSearchWindow is the number of offsets in the first step of a backward search.
	minSearchWindow = 16
)

// Truncation is a planned Log.Truncate. Planning may read much of the log, so a caller that must truncate under a lock plans first.
type Truncation struct {
	log         *Log
	to          offset
	end         offset // the log end offset at the time of planning
	truncations uint32 // the log's truncation count at that time

	committed   map[kafkaproto.ProducerID]offset // the first offsets of the committed transactions to reopen
	lastBatches map[kafkaproto.ProducerID]offset // of reopened transactions, where known; see repairOpen
	first       offset                           // see FirstReopened
	lowest      offset
	needsTiered bool
}

// PlanTruncation finds the transactions that a truncation at to reopens. It changes no record. If interrupt is not nil, it is called
// between reads, and its error ends the search.
func (l *Log) PlanTruncation(to kafkaproto.Offset, interrupt func() error) (*Truncation, error) {
	t := &Truncation{log: l, to: to, first: to, lowest: to, committed: map[kafkaproto.ProducerID]offset{}}
	t.lastBatches = map[kafkaproto.ProducerID]offset{}
	s, err := t.planFromState()
	if err != nil {
		return nil, err
	}
	if s != nil {
		s.interrupt = interrupt
		if err := t.planFromBatches(s); err != nil {
			return nil, err
		}
	}
	for _, first := range t.committed {
		t.first = min(t.first, first)
	}
	t.lowest = min(t.lowest, t.first)
	return t, nil
}

// planFromState performs step 1. It returns the search that remains to be done, or nil if the producer table was
// sufficient.
func (t *Truncation) planFromState() (*txnSearch, error) {
	l := t.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.drain(func() bool { return true }); err != nil {
		return nil, err
	}
	if err := l.load(); err != nil {
		return nil, err
	}
	t.end = l.written
	t.truncations = l.truncations
	if t.to >= l.written || t.to <= l.start {
		return nil, nil
	}
	aborted, err := l.reopenedAborts(t.to)
	if err != nil {
		return nil, err
	}
	for _, txn := range aborted {
		t.first = min(t.first, txn.First)
	}
	if closed, complete := l.state.Producers().CompletedFrom(t.to); complete {
		for _, txn := range closed {
			if txn.First < t.to {
				t.committed[txn.Producer] = txn.First // including an aborted one is harmless
				if txn.First <= txn.LastBatch && txn.LastBatch < t.to {
					t.lastBatches[txn.Producer] = txn.LastBatch
				}
			}
		}
		return nil, nil
	}
	s := &txnSearch{log: l, lookBehind: uncommittedLookBehind, producers: map[kafkaproto.ProducerID]*txnStart{}}
	s.lastBatches = map[kafkaproto.ProducerID]offset{}
	switch {
	case l.cfg.Internal: // coordinators use no sequence numbers, and their logs are small
		s.lookBehind = math.MaxInt64 / 2
	case t.to < l.high:
		s.lookBehind = committedLookBehind
	}
	return s, nil
}

// planFromBatches performs steps 2 and 3.
func (t *Truncation) planFromBatches(s *txnSearch) error {
	if err := s.scanRemoved(t.to, t.end); err != nil {
		return err
	}
	reachedStart, err := s.scanBackwards(t.to)
	if err != nil {
		return err
	}
	ends := t.log.Ends()
	for id, txn := range s.producers {
		if txn.first >= 0 {
			t.committed[id] = txn.first
			if !s.anyProducer { // otherwise it may still be running, and its producer may retry earlier batches
				t.lastBatches[id] = s.lastBatches[id]
			}
		}
		if !txn.exact && txn.searchUntil == math.MaxInt64 {
			t.lowest = min(t.lowest, ends.Start)
			t.needsTiered = reachedStart && ends.Start < ends.Local && t.to < t.log.HighWatermark()
		}
	}
	return nil
}

// FirstReopened returns the lowest offset at which the truncation reopens a transaction, or the offset of the truncation if there is none.
func (t *Truncation) FirstReopened() kafkaproto.Offset { return t.first }

// Lowest returns the lowest offset whose visibility to read_committed consumers the truncation may change.
func (t *Truncation) Lowest() kafkaproto.Offset { return t.lowest }

// NeedsTieredRecords reports whether a committed transaction may have begun in records that only tiered storage has. The truncation
// reopens it at its first local batch, if it has one, so the replica may disagree with one that has more of the log.
func (t *Truncation) NeedsTieredRecords() bool { return t.needsTiered }

// RemovesCompacted reports whether compaction by key has used records that the truncation removes. It may have dropped
// earlier records in their favour, which the truncation does not restore. See Log.PauseCompaction.
func (t *Truncation) RemovesCompacted() (bool, error) {
	l := t.log
	l.mu.Lock()
	start, sealed := l.start, l.sealed // above sealed, the index may still have the runs that an earlier truncation removed
	l.mu.Unlock()
	end, err := l.CleanedEnd(start, sealed)
	return t.to > start && end > t.to, l.e.handleIndexError(err)
}

// Apply truncates l. It plans again if l is not the planned log, as after a move between directories, or has changed since.
func (t *Truncation) Apply(l *Log) error {
	l.mu.Lock()
	current := l == t.log && l.next == t.end && l.truncations == t.truncations
	l.mu.Unlock()
	if !current {
		return l.Truncate(t.to)
	}
	return t.write()
}

// reopenedBelow returns the transactions to reopen if the log ends at end. That is below t.to if t.to lies inside a batch.
func (t *Truncation) reopenedBelow(end offset) (reopen []AbortedTxn) {
	for _, id := range slices.Sorted(maps.Keys(t.committed)) {
		if first := t.committed[id]; first < end {
			reopen = append(reopen, AbortedTxn{Producer: id, First: first})
		}
	}
	return reopen
}

// txnSearch finds the first offsets of transactions in the batches of a log.
type txnSearch struct {
	log         *Log
	interrupt   func() error
	lookBehind  int64
	producers   map[kafkaproto.ProducerID]*txnStart
	lastBatches map[kafkaproto.ProducerID]offset // of these producers, below the truncation
	bytes       int64                            // read by the backward search

	anyProducer   bool // removed batches are unreadable, so the search covers every producer
	transactional bool // the log is known to have had a transaction
}

// txnStart is the search's current result for the first offset of one producer's transaction.
type txnStart struct {
	first       offset // of the earliest batch so far; -1: none
	exact       bool   // the producer's previous marker was found
	searchUntil int64  // the value of txnSearch.bytes at which the search for this producer ends
}

func unknownTxnStart() *txnStart { return &txnStart{first: -1, searchUntil: math.MaxInt64} }

// limitAfter returns txnStart.searchUntil for a transaction whose earliest known batch is b.
func (s *txnSearch) limitAfter(b kafkaproto.Batch) int64 {
	if b.BaseSequence() == 0 {
		return s.bytes + s.lookBehind
	}
	return math.MaxInt64
}

// each visits the batches in [from, upTo). With an error, it returns the offset after the last visited batch.
func (s *txnSearch) each(from, upTo offset, visit func(kafkaproto.Batch)) (next offset, err error) {
	sinceCheck := batchReadBytes
	for b, err := range s.log.Batches(from, upTo) {
		if err == nil && s.interrupt != nil && sinceCheck >= batchReadBytes {
			sinceCheck = 0
			err = s.interrupt()
		}
		if err != nil {
			return from, err
		}
		sinceCheck += len(b)
		s.transactional = s.transactional || b.IsTransactional()
		visit(b)
		from = b.NextOffset()
	}
	return upTo, nil
}

// scanRemoved selects the producers whose first marker in [from, upTo) is a commit. Their later markers do not matter,
// because those transactions are removed entirely.
func (s *txnSearch) scanRemoved(from, upTo offset) error {
	seen := map[kafkaproto.ProducerID]*txnStart{} // nil after the producer's first marker
	_, err := s.each(from, upTo, func(b kafkaproto.Batch) {
		id := b.ProducerID()
		txn, known := seen[id]
		if !b.IsTransactional() || known && txn == nil {
			return
		}
		if !known {
			txn = unknownTxnStart()
			seen[id] = txn
		}
		switch {
		case b.IsControl():
			seen[id] = nil
			if producer.BatchOf(b, 0, 0).Commit {
				s.producers[id] = txn
			}
		case !known:
			txn.searchUntil = s.limitAfter(b)
		}
	})
	if !diskio.IsDataLoss(err) {
		return err
	}
	s.anyProducer = true
	s.transactional = s.transactional || slices.ContainsFunc(s.log.Producers(), func(p ProducerState) bool { return p.CoordinatorEpoch >= 0 })
	return nil
}

// finished reports whether the backward search can end: for each producer it has found the previous marker or exhausted
// lookBehind. If any producer may be affected, it continues to the log start offset, unless lookBehind bytes have shown
// no sign of a transaction. Corruption in a non-transactional log thus does not cause a read of the whole log.
func (s *txnSearch) finished() bool {
	if s.anyProducer {
		return !s.transactional && s.bytes >= s.lookBehind
	}
	for _, txn := range s.producers {
		if !txn.exact && s.bytes < txn.searchUntil {
			return false
		}
	}
	return true
}

// scanBackwards reads the log below an offset in windows of about batchReadBytes. It reports whether it reached the
// local log start offset.
func (s *txnSearch) scanBackwards(upTo offset) (reachedStart bool, err error) {
	for window := offset(minSearchWindow); !s.finished(); {
		start := s.log.Ends().Local
		if upTo <= start {
			return true, nil
		}
		from, before := max(start, upTo-window), s.bytes
		if corrupt, err := s.scanWindow(from, upTo); corrupt || err != nil {
			return false, err
		}
		if s.bytes-before < batchReadBytes/2 {
			window *= 2
		} else if s.bytes-before > 2*batchReadBytes {
			window = max(window/2, 1)
		}
		upTo = from
	}
	return false, nil
}

// scanWindow adds the batches in [from, upTo) to the result. If some are corrupt, only the batches after them count:
// the previous marker may be among the lost ones, and an abort must not extend to a transaction that was committed.
func (s *txnSearch) scanWindow(from, upTo offset) (corrupt bool, err error) {
	found := map[kafkaproto.ProducerID]*txnStart{}
	visit := func(b kafkaproto.Batch) {
		s.bytes += int64(len(b))
		id := b.ProducerID()
		if !b.IsTransactional() || s.producers[id] == nil && !s.anyProducer {
			return
		}
		if !b.IsControl() {
			s.lastBatches[id] = max(s.lastBatches[id], b.LastOffset())
		}
		switch txn := found[id]; {
		case b.IsControl():
			found[id] = &txnStart{first: -1, exact: true}
		case b.NumRecords() == 0: // an emptied batch can outlive its marker
		case txn == nil:
			found[id] = &txnStart{first: b.BaseOffset(), searchUntil: s.limitAfter(b)}
		case txn.first < 0:
			txn.first = b.BaseOffset()
		}
	}
	for failedAt := offset(-1); from < upTo; {
		from, err = s.each(from, upTo, visit)
		lost, ok := errors.AsType[*CorruptionError](err)
		switch {
		case err == nil:
		case !ok:
			return false, err
		case from != failedAt: // the second attempt reads up to the hole that CheckAt makes, or succeeds
			failedAt = from
			_ = s.log.CheckAt(from, batchReadBytes)
		default:
			corrupt = true
			from = max(from, lost.Last) + 1
			clear(found)
		}
	}
	for id, earlier := range found {
		if later := s.producers[id]; later != nil {
			if later.exact {
				continue
			}
			if earlier.first < 0 {
				earlier.first = later.first
			}
		}
		s.producers[id] = earlier
	}
	return corrupt, nil
}
