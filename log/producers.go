package log

import (
	"math"
	"slices"

	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// keptBatches is how many batches of a producer a log remembers to recognise duplicates, as in Kafka.
const keptBatches = 5

// batchMeta is a remembered batch.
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
	batches          [keptBatches]batchMeta
}

func newProducerData() producerData {
	return producerData{epoch: -1, coordinatorEpoch: -1, lastTime: -1, txnStart: -1}
}

// known tells whether there is anything to remember. After a truncation there may be only an open transaction: its marker was truncated, and the
// producer's epoch was forgotten before.
func (p *producerData) known() bool { return p.epoch >= 0 || p.txnStart >= 0 }

// producer has the state twice. assigned includes batches that have an offset and are not written yet: appends are checked against it. written is
// what snapshots contain, and what assigned goes back to when a write fails. Both are equal when inFlight is 0.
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

func infoOf(b kafkaproto.Batch, first, last offset) batchInfo {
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

// duplicate returns the remembered batch with the same epoch and sequence numbers.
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

// check does the checks of Kafka's ProducerAppendInfo: the epoch of all batches, the sequence numbers of clients' batches, and the coordinator's
// epoch of markers.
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

func (p *producerData) checkSequence(b *batchInfo) error {
	switch {
	case p.epoch < 0 && b.version >= 2 && b.firstSeq != 0:
		return kafkaproto.ErrOutOfOrderSequenceNumber.With("unknown producer %d begins with sequence %d", b.producer, b.firstSeq)
	case p.epoch < 0:
		// The producer is unknown, perhaps because its records were deleted. It may begin with any sequence number.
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

// checkMarker refuses markers of earlier transactions. With version 2 a marker has the epoch of its transaction plus one. So if it has the log's
// epoch while a transaction is open, it is late: the open transaction is the next one. If none is open, the marker is a harmless repetition.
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

// update adds a batch to the state. If the batch is a marker that ends a transaction, it returns the transaction's first offset, else -1.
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
	if p.n == keptBatches {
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

// closedTxn is a committed or aborted transaction.
type closedTxn struct {
	AbortedTxn
	lastBatch offset // the last offset of its last data batch; -1: unknown
}

// producerTable has the producers of one log. The log's lock guards it. Some methods also work on nil, which stands for an empty table.
type producerTable struct {
	byID   map[kafkaproto.ProducerID]*producer // those that are not packed
	packed packedProducers                     // see producers_packed.go
	added  int                                 // new producers since the table was last packed
	open   []openTxn                           // written, sorted by first offset
	// closing has transactions whose marker may still be above the high watermark. Until it is below, they limit the last stable offset.
	closing []closedTxn
	// closingFrom is the offset from which closing has every marker. It is not stored; 0: no batch was added since the table was loaded.
	closingFrom offset
	// aborted has the aborted transactions whose marker is in an unsealed file, in the order of their markers.
	aborted []AbortedTxn
	// changed has the producers that differ from the base in the index. nil: the next snapshot is a new base (index_producers.go).
	changed map[kafkaproto.ProducerID]*producer
	// deltaCost is the total number of producers in all deltas since the base.
	deltaCost int
}

// get returns a producer for a change, and adds it if it is unknown.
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

// publish adds a written batch.
func (t *producerTable) publish(b *batchInfo) {
	if t.closingFrom == 0 {
		t.closingFrom = max(b.first, 1) // a marker at offset 0 ends no transaction
	}
	p := t.get(b.producer)
	if t.changed != nil {
		t.changed[b.producer] = p
	}
	wasOpen := p.written.txnStart >= 0
	lastBatch := offset(-1) // a marker with a new epoch makes update forget it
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
		t.close(b, closed, lastBatch)
	case !wasOpen && p.written.txnStart >= 0:
		t.open = append(t.open, openTxn{b.producer, b.first})
	}
	if t.added >= max(minNewProducersToPack, t.size()/8) {
		t.pack()
	}
}

// close ends the producer's transaction, which began at first; b is its marker.
func (t *producerTable) close(b *batchInfo, first, lastBatch offset) {
	t.open = slices.DeleteFunc(slices.Clone(t.open), func(o openTxn) bool { return o.producer == b.producer })
	done := AbortedTxn{Producer: b.producer, First: first, Last: b.last}
	t.closing = append(t.closing, closedTxn{done, lastBatch})
	if b.commit {
		return
	}
	done.LastStable = b.last + 1
	for _, o := range t.open {
		done.LastStable = min(done.LastStable, o.first)
	}
	t.aborted = append(t.aborted, done)
}

// rollback forgets batches that were assigned and not written.
func (t *producerTable) rollback() {
	if t == nil {
		return
	}
	for id, p := range t.byID {
		p.assigned, p.inFlight = p.written, 0
		if !p.written.known() {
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

// truncate forgets the batches at to and above. The remembered batches below stay, as in Kafka's snapshots. reopened has the transactions whose
// marker was truncated.
func (t *producerTable) truncate(to offset, reopened []AbortedTxn) {
	if t == nil {
		return
	}
	t.changed = nil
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
	t.closing = slices.DeleteFunc(slices.Clone(t.closing), func(c closedTxn) bool { return c.Last >= to })
	t.closingFrom = min(t.closingFrom, to)
	t.aborted = slices.DeleteFunc(slices.Clone(t.aborted), func(a AbortedTxn) bool { return a.Last >= to })
}

// reopen makes a transaction open again.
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

// expire forgets producers without an open transaction whose last batch is older than before.
func (t *producerTable) expire(before int64) {
	if t == nil {
		return
	}
	for id, p := range t.byID {
		if p.inFlight == 0 && p.written.txnStart < 0 && p.written.lastTime < before {
			t.changed = nil
			delete(t.byID, id)
		}
	}
	had := t.packed.count
	for s, d := range t.packed.all() {
		if d.lastTime < before {
			t.packed.remove(s)
		}
	}
	if t.packed.count < had {
		t.pack()
	}
}

// forgetAbortedBelow forgets aborted transactions whose marker is below an offset. It makes a new slice, because readers may use the old one.
func (t *producerTable) forgetAbortedBelow(below offset) {
	if t == nil || len(t.aborted) == 0 {
		return
	}
	t.aborted = slices.DeleteFunc(slices.Clone(t.aborted), func(a AbortedTxn) bool { return a.Last < below })
}

// forgetClosed forgets the closing transactions whose marker is below the high watermark.
func (t *producerTable) forgetClosed(hw offset) {
	for t != nil && len(t.closing) > 0 && t.closing[0].Last < hw {
		t.closingFrom = t.closing[0].Last + 1
		if t.closing = t.closing[1:]; len(t.closing) == 0 {
			t.closing = nil // frees the array, which is large after a recovery
		}
	}
}

// closedFrom returns the transactions whose marker is at or above an offset, and false if the table may have forgotten some.
func (t *producerTable) closedFrom(from offset) (closed []closedTxn, complete bool) {
	if t.closingFrom == 0 || from < t.closingFrom {
		return nil, false
	}
	return slices.DeleteFunc(slices.Clone(t.closing), func(c closedTxn) bool { return c.Last < from }), true
}

// lastStable returns the last stable offset: the first offset of the oldest transaction that is open or whose marker is not below hw. Without
// one it is hw.
func (t *producerTable) lastStable(hw offset) offset {
	if t == nil {
		return hw
	}
	t.forgetClosed(hw)
	stable := hw
	if len(t.open) > 0 {
		stable = min(stable, t.open[0].first)
	}
	for _, c := range t.closing {
		if planted.Is(planted.StableTooEarly) {
			break
		}
		stable = min(stable, c.First)
	}
	return stable
}
