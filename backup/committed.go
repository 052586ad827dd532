package backup

import (
	"fmt"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// committedReader emits the records of one log that are not transactional, or whose transaction is committed, in offset order.
//
// The log's markers are not enough to decide that. Nodes copy their logs at slightly different moments, so the last transactions have their
// markers, or even their records, in only some partitions. The reader therefore follows outcomes, as the restore of a cluster does. It trusts
// markers up to the first that is in doubt, and holds back the rest of the log, about two seconds of it, until finish.
type committedReader struct {
	log     *restoredLog // never written
	cut     *outcomes    // has only the time of the restore
	next    kafkaproto.Offset
	waiting []waitingBatch                // from the first open transaction on
	held    []kafkaproto.Batch            // from the first marker in doubt on
	emit    func(kafkaproto.Record) error // nil discards the records
	skip    func(error)                   // accepts an unreadable batch as a gap; if nil, it is ErrGaps
}

type waitingBatch struct {
	kafkaproto.Batch
	state txnOutcome
}

type txnOutcome int8

const (
	open txnOutcome = iota
	committed
	aborted
)

type committedReaders map[kafkaproto.TopicPartition]*committedReader

// newCommittedReaders returns a reader for each of some logs of a plan. emit may be nil.
func newCommittedReaders(pl *plan, logs map[kafkaproto.TopicPartition]*history, emit func(int32, kafkaproto.Record) error) committedReaders {
	readers := committedReaders{}
	cut := newOutcomes(pl.label())
	for id, h := range logs {
		readers[id] = &committedReader{log: newRestoredLog(id, h, pl.image), cut: cut}
		if emit != nil {
			readers[id].emit = func(rec kafkaproto.Record) error { return emit(int32(id.Partition), rec) }
		}
	}
	return readers
}

func (rs committedReaders) take(id kafkaproto.TopicPartition, data []byte) error {
	return rs[id].take(rs[id].log.history, data)
}

// undecided returns the producers whose last transactions need outcomes.
func (rs committedReaders) undecided() map[kafkaproto.ProducerID]bool {
	producers := map[kafkaproto.ProducerID]bool{}
	for _, r := range rs {
		for _, w := range r.waiting {
			if w.state == open && !r.log.mirrored(w.Batch) {
				producers[w.ProducerID()] = true
			}
		}
		for _, b := range r.held {
			if b.IsTransactional() {
				producers[b.ProducerID()] = true
			}
		}
	}
	return producers
}

// take reads the batches of a piece or a tiered object, up to the end of h.
func (r *committedReader) take(h *history, data []byte) error {
	data, next, err := h.trim(data, r.next)
	if err != nil {
		return err
	}
	r.next = next
	for len(data) > 0 {
		b, rest, err := kafkaproto.NextBatch(data)
		if err != nil {
			return err
		}
		data = rest
		if len(r.held) > 0 || b.IsControl() && b.IsTransactional() && !r.log.mirrored(b) && r.log.inDoubt(r.cut, b) {
			r.held = append(r.held, b)
		} else if err := r.add(nil, b); err != nil {
			return err
		}
	}
	return nil
}

// add reads the next batch. Without outcomes, it trusts a marker.
func (r *committedReader) add(o *outcomes, b kafkaproto.Batch) error {
	switch {
	case b.IsControl():
		if err := r.log.correctMarker(o, b); err != nil {
			return err
		}
		kind, _, err := b.ControlType()
		if err != nil {
			return err
		}
		r.end(b.ProducerID(), kind == kafkaproto.ControlCommit)
	case b.IsTransactional():
		r.waiting = append(r.waiting, waitingBatch{b, open})
	default:
		r.waiting = append(r.waiting, waitingBatch{b, committed})
	}
	return r.release()
}

// end commits or aborts a producer's open transaction.
func (r *committedReader) end(producer kafkaproto.ProducerID, commit bool) {
	state := aborted
	if commit {
		state = committed
	}
	for i := range r.waiting {
		if w := &r.waiting[i]; w.state == open && w.ProducerID() == producer {
			w.state = state
		}
	}
}

// finish emits the rest of the log. A transaction without a marker is committed if its coordinator had decided so, and aborted otherwise.
func (r *committedReader) finish(o *outcomes) error {
	for _, b := range r.held {
		if err := r.add(o, b); err != nil {
			return err
		}
	}
	for i := len(r.waiting) - 1; i >= 0; i-- { // a producer's last batch has its current epoch
		if w := r.waiting[i]; w.state == open {
			id := w.ProducerID()
			d := o.decision(r.log.place(), id, w.ProducerEpoch(), r.log.lastMarkers(o, id, r.log.upTo))
			r.end(id, d != nil && d.commit && !r.log.mirrored(w.Batch))
		}
	}
	return r.release()
}

// release emits the records below the first open transaction.
func (r *committedReader) release() error {
	n := 0
	for ; n < len(r.waiting) && r.waiting[n].state != open; n++ {
		if r.waiting[n].state == aborted || r.emit == nil {
			continue
		}
		if err := r.emitBatch(r.waiting[n].Batch); err != nil {
			return err
		}
	}
	r.waiting = slices.Delete(r.waiting, 0, n)
	return nil
}

func (r *committedReader) emitBatch(b kafkaproto.Batch) error {
	var emitErr error
	err := kafkaproto.Records(b, func(rec kafkaproto.Record) error {
		if rec.Offset >= r.log.start {
			emitErr = r.emit(rec)
		}
		return emitErr
	})
	if err == nil || emitErr != nil || !b.Unreadable() {
		return err
	}
	if b.LastOffset() < r.log.start {
		return nil
	}
	gap := fmt.Errorf("%s: the batch with offsets %d to %d is unreadable: %w", r.log.name(r.log.id), b.BaseOffset(), b.LastOffset(), err)
	if r.skip == nil {
		return gapsError([]string{gap.Error()})
	}
	r.skip(gap)
	return nil
}
