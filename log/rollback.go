package log

import (
	"errors"
	"maps"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// Rollback is a truncation after which another history continues the log, as after a failover between clusters. That history may
// abort a transaction whose commit marker is truncated. Log.Truncate leaves such a transaction closed, so its records would stay visible.
//
// Call Prepare, then Truncate. Nothing may append meanwhile.
type Rollback struct {
	Log *Log
	To  kafkaproto.Offset

	reopen map[kafkaproto.ProducerID]offset // the first offsets of the transactions
}

// Prepare finds the transactions that begin below To and end after it. It returns the lowest offset whose visibility may change.
func (r *Rollback) Prepare() (kafkaproto.Offset, error) {
	ends := r.Log.Ends()
	searching, err := r.endedAfter(ends)
	r.reopen = map[kafkaproto.ProducerID]offset{}
	for to, window := r.To, offset(256); err == nil && len(searching) > 0 && to > ends.Local; window *= 2 {
		from := max(ends.Local, to-window)
		err = r.findStarts(from, to, searching)
		to = from
	}
	lowest := r.To
	if len(searching) > 0 {
		lowest = min(lowest, ends.Start)
	}
	for _, first := range r.reopen {
		lowest = min(lowest, first)
	}
	return lowest, err
}

// endedAfter returns the producers that have a marker after To, except those whose sequence numbers start there too.
func (r *Rollback) endedAfter(ends Ends) (map[kafkaproto.ProducerID]bool, error) {
	ended := map[kafkaproto.ProducerID]bool{}
	started := map[kafkaproto.ProducerID]bool{}
	err := r.eachTransactional(max(r.To, ends.Local), ends.Written, func(b kafkaproto.Batch) {
		switch id := b.ProducerID(); {
		case started[id]:
		case b.IsControl():
			ended[id] = true
		case b.BaseSequence() == 0:
			started[id] = true
		}
	})
	return ended, err
}

// findStarts is one step of a backward search. A producer's search ends at its previous marker or its first sequence number.
func (r *Rollback) findStarts(from, to offset, searching map[kafkaproto.ProducerID]bool) error {
	first := map[kafkaproto.ProducerID]offset{}
	found := map[kafkaproto.ProducerID]bool{}
	err := r.eachTransactional(from, to, func(b kafkaproto.Batch) {
		id := b.ProducerID()
		if !searching[id] {
			return
		}
		found[id] = found[id] || b.IsControl() || b.BaseSequence() == 0
		if _, open := first[id]; b.IsControl() {
			delete(first, id)
		} else if !open && b.NumRecords() > 0 {
			first[id] = b.BaseOffset()
		}
	})
	maps.Copy(r.reopen, first)
	maps.DeleteFunc(searching, func(id kafkaproto.ProducerID, _ bool) bool { return found[id] })
	return err
}

// eachTransactional visits the transactional batches and markers that end between two offsets.
func (r *Rollback) eachTransactional(from, to offset, visit func(kafkaproto.Batch)) error {
	var data []byte
	for from < to {
		read, err := r.Log.Read(ReadRequest{From: from, UpTo: r.Log.Ends().Written, MaxBytes: 1 << 20, MinOneBatch: true})
		if err != nil {
			return err
		}
		data, err = read.Append(data[:0])
		next := read.Next
		read.Release()
		if err != nil || len(data) == 0 {
			return err
		}
		for rest := data; len(rest) > 0; {
			var b kafkaproto.Batch
			if b, rest, err = kafkaproto.NextBatch(rest); err != nil {
				return err
			}
			if b.IsTransactional() && from <= b.LastOffset() && b.LastOffset() < to {
				visit(b)
			}
		}
		from = next
	}
	return nil
}

func (r *Rollback) reopened() []AbortedTxn {
	var reopen []AbortedTxn
	for _, id := range slices.Sorted(maps.Keys(r.reopen)) {
		reopen = append(reopen, AbortedTxn{Producer: id, First: r.reopen[id]})
	}
	return reopen
}

var errInstallPending = errors.New("the index does not have the result of a compaction yet")

// PauseCompaction keeps compaction by key from changing the log until resume is called, so that a check of its content still holds when
// the log is truncated. A pass that began before the truncation is discarded.
func (r *Rollback) PauseCompaction() (resume func(), err error) {
	l := r.Log
	pause := func(delta int) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.ownRare().cleanPauses += delta
	}
	l.e.compact.installing.lock()
	defer l.e.compact.installing.unlock()
	if l.e.seal.hasPending.Load() {
		return nil, errInstallPending
	}
	pause(1)
	return func() { pause(-1) }, nil
}
