package log

import (
	"math"
	"slices"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// Producer state and transaction indexes
//
// This file corresponds to Kafka's ProducerStateManager:
//
//	Kafka                     This package
//	ProducerStateEntry        producerData
//	ProducerAppendInfo        producerData.check and update
//	ongoingTxns               producerTable.open
//	unreplicatedTxns          producerTable.unreplicated
//	.txnindex files           producerTable.aborted for unsealed WAL files, indexkey.Aborted in the index for sealed ones
//	.snapshot files           indexkey.State in the index, and checkpoint records in the WAL
//
// There are two differences. Writes are asynchronous, so each producer has an assigned and a written state (see
// producer). And there are no older snapshots to reload, so a truncation edits the state in place
// (producerTable.truncate, truncate_plan.go).
//
// Example with producers A and B:
//
//	offset  batch       open        unreplicated      aborted
//	10      A, data     A:10
//	11      B, data     A:10, B:11
//	12      A, abort    B:11        A:10-12           A:10-12, LastStable 11
//	13      B, commit               A:10-12, B:11-13  A:10-12, LastStable 11
//
// The last stable offset is then 10 for a high watermark of 12, because A's marker is not replicated and could still be
// truncated. It is 11 for a high watermark of 13, and 14 for one of 14.

// retainedBatches is how many batches of each producer a log remembers to detect duplicates, as in Kafka.
const retainedBatches = 5

// batchMeta describes a retained batch (Kafka's BatchMetadata).
type batchMeta struct {
	lastSeq int32
	delta   int32 // last offset minus first offset; the same for the sequence numbers
	last    offset
	time    int64
}

func (m *batchMeta) firstSeq() int32 { return kafkaproto.AddSequence(m.lastSeq, -m.delta) }
func (m *batchMeta) first() offset   { return m.last - offset(m.delta) }

// producerData is the state of a producer at one offset of the log (Kafka's ProducerStateEntry).
type producerData struct {
	epoch            int16
	n                uint8 // number of batches
	coordinatorEpoch int32
	lastTime         int64
	txnStart         offset // -1: no transaction is open
	batches          [retainedBatches]batchMeta
}

func newProducerData() producerData {
	return producerData{epoch: -1, coordinatorEpoch: -1, lastTime: -1, txnStart: -1}
}

// hasState reports whether the producer has any state to store. After a truncation that may be only an open
// transaction, if the truncation removed its marker and the producer had already expired.
func (p *producerData) hasState() bool { return p.epoch >= 0 || p.txnStart >= 0 }

// producer holds two versions of a producer's state, which are equal when inFlight is 0.
//
// assigned includes the batches that have offsets but are still in the write queue. Appends are validated against it,
// so that a producer can pipeline requests. written includes only published batches. Snapshots store it, and assigned
// is reset to it when a write fails.
type producer struct {
	assigned, written producerData
	inFlight          int32 // batches that are assigned and not written
}

// batchInfo is the part of a batch's header that concerns its producer.
type batchInfo struct {
	producer          kafkaproto.ProducerID
	epoch             int16
	firstSeq, lastSeq int32
	first, last       offset
	time              int64
	transactional     bool
	control           bool
	marker            bool // control batch that ends a transaction
	commit            bool
	coordinatorEpoch  int32
	version           int16 // Append.TransactionVersion; 0 unless a leader appends
}

func batchInfoOf(b kafkaproto.Batch, first, last offset) batchInfo {
	i := batchInfo{
		producer: b.ProducerID(), epoch: int16(b.ProducerEpoch()),
		firstSeq: b.BaseSequence(), lastSeq: b.LastSequence(),
		first: first, last: last, time: int64(b.MaxTimestamp()),
		transactional: b.IsTransactional(), control: b.IsControl(),
	}
	if i.control {
		if t, coordinator, err := b.ControlType(); err == nil {
			i.marker = t == kafkaproto.ControlAbort || t == kafkaproto.ControlCommit
			i.commit, i.coordinatorEpoch = t == kafkaproto.ControlCommit, coordinator
		}
	}
	return i
}

// duplicate returns the retained batch that has the same producer epoch and sequence numbers as b.
func (p *producerData) duplicate(b *batchInfo) (batchMeta, bool) {
	if p.epoch != b.epoch {
		return batchMeta{}, false
	}
	for _, m := range p.batches[:p.n] {
		if m.firstSeq() == b.firstSeq && m.lastSeq == b.lastSeq {
			return m, true
		}
	}
	return batchMeta{}, false
}

// check performs the validation of Kafka's ProducerAppendInfo: the producer epoch of all batches, the sequence numbers
// of clients' batches, and the coordinator epoch of markers. Replicated batches are exempt, because the leader has
// accepted them.
func (p *producerData) check(b *batchInfo, origin Origin) error {
	if b.control {
		return p.checkMarker(b, origin)
	}
	if origin == OriginReplication {
		return nil
	}
	if b.epoch < p.epoch {
		return kafkaproto.ErrInvalidProducerEpoch.With("producer %d has epoch %d, the batch has %d", b.producer, p.epoch, b.epoch)
	}
	if origin == OriginClient && b.firstSeq >= 0 {
		if err := p.checkSequence(b); err != nil {
			return err
		}
	}
	if p.txnStart >= 0 && !b.transactional {
		return kafkaproto.ErrInvalidTxnState.With("producer %d has an open transaction, but the batch is not transactional", b.producer)
	}
	return nil
}

// checkSequence checks that a batch continues its producer's sequence. Each producer epoch starts at 0, and the
// sequence wraps to 0 after math.MaxInt32.
func (p *producerData) checkSequence(b *batchInfo) error {
	switch {
	case p.epoch < 0 && b.version >= 2 && b.firstSeq != 0:
		return kafkaproto.ErrOutOfOrderSequenceNumber.With("unknown producer %d begins with sequence %d", b.producer, b.firstSeq)
	case p.epoch < 0:
		// The producer is unknown, perhaps because its records were deleted. Before transaction version 2 it may start
		// with any sequence number.
		return nil
	case b.epoch != p.epoch:
		if b.firstSeq != 0 {
			return kafkaproto.ErrOutOfOrderSequenceNumber.With("producer %d begins epoch %d with sequence %d (its epoch was %d)",
				b.producer, b.epoch, b.firstSeq, p.epoch)
		}
		return nil
	}
	last := int32(-1)
	if p.n > 0 {
		last = p.batches[p.n-1].lastSeq
	}
	if b.firstSeq == last+1 && last != math.MaxInt32 || b.firstSeq == 0 && last == math.MaxInt32 {
		return nil
	}
	return kafkaproto.ErrOutOfOrderSequenceNumber.With("producer %d, epoch %d: sequence %d does not follow %d",
		b.producer, b.epoch, b.firstSeq, last)
}

// checkMarker rejects a marker that belongs to an earlier transaction or comes from a fenced coordinator. A lower
// producer epoch is always stale. An equal one is stale if all of the following hold:
//
//   - The transaction version is at least 2. A marker then has the epoch of its transaction plus one (KIP-890).
//   - A transaction is open. It has the marker's epoch, so it is the successor of the one that the marker ends. With no
//     open transaction, the marker is a harmless retry.
//   - The epoch is not math.MaxInt16, which cannot be bumped.
//
// For example, a transaction with epoch 5 is committed by a marker with epoch 6, and the producer opens the next one
// with epoch 6. A delayed retry of that marker must not commit it.
func (p *producerData) checkMarker(b *batchInfo, origin Origin) error {
	if origin == OriginReplication || !b.marker {
		return nil
	}
	if b.epoch < p.epoch || b.version >= 2 && b.epoch == p.epoch && p.txnStart >= 0 && b.epoch != math.MaxInt16 {
		return kafkaproto.ErrInvalidProducerEpoch.With("marker of producer %d has epoch %d, its epoch is %d", b.producer, b.epoch, p.epoch)
	}
	if p.coordinatorEpoch > b.coordinatorEpoch {
		return kafkaproto.ErrTransactionCoordinatorFenced.With("marker of producer %d has coordinator epoch %d, last was %d",
			b.producer, b.coordinatorEpoch, p.coordinatorEpoch)
	}
	return nil
}

// update adds a batch to the state. If the batch is a marker that ends a transaction, it returns the transaction's
// first offset, otherwise -1.
func (p *producerData) update(b *batchInfo) (closed offset) {
	if b.epoch != p.epoch {
		p.epoch, p.n = b.epoch, 0
	}
	p.lastTime = b.time
	if b.control {
		if !b.marker {
			return -1
		}
		closed = p.txnStart
		p.txnStart, p.coordinatorEpoch = -1, b.coordinatorEpoch
		return closed
	}
	if p.n == retainedBatches {
		copy(p.batches[:], p.batches[1:])
		p.n--
	}
	p.batches[p.n] = batchMeta{lastSeq: b.lastSeq, delta: int32(b.last - b.first), last: b.last, time: b.time}
	p.n++
	if b.transactional && p.txnStart < 0 {
		p.txnStart = b.first
	}
	return -1
}

// openTxn is an open transaction of a log.
type openTxn struct {
	producer kafkaproto.ProducerID
	first    offset
}

// completedTxn is a committed or aborted transaction. It embeds AbortedTxn only for its fields.
type completedTxn struct {
	AbortedTxn
	lastBatch offset // the last offset of its last data batch; -1: unknown
}

// producerTable holds the producers and transactions of one log. The log's lock guards it. Some methods accept a nil
// receiver, which represents an empty table.
type producerTable struct {
	byID   map[kafkaproto.ProducerID]*producer // the producers that are not packed
	packed packedProducers                     // see producers_packed.go
	added  int                                 // new producers since the table was last packed
	open   []openTxn                           // as of the written state, sorted by first offset
	// unreplicated holds the completed transactions whose marker may be at or above the high watermark, in marker
	// order. A truncation could still reopen them, so they hold back the last stable offset.
	unreplicated []completedTxn
	// unreplicatedFrom is the offset from which unreplicated includes every marker. It is not stored, and is 0 if no
	// batch was added since the table was loaded.
	unreplicatedFrom offset
	// aborted holds the aborted transactions whose marker is in an unsealed file, in marker order. The index has the
	// older ones.
	aborted []AbortedTxn
	// changed holds the producers that differ from the base in the index. If it is nil, the next snapshot is a new base
	// (index_producers.go).
	changed map[kafkaproto.ProducerID]*producer
	// deltaCost is the total number of producers in all deltas since the base.
	deltaCost int
	idle      idleMarks
}

// get returns a producer for modification. It unpacks a packed producer, and adds an unknown one.
func (t *producerTable) get(id kafkaproto.ProducerID) *producer {
	p := t.byID[id]
	if p == nil {
		if t.byID == nil {
			t.byID = map[kafkaproto.ProducerID]*producer{}
		}
		d := newProducerData()
		if s := t.packed.find(id); s != nil {
			d = t.packed.decode(s)
			t.packed.remove(s)
		} else {
			t.added++
		}
		p = &producer{assigned: d, written: d}
		t.byID[id] = p
	}
	return p
}

// publish adds a batch to the written state, and opens or completes the producer's transaction. During recovery no
// batch is in flight, so the assigned state follows the written one.
func (t *producerTable) publish(b *batchInfo) {
	if t.unreplicatedFrom == 0 {
		t.unreplicatedFrom = max(b.first, 1) // a marker at offset 0 ends no transaction
	}
	p := t.get(b.producer)
	if t.changed != nil {
		t.changed[b.producer] = p
	}
	wasOpen := p.written.txnStart >= 0
	lastBatch := offset(-1) // saved first, because a marker with a new epoch clears the retained batches
	if d := &p.written; d.n > 0 {
		lastBatch = d.batches[d.n-1].last
	}
	closed := p.written.update(b)
	if p.inFlight > 0 {
		p.inFlight--
	} else {
		p.assigned = p.written
	}
	switch {
	case closed >= 0:
		t.completeTxn(b, closed, lastBatch)
	case !wasOpen && p.written.txnStart >= 0:
		t.open = append(t.open, openTxn{b.producer, b.first})
	}
	if t.added >= max(minNewProducersToPack, t.size()/8) {
		t.pack()
	}
}

// completeTxn ends the transaction that began at first with the marker b. For an abort, it also adds an entry to the
// aborted transaction index.
func (t *producerTable) completeTxn(b *batchInfo, first, lastBatch offset) {
	t.open = slices.DeleteFunc(slices.Clone(t.open), func(o openTxn) bool { return o.producer == b.producer })
	done := AbortedTxn{Producer: b.producer, First: first, Last: b.last}
	t.unreplicated = append(t.unreplicated, completedTxn{done, lastBatch})
	if b.commit {
		return
	}
	done.LastStable = b.last + 1
	for _, o := range t.open {
		done.LastStable = min(done.LastStable, o.first)
	}
	t.aborted = append(t.aborted, done)
}

// rollback discards the state of batches that were assigned but not written.
func (t *producerTable) rollback() {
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

// reset forgets all producers and transactions. Batches that are still queued add their producers again when they are published.
func (t *producerTable) reset() {
	if t != nil {
		*t = producerTable{}
	}
}

// truncate removes the effects of the batches at or above to. reopened lists the transactions whose marker is removed.
//
// Retained batches below to stay, so their retries are still detected as duplicates. A producer is dropped if it has
// neither a retained batch nor an open transaction left, and is then treated as unknown. If a reopened transaction has
// no retained batch, Log.repairOpen reads its last batches back from the log.
func (t *producerTable) truncate(to offset, reopened []AbortedTxn) {
	if t == nil {
		return
	}
	t.changed = nil
	t.idle.below = min(t.idle.below, to)
	t.idle.next = min(t.idle.next, to)
	for s, d := range t.packed.all() {
		if d.n == 0 || d.batches[d.n-1].last >= to {
			t.get(s.id) // unpacks it for the next loop
		}
	}
	for id, p := range t.byID {
		d := &p.written
		for d.n > 0 && d.batches[d.n-1].last >= to {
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
	t.open = slices.DeleteFunc(slices.Clone(t.open), func(o openTxn) bool { return o.first >= to })
	for _, a := range reopened {
		t.reopen(a)
	}
	t.unreplicated = slices.DeleteFunc(slices.Clone(t.unreplicated), func(c completedTxn) bool { return c.Last >= to })
	t.unreplicatedFrom = min(t.unreplicatedFrom, to)
	t.aborted = slices.DeleteFunc(slices.Clone(t.aborted), func(a AbortedTxn) bool { return a.Last >= to })
}

// reopen marks a transaction as open again. If several transactions of one producer are reopened, the earliest first
// offset wins.
func (t *producerTable) reopen(c AbortedTxn) {
	p := t.get(c.Producer)
	if p.written.txnStart >= 0 && p.written.txnStart <= c.First {
		return
	}
	p.written.txnStart = c.First
	p.assigned = p.written
	t.open = slices.DeleteFunc(t.open, func(o openTxn) bool { return o.producer == c.Producer })
	t.open = append(t.open, openTxn{c.Producer, c.First})
	slices.SortFunc(t.open, func(a, b openTxn) int { return int(a.first - b.first) })
}

// expire removes the producers whose last timestamp is older than before, unless they have an open transaction or a
// batch in flight.
func (t *producerTable) expire(before int64) {
	t.expireIf(func(d producerData) bool { return d.lastTime < before })
}

func (t *producerTable) expireIf(expired func(producerData) bool) {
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

// forgetAbortedBelow removes the aborted transactions whose marker is below an offset from memory. It allocates a new
// slice, because readers may still use the old one.
func (t *producerTable) forgetAbortedBelow(below offset) {
	if t == nil || len(t.aborted) == 0 {
		return
	}
	t.aborted = slices.DeleteFunc(slices.Clone(t.aborted), func(a AbortedTxn) bool { return a.Last < below })
}

// dropReplicated removes the completed transactions whose marker is below the high watermark.
func (t *producerTable) dropReplicated(hw offset) {
	for t != nil && len(t.unreplicated) > 0 && t.unreplicated[0].Last < hw {
		t.unreplicatedFrom = t.unreplicated[0].Last + 1
		if t.unreplicated = t.unreplicated[1:]; len(t.unreplicated) == 0 {
			t.unreplicated = nil // frees the array, which is large after a recovery
		}
	}
}

// completedFrom returns the transactions whose marker is at or above an offset. complete is false if the table may have
// dropped some of them.
func (t *producerTable) completedFrom(from offset) (closed []completedTxn, complete bool) {
	if t.unreplicatedFrom == 0 || from < t.unreplicatedFrom {
		return nil, false
	}
	return slices.DeleteFunc(slices.Clone(t.unreplicated), func(c completedTxn) bool { return c.Last < from }), true
}

// lastStable returns the last stable offset: the first offset of the oldest transaction that is open or whose marker is
// not below hw, but at most hw.
func (t *producerTable) lastStable(hw offset) offset {
	if t == nil {
		return hw
	}
	t.dropReplicated(hw)
	stable := hw
	if len(t.open) > 0 {
		stable = min(stable, t.open[0].first)
	}
	for _, c := range t.unreplicated {
		if planted.Is(planted.StableTooEarly) {
			break
		}
		stable = min(stable, c.First)
	}
	return stable
}
