package log

import (
	"errors"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// Repair corrects transaction state that contradicts the records of a log. Releases up to 8e9ee6e could store such state. Nothing may
// append meanwhile. A failure is reported as Events.Trouble and leaves the log as it was.
func Repair(l *Log) {
	if l.Ends().Written == 0 {
		return
	}
	repairOpen(l)
	if err := repairAborted(l); err != nil {
		l.e.reportRetriable("repair aborted transactions of "+l.id.String(), l.e.indexDamage(err))
	}
}

// repairAborted removes aborted transactions from the index whose markers compaction has emptied. They would hide the later records of
// their producers from read_committed consumers.
func repairAborted(l *Log) error {
	e := l.e
	end, err := CleanedEnd(l, 0, l.Ends().Written)
	if err != nil {
		return err
	}
	aborted, _, err := l.sealedAborted(0, end, end)
	if err != nil || len(aborted) == 0 {
		return err
	}
	return e.seal.runJob(func() error {
		change := e.seal.newChange()
		if err := change.dropAbortedWithoutMarker(l.id, aborted[0].Last, end); err != nil || len(change.sets) == 0 {
			return err
		}
		return e.index.ingest(change.write())
	})
}

// repairOpen checks the open transactions whose producer has no remembered batch in the log. Nothing may append meanwhile.
//
//   - If the log has batches of the transaction, a truncation removed the remembered ones. They are read back, so that the producer
//     can continue with its next sequence number.
//   - If it has none, the transaction lies wholly below the log start offset, and this replica may have skipped its marker. It is
//     closed, or it could hold back the last stable offset forever. That is safe even if it is still running: no record of it can be
//     read, and its next batch opens it again. A newly added replica has the same state.
func repairOpen(l *Log) {
	found, from := uncheckedTxns(l)
	if len(found) == 0 {
		return
	}
	err := readLastBatches(l, from, found)
	if err == nil {
		l.mu.Lock()
		for id, d := range found {
			deleted := d.txnStart < l.start && l.rare().logStart(l.start) == l.start // and not just moved to an object store
			if d.n > 0 || deleted {
				l.state.ownProducers().correct(id, d)
			}
		}
		l.mu.Unlock()
		err = l.e.waitWritten(item{build: func() []byte { return appendCheckpoint(nil, l) }})
	}
	if err != nil {
		l.e.reportRetriable("repair open transactions of "+l.id.String(), err)
	}
}

// uncheckedTxns returns an empty state for each producer that repairOpen must check, and the lowest offset that their batches can have.
func uncheckedTxns(l *Log) (found map[kafkaproto.ProducerID]*producerData, from offset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.load() != nil || len(l.state.producers().open) == 0 {
		return nil, 0
	}
	found = map[kafkaproto.ProducerID]*producerData{}
	from = l.written
	for _, txn := range l.state.table.open {
		d := &l.state.table.find(txn.producer).written
		if d.n == 0 {
			from = min(from, max(txn.first, l.start))
		}
		if d.n == 0 || d.batches[d.n-1].last < l.start {
			found[txn.producer] = &producerData{epoch: -1, txnStart: txn.first}
		}
	}
	return found, from
}

// readLastBatches adds the data batches of the producers' open transactions to their states, from an offset to the end of the log.
func readLastBatches(l *Log, from offset, producers map[kafkaproto.ProducerID]*producerData) error {
	var data []byte
	for end := l.Ends().Written; from < end; {
		read, err := l.Read(ReadRequest{From: from, UpTo: end, MaxBytes: 1 << 20, MinOneBatch: true})
		if start := l.Ends().Local; errors.Is(err, kafkaproto.ErrOffsetOutOfRange) && start > from {
			from = start // retention has moved it
			continue
		}
		if err != nil {
			return err
		}
		data, err = read.Append(data[:0])
		from = read.Next
		read.Release()
		if err != nil || len(data) == 0 {
			return err
		}
		for rest := data; len(rest) > 0; {
			var b kafkaproto.Batch
			if b, rest, err = kafkaproto.NextBatch(rest); err != nil {
				return err
			}
			if d := producers[b.ProducerID()]; d != nil && !b.IsControl() && b.LastOffset() >= d.txnStart {
				info := infoOf(b, b.BaseOffset(), b.LastOffset())
				d.update(&info)
			}
		}
	}
	return nil
}

// correct gives a producer the batches that were found of its open transaction, or closes the transaction if there are none.
func (t *producerTable) correct(id kafkaproto.ProducerID, found *producerData) {
	t.changed = nil
	p := t.get(id)
	if found.n > 0 {
		found.coordinatorEpoch = p.written.coordinatorEpoch
		p.written = *found
	} else {
		p.written.txnStart = -1
		t.open = slices.DeleteFunc(slices.Clone(t.open), func(o openTxn) bool { return o.producer == id })
	}
	p.assigned = p.written
	if p.written.n == 0 {
		delete(t.byID, id)
	}
}
