package log

import (
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/producer"
)

// RepairOnce corrects transaction state that contradicts the records of a log. Releases up to 0.2.0 could store such
// state, and an index rebuild can reopen a compacted transaction. It is cheap enough for every startup, because it
// skips the transaction markers that have been checked before. The caller must not append meanwhile. A failure changes
// nothing, and is reported as Events.Trouble.
func (l *Log) RepairOnce() { l.repairTransactions(false) }

// repairTransactions implements RepairOnce. With force, it also reads the markers that have been checked before.
func (l *Log) repairTransactions(force bool) {
	if l.Ends().Written == 0 {
		return
	}
	if err := index.RetryRepaired(func() error { return l.repairOpen(nil) }); err != nil {
		l.e.reportRetriable("repair open transactions of "+l.id.String(), err)
	}
	if err := index.RetryRepaired(func() error { return l.repairAborted(force) }); err != nil {
		l.e.reportRetriable("repair aborted transactions of "+l.id.String(), l.e.handleIndexError(err))
	}
}

// repairOpen checks the open transactions that may have no retained batch in the log. The caller must not append
// meanwhile.
//
//   - If the log has batches of the transaction, but a truncation has removed the retained ones, they are read back, so
//     that the producer can continue with its next sequence number.
//   - If it has none, because they were deleted or compacted away, this replica may never receive the transaction's
//     marker. The transaction is closed, or it could hold back the last stable offset forever. That is safe even if it
//     is still running: none of its records can be read, and its next batch opens it again. A newly added replica has
//     the same state.
//
// lastBatches has the last offsets of some transactions that had ended before a truncation. For those, only that batch
// is read instead of the transaction's whole range, because the producer retries nothing, and needs only its epoch and
// sequence number.
func (l *Log) repairOpen(lastBatches map[kafkaproto.ProducerID]offset) error {
	if _, _, open := l.FirstUnstable(); !open {
		return nil
	}
	cleanedEnd, err := l.CleanedEnd(0, l.Ends().Written)
	if err != nil {
		return l.e.handleIndexError(err)
	}
	if _, corrupt := l.FirstHole(); corrupt {
		cleanedEnd = 0 // a missing batch proves nothing
	}
	found, from := l.uncheckedTxns(cleanedEnd, lastBatches)
	if len(found) == 0 {
		return nil
	}
	for id, d := range found {
		if last, known := lastBatches[id]; known && max(d.OpenFrom(), l.Ends().Local) <= last && last < from && d.OpenFrom() >= cleanedEnd {
			if err := l.readLastBatches(last, last+1, found); err != nil {
				return err
			}
		}
	}
	if err := l.readLastBatches(from, l.Ends().Written, found); err != nil {
		return err
	}
	l.mu.Lock()
	for id, d := range found {
		p := l.state.Producers().Written(id)
		if p == nil { // the log was deleted or emptied meanwhile
			continue
		}
		tiered := d.OpenFrom() < l.start && l.rare().logStart(l.start) != l.start
		removed := d.LastOffset() < 0 && d.OpenFrom() < max(l.start, cleanedEnd) && !tiered
		if removed || d.LastOffset() >= 0 && p.LastOffset() < 0 {
			l.state.MutableProducers().Correct(id, d)
			l.changes.state = true // the checkpoint alone does not store it in the index
		}
	}
	l.mu.Unlock()
	return l.e.waitWritten(item{build: func() []byte { return appendCheckpoint(nil, l) }})
}

// uncheckedTxns returns an empty state for each producer that repairOpen must check, and the offset from which the log must be read.
func (l *Log) uncheckedTxns(
	cleanedEnd offset, lastBatches map[kafkaproto.ProducerID]offset,
) (found map[kafkaproto.ProducerID]*producer.Entry, from offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.load() != nil || len(l.state.Producers().OpenTxns()) == 0 {
		return nil, 0
	}
	found = map[kafkaproto.ProducerID]*producer.Entry{}
	from = l.written
	for _, txn := range l.state.Table.OpenTxns() {
		d := l.state.Table.Written(txn.Producer)
		mustRead := d.LastOffset() < 0 || txn.First < cleanedEnd // compaction may have removed the retained batches
		if _, known := lastBatches[txn.Producer]; mustRead && (!known || txn.First < cleanedEnd) {
			from = min(from, max(txn.First, l.start))
		}
		if mustRead || d.LastOffset() < l.start {
			found[txn.Producer] = producer.NewOpenEntry(txn.First)
		}
	}
	return found, from
}

// readLastBatches adds the data batches in [from, upTo) that belong to the producers' open transactions to their
// states.
func (l *Log) readLastBatches(from, upTo offset, producers map[kafkaproto.ProducerID]*producer.Entry) error {
	for b, err := range l.Batches(from, upTo) {
		if err != nil {
			return err
		}
		if d := producers[b.ProducerID()]; d != nil && !b.IsControl() && b.LastOffset() >= d.OpenFrom() {
			info := producer.BatchOf(b, b.BaseOffset(), b.LastOffset())
			d.Update(&info)
		}
	}
	return nil
}
