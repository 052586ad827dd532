package producer

import (
	"slices"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// versions holds two versions of a producer's state, which are equal when inFlight is 0.
//
// assigned includes the batches that have offsets but are still in the write queue. Appends are validated against it,
// so that a producer can pipeline requests. written includes only published batches. Snapshots store it, and assigned
// is reset to it when a write fails.
type versions struct {
	assigned, written Entry
	inFlight          int32 // batches that are assigned and not written
}

// OpenTxn is an open transaction of a log.
type OpenTxn struct {
	Producer kafkaproto.ProducerID
	First    kafkaproto.Offset
}

// CompletedTxn is a committed or aborted transaction. It embeds AbortedTxn only for its fields.
type CompletedTxn struct {
	AbortedTxn
	LastBatch kafkaproto.Offset // the last offset of its last data batch; -1: unknown
}

// Table holds the producers and transactions of one log. The log's lock guards it. Some methods accept a nil
// receiver, which represents an empty table.
type Table struct {
	byID   map[kafkaproto.ProducerID]*versions // the producers that are not packed
	packed packedProducers                     // see packed.go
	added  int                                 // new producers since the table was last packed
	open   []OpenTxn                           // as of the written state, sorted by first offset
	// unreplicated holds the completed transactions whose marker may be at or above the high watermark, in marker
	// order. A truncation could still reopen them, so they hold back the last stable offset.
	unreplicated []CompletedTxn
	// unreplicatedFrom is the offset from which unreplicated includes every marker. It is not stored, and is 0 if no
	// batch was added since the table was loaded.
	unreplicatedFrom kafkaproto.Offset
	// Aborted holds the aborted transactions whose marker is in an unsealed file, in marker order. The index has the
	// older ones.
	Aborted []AbortedTxn
	// changed holds the producers that differ from the base in the index. If it is nil, the next snapshot is a new base
	// (snapshot.go).
	changed map[kafkaproto.ProducerID]*versions
	// deltaCost is the total number of producers in all deltas since the base.
	deltaCost int
	idle      idleMarks
}

// get returns a producer for modification. It unpacks a packed producer, and adds an unknown one.
func (t *Table) get(id kafkaproto.ProducerID) *versions {
	p := t.byID[id]
	if p == nil {
		if t.byID == nil {
			t.byID = map[kafkaproto.ProducerID]*versions{}
		}
		d := NewEntry()
		if s := t.packed.find(id); s != nil {
			d = t.packed.decode(s)
			t.packed.remove(s)
		} else {
			t.added++
		}
		p = &versions{assigned: d, written: d}
		t.byID[id] = p
	}
	return p
}

// Assigned returns a producer's assigned state for reading, or nil if the table does not have the producer.
func (t *Table) Assigned(id kafkaproto.ProducerID) *Entry {
	if p := t.find(id); p != nil {
		return &p.assigned
	}
	return nil
}

// Written is like Assigned, for the written state.
func (t *Table) Written(id kafkaproto.ProducerID) *Entry {
	if p := t.find(id); p != nil {
		return &p.written
	}
	return nil
}

// OpenTxns returns the open transactions of the written state, sorted by first offset. The caller must not change them.
func (t *Table) OpenTxns() []OpenTxn { return t.open }

// Assign adds a queued batch to the assigned state. Publish or Rollback must follow.
func (t *Table) Assign(b *Batch, follower bool) {
	p := t.get(b.Producer)
	if !follower || !planted.Is(planted.ProducersForgotten) {
		p.assigned.Update(b)
	}
	p.inFlight++
}

// Publish adds a batch to the written state, and opens or completes the producer's transaction. During recovery no
// batch is in flight, so the assigned state follows the written one.
func (t *Table) Publish(b *Batch) {
	if t.unreplicatedFrom == 0 {
		t.unreplicatedFrom = max(b.first, 1) // a marker at offset 0 ends no transaction
	}
	p := t.get(b.Producer)
	if t.changed != nil {
		t.changed[b.Producer] = p
	}
	wasOpen := p.written.txnStart >= 0
	lastBatch := kafkaproto.Offset(-1) // saved first, because a marker with a new epoch clears the retained batches
	if d := &p.written; d.n > 0 {
		lastBatch = d.batches[d.n-1].Last
	}
	closed := p.written.Update(b)
	if p.inFlight > 0 {
		p.inFlight--
	} else {
		p.assigned = p.written
	}
	switch {
	case closed >= 0:
		t.completeTxn(b, closed, lastBatch)
	case !wasOpen && p.written.txnStart >= 0:
		t.open = append(t.open, OpenTxn{b.Producer, b.first})
	}
	if t.added >= max(MinNewToPack, t.Size()/8) {
		t.pack()
	}
}

// completeTxn ends the transaction that began at first with the marker b. For an abort, it also adds an entry to the
// aborted transaction index.
func (t *Table) completeTxn(b *Batch, first, lastBatch kafkaproto.Offset) {
	t.open = slices.DeleteFunc(slices.Clone(t.open), func(o OpenTxn) bool { return o.Producer == b.Producer })
	done := AbortedTxn{Producer: b.Producer, First: first, Last: b.last}
	t.unreplicated = append(t.unreplicated, CompletedTxn{done, lastBatch})
	if b.Commit {
		return
	}
	done.LastStable = b.last + 1
	for _, o := range t.open {
		done.LastStable = min(done.LastStable, o.First)
	}
	t.Aborted = append(t.Aborted, done)
}

// Rollback discards the state of batches that were assigned but not written.
func (t *Table) Rollback() {
	if t == nil {
		return
	}
	for id, p := range t.byID {
		p.assigned, p.inFlight = p.written, 0
		if !p.written.hasState() {
			delete(t.byID, id)
		}
	}
}

// Reset forgets all producers and transactions. Batches that are still queued add their producers again when they are published.
func (t *Table) Reset() {
	if t != nil {
		*t = Table{}
	}
}

// Truncate removes the effects of the batches at or above to. reopened lists the transactions whose marker is removed.
//
// Retained batches below to stay, so their retries are still detected as duplicates. A producer is dropped if it has
// neither a retained batch nor an open transaction left, and is then treated as unknown. If a reopened transaction has
// no retained batch, the engine reads its last batches back from the log.
func (t *Table) Truncate(to kafkaproto.Offset, reopened []AbortedTxn) {
	if t == nil {
		return
	}
	t.changed = nil
	t.idle.below = min(t.idle.below, to)
	t.idle.next = min(t.idle.next, to)
	for s, d := range t.packed.all() {
		if d.n == 0 || d.batches[d.n-1].Last >= to {
			t.get(s.id) // unpacks it for the next loop
		}
	}
	for id, p := range t.byID {
		d := &p.written
		for d.n > 0 && d.batches[d.n-1].Last >= to {
			d.n--
		}
		if d.txnStart >= to {
			d.txnStart = -1
		}
		if d.n == 0 && d.txnStart < 0 {
			delete(t.byID, id)
			continue
		}
		p.assigned, p.inFlight = *d, 0
	}
	t.open = slices.DeleteFunc(slices.Clone(t.open), func(o OpenTxn) bool { return o.First >= to })
	for _, a := range reopened {
		t.reopen(a)
	}
	t.unreplicated = slices.DeleteFunc(slices.Clone(t.unreplicated), func(c CompletedTxn) bool { return c.Last >= to })
	t.unreplicatedFrom = min(t.unreplicatedFrom, to)
	t.Aborted = slices.DeleteFunc(slices.Clone(t.Aborted), func(a AbortedTxn) bool { return a.Last >= to })
}

// reopen marks a transaction as open again. If several transactions of one producer are reopened, the earliest first
// offset wins.
func (t *Table) reopen(c AbortedTxn) {
	p := t.get(c.Producer)
	if p.written.txnStart >= 0 && p.written.txnStart <= c.First {
		return
	}
	p.written.txnStart = c.First
	p.assigned = p.written
	t.open = slices.DeleteFunc(t.open, func(o OpenTxn) bool { return o.Producer == c.Producer })
	t.open = append(t.open, OpenTxn{c.Producer, c.First})
	slices.SortFunc(t.open, func(a, b OpenTxn) int { return int(a.First - b.First) })
}

// Correct sets a producer's retained batches to those that were found of its open transaction, or closes the
// transaction if there are none.
func (t *Table) Correct(id kafkaproto.ProducerID, found *Entry) {
	t.changed = nil
	p := t.get(id)
	if found.n > 0 {
		found.coordinatorEpoch = p.written.coordinatorEpoch
		p.written = *found
	} else {
		p.written.txnStart = -1
		t.open = slices.DeleteFunc(slices.Clone(t.open), func(o OpenTxn) bool { return o.Producer == id })
	}
	p.assigned = p.written
	if p.written.n == 0 {
		t.Remove(id)
	}
}

// Remove removes a producer that has no open transaction.
func (t *Table) Remove(id kafkaproto.ProducerID) {
	t.get(id) // unpacks it
	t.changed = nil
	delete(t.byID, id)
}

// Expire removes the producers whose last timestamp is older than before, unless they have an open transaction or a
// batch in flight.
func (t *Table) Expire(before int64) {
	t.expireIf(func(d Entry) bool { return d.lastTime < before })
}

func (t *Table) expireIf(expired func(Entry) bool) {
	if t == nil {
		return
	}
	for id, p := range t.byID {
		if p.inFlight == 0 && p.written.txnStart < 0 && expired(p.written) {
			t.changed = nil
			delete(t.byID, id)
		}
	}
	had := t.packed.count
	for s, d := range t.packed.all() {
		if expired(d) {
			t.packed.remove(s)
		}
	}
	if t.packed.count < had {
		t.pack()
	}
}

// ForgetAbortedBelow removes the aborted transactions whose marker is below an offset from memory. It allocates a new
// slice, because readers may still use the old one.
func (t *Table) ForgetAbortedBelow(below kafkaproto.Offset) {
	if t == nil || len(t.Aborted) == 0 {
		return
	}
	t.Aborted = slices.DeleteFunc(slices.Clone(t.Aborted), func(a AbortedTxn) bool { return a.Last < below })
}

// DropReplicated removes the completed transactions whose marker is below the high watermark.
func (t *Table) DropReplicated(hw kafkaproto.Offset) {
	for t != nil && len(t.unreplicated) > 0 && t.unreplicated[0].Last < hw {
		t.unreplicatedFrom = t.unreplicated[0].Last + 1
		if t.unreplicated = t.unreplicated[1:]; len(t.unreplicated) == 0 {
			t.unreplicated = nil // frees the array, which is large after a recovery
		}
	}
}

// CompletedFrom returns the transactions whose marker is at or above an offset. complete is false if the table may have
// dropped some of them.
func (t *Table) CompletedFrom(from kafkaproto.Offset) (closed []CompletedTxn, complete bool) {
	if t.unreplicatedFrom == 0 || from < t.unreplicatedFrom {
		return nil, false
	}
	return slices.DeleteFunc(slices.Clone(t.unreplicated), func(c CompletedTxn) bool { return c.Last < from }), true
}

// LastStable returns the last stable offset: the first offset of the oldest transaction that is open or whose marker is
// not below hw, but at most hw.
func (t *Table) LastStable(hw kafkaproto.Offset) kafkaproto.Offset {
	if t == nil {
		return hw
	}
	t.DropReplicated(hw)
	stable := hw
	if len(t.open) > 0 {
		stable = min(stable, t.open[0].First)
	}
	for _, c := range t.unreplicated {
		if planted.Is(planted.StableTooEarly) {
			break
		}
		stable = min(stable, c.First)
	}
	return stable
}

// LastRecord locates the last batch of a producer (Kafka's LastRecord).
type LastRecord struct {
	Data  kafkaproto.Offset // its last offset; -1 if the producer has only a marker
	Epoch kafkaproto.ProducerEpoch
}

// LastRecords returns the last batch of each producer that has written something.
func (t *Table) LastRecords() map[kafkaproto.ProducerID]LastRecord {
	out := make(map[kafkaproto.ProducerID]LastRecord, t.Size())
	for id, p := range t.all() {
		d := &p.written
		if d.epoch < 0 {
			continue
		}
		last := LastRecord{Data: -1, Epoch: kafkaproto.ProducerEpoch(d.epoch)}
		if d.n > 0 {
			last.Data = d.batches[d.n-1].Last
		}
		out[id] = last
	}
	return out
}
