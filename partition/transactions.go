package partition

import (
	"sync"
	"time"

	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/replication"
)

// Verifier asks transaction coordinators whether a partition belongs to a transaction (KIP-890). The partition asks
// before the first batch of each transaction, and queues what the producer sends behind it.
type Verifier interface {
	// Verify calls done once, from any goroutine, perhaps before it returns: with nil if the transaction is open and the partition is in
	// it, else with the error for the producer. It must always call done, also if the coordinator does not answer.
	Verify(r VerifyRequest, done func(error))
}

// VerifyRequest is a question to a transaction coordinator.
type VerifyRequest struct {
	Partition       kafkaproto.TopicPartition
	TransactionalID string
	ProducerID      kafkaproto.ProducerID
	ProducerEpoch   kafkaproto.ProducerEpoch
	// Add asks to add the partition to the transaction instead of only verifying that it is in (transactions v2).
	Add bool
	// Gather allows the Verifier to wait for more questions about the same transaction, until its driver says that there are none.
	Gather bool
}

// addsPartitions is the first version of Produce with which the broker adds the partition to the transaction, not the client (KIP-890).
const addsPartitions = 12

// maxParked bounds the batches of one producer that wait for one verification. Kafka's own producers have at most
// five requests in flight.
const maxParked = 64

// verifications are the transactions of a partition that are being verified.
type verifications struct {
	p          *Partition
	mu         sync.Mutex
	byProducer map[kafkaproto.ProducerID]*unverified // nil until a transaction needs verification
}

// unverified is a transaction that is being verified, with who waits for the answer. Its batches are appended only if the transaction is
// still in p.verifications.byProducer when the answer comes. A marker removes it, so that no batch of a transaction is appended after its marker. p.verifications.mu
// guards it.
//
// Coordinators append later, by themselves. So for them the transaction stays in p.verifications.byProducer as verified, until its marker comes.
type unverified struct {
	epoch    kafkaproto.ProducerEpoch
	parked   []parked
	entering []func(error) // what Enter has been called with
	verified bool          // the coordinator has said that the partition is in the transaction
}

type parked struct {
	pd *pending
	a  log.Append
}

// TxnState is what this replica knows about a producer's transaction.
type TxnState int

// The states. A batch of an open transaction is appended. If the transaction is being verified, the batch waits. If it is unknown, the
// batch starts the verification and waits.
const (
	TxnUnknown TxnState = iota
	TxnVerifying
	TxnOpen
)

// TxnState returns what this replica knows about a producer's transaction.
func (p *Partition) TxnState(id kafkaproto.ProducerID, epoch kafkaproto.ProducerEpoch) TxnState {
	p.verifications.mu.Lock()
	defer p.verifications.mu.Unlock()
	return p.verifications.txnState(id, epoch)
}

func (v *verifications) txnState(id kafkaproto.ProducerID, epoch kafkaproto.ProducerEpoch) TxnState {
	if planted.Is(planted.NoQuestion) {
		return TxnOpen
	}
	if u := v.byProducer[id]; u != nil && u.epoch == epoch {
		if u.verified {
			return TxnOpen
		}
		return TxnVerifying
	}
	if v.p.log().TransactionOpen(id, epoch) {
		return TxnOpen
	}
	return TxnUnknown
}

// appendVerified appends a transactional batch if its transaction is open in this partition. Else it parks the batch until the transaction
// is verified.
func (p *Partition) appendVerified(pd *pending, a log.Append, r *AppendRequest) {
	batch := kafkaproto.Batch(a.Data)
	id, epoch := batch.ProducerID(), batch.ProducerEpoch()
	p.verifications.mu.Lock()
	switch p.verifications.txnState(id, epoch) {
	case TxnOpen:
		err := p.appendToLog(pd, a)
		p.verifications.mu.Unlock()
		p.finishAppend(pd, err)
	case TxnVerifying:
		u := p.verifications.byProducer[id]
		a.Inline = false // the parked batches are appended together, so the log's writer writes them
		full := len(u.parked) >= maxParked
		if !full {
			u.parked = append(u.parked, parked{pd, a})
		}
		p.verifications.mu.Unlock()
		if full {
			pd.refuse(kafkaproto.ErrNotEnoughReplicas.With("%d batches are already waiting for the transaction coordinator", maxParked))
		}
	default:
		p.verifications.park(pd, a, r, id, epoch)
	}
}

// park keeps the first batch of a transaction and asks the coordinator. It releases mu.
func (v *verifications) park(pd *pending, a log.Append, r *AppendRequest, id kafkaproto.ProducerID, epoch kafkaproto.ProducerEpoch) {
	a.Inline = false
	err := v.verify(&unverified{epoch: epoch, parked: []parked{{pd, a}}}, VerifyRequest{
		TransactionalID: r.TransactionalID, ProducerID: id, ProducerEpoch: epoch, Add: r.Version >= addsPartitions, Gather: r.GatherQuestions,
	})
	if err != nil {
		pd.refuse(err)
	}
}

// verify asks the coordinator about a transaction that is not known here. It releases mu. After an error nobody was asked.
func (v *verifications) verify(u *unverified, r VerifyRequest) error {
	verifier := v.p.manager.verifier
	old := v.byProducer[r.ProducerID]
	last, known := v.p.log().Producer(r.ProducerID)
	switch {
	case verifier == nil:
		v.mu.Unlock()
		return kafkaproto.ErrInvalidTxnState.With("the partition is not in an open transaction of producer %d", r.ProducerID)
	case old != nil && old.epoch > u.epoch, known && last.Epoch > u.epoch:
		v.mu.Unlock()
		return kafkaproto.ErrProducerFenced // as the coordinator would say, but it may know the producer id no more
	}
	if v.byProducer == nil {
		v.byProducer = make(map[kafkaproto.ProducerID]*unverified)
	}
	v.byProducer[r.ProducerID] = u
	v.mu.Unlock()
	if old != nil {
		old.refuse(kafkaproto.ErrProducerFenced)
	}
	r.Partition = v.p.id
	var answer InlineAnswer
	verifier.Verify(r, func(err error) {
		if !answer.Set(err) {
			v.verified(r.ProducerID, u, err, handedOver)
		}
	})
	if ok, err := answer.Get(); ok {
		v.verified(r.ProducerID, u, err, inline)
	}
	return nil
}

// Enter is for a coordinator whose records in this partition are to be part of a producer's transaction. done is called once, with nil when
// the transaction is known to be open and the partition to be in it, else with the error. It may be called before Enter returns, or later
// from any goroutine. Until the coordinator appends, the transaction may end: it must look at TxnState right before.
func (p *Partition) Enter(r VerifyRequest, done func(error)) {
	p.verifications.mu.Lock()
	var err error
	switch p.verifications.txnState(r.ProducerID, r.ProducerEpoch) {
	case TxnOpen:
		p.verifications.mu.Unlock()
		done(nil)
		return
	case TxnVerifying:
		u := p.verifications.byProducer[r.ProducerID]
		if len(u.entering) < maxParked {
			u.entering = append(u.entering, done)
			p.verifications.mu.Unlock()
			return
		}
		p.verifications.mu.Unlock()
		err = kafkaproto.ErrNotEnoughReplicas.With("%d requests are already waiting for the transaction coordinator", maxParked)
	default:
		err = p.verifications.verify(&unverified{epoch: r.ProducerEpoch, entering: []func(error){done}}, r)
	}
	if err != nil {
		done(err)
	}
}

// Where verified runs: on the goroutine of the first batch, which may write it to the log, or on another one.
const (
	inline     = true
	handedOver = false
)

// verified appends the parked batches in their order, or refuses them if err is set. Batches that arrive meanwhile wait for mu.
func (v *verifications) verified(id kafkaproto.ProducerID, u *unverified, err error, inline bool) {
	v.mu.Lock()
	if v.byProducer[id] != u {
		v.mu.Unlock() // whoever removed it has refused all that waits
		return
	}
	waiting, entering := u.parked, u.entering
	if err == nil && len(entering) > 0 {
		u.verified, u.parked, u.entering = true, nil, nil
	} else {
		v.forget(id)
	}
	if inline && len(waiting) == 1 {
		waiting[0].a.Inline = waiting[0].pd.publisher != nil
	}
	errs := make([]error, len(waiting))
	if why := kafkaproto.ErrorForCode(kafkaproto.Code(err)); why != nil && why.Retriable && len(waiting) > 0 {
		v.p.log().Refused(waiting[0].a.Data)
	}
	for i, b := range waiting {
		if errs[i] = err; err == nil {
			errs[i] = v.p.appendToLog(b.pd, b.a)
		}
	}
	v.mu.Unlock()
	for i, b := range waiting {
		v.p.finishAppend(b.pd, errs[i])
	}
	for _, done := range entering {
		done(err)
	}
}

func (v *verifications) forget(id kafkaproto.ProducerID) {
	if delete(v.byProducer, id); len(v.byProducer) == 0 {
		v.byProducer = nil
	}
}

// refuse answers all who wait with an error. u must have been removed from Partition.txns.
func (u *unverified) refuse(err error) {
	for _, b := range u.parked {
		b.pd.refuse(err)
	}
	for _, done := range u.entering {
		done(err)
	}
}

// dropUnverified refuses all batches that are parked in the partition.
func (p *Partition) dropUnverified(why error) {
	p.verifications.mu.Lock()
	all := p.verifications.byProducer
	p.verifications.byProducer = nil
	p.verifications.mu.Unlock()
	for _, u := range all {
		u.refuse(why)
	}
}

// Marker ends a producer's transaction in a partition.
type Marker struct {
	ProducerID       kafkaproto.ProducerID
	ProducerEpoch    kafkaproto.ProducerEpoch
	Commit           bool
	CoordinatorEpoch int32
	// Version is that of transactions: from 2 on ProducerEpoch is the epoch of the next transaction, not of the one that ends.
	Version int16
}

// Batch encodes the marker.
func (m *Marker) Batch(now kafkaproto.Timestamp) kafkaproto.Batch {
	kind := kafkaproto.ControlAbort
	if m.Commit {
		kind = kafkaproto.ControlCommit
	}
	return kafkaproto.ControlBatch(kind, m.ProducerID, m.ProducerEpoch, m.CoordinatorEpoch, now)
}

// ends returns whether the marker ends a transaction of that producer epoch. Under version 2 the next transaction has the marker's epoch,
// and its first batch may have arrived already.
func (m *Marker) ends(epoch kafkaproto.ProducerEpoch) bool {
	return epoch < m.ProducerEpoch || epoch == m.ProducerEpoch && m.Version < 2
}

// MarkerRequest asks for a marker to be appended.
type MarkerRequest struct {
	Marker
	Timeout time.Duration
	Inline  bool               // the caller's goroutine may write the marker to the log
	Done    func(AppendResult) // as for Append, when the high watermark has passed the marker
}

// AppendMarker appends a commit or abort marker. Batches of that producer that wait for their verification are refused:
// their transaction has ended.
func (p *Partition) AppendMarker(r MarkerRequest) {
	pd := newPending(p, &AppendRequest{Acks: replication.AcksAll, Timeout: r.Timeout, Done: r.Done})
	if err := p.admit(replication.AcksAll, kafkaproto.NoLeaderEpoch); err != nil {
		pd.refuse(err)
		return
	}
	now := kafkaproto.Timestamp(p.manager.now().UnixMilli())
	a := log.Append{Data: r.Batch(now), Now: now, Origin: log.OriginCoordinator, TransactionVersion: r.Version, Inline: r.Inline, Done: pd.logDone}
	p.verifications.mu.Lock()
	ended := p.verifications.takeEnded(&r.Marker)
	err := p.appendToLog(pd, a)
	p.verifications.mu.Unlock()
	ended.refuse(r.refusal(ended.epoch))
	p.finishAppend(pd, err)
}

// refusal is the error for what waits for a transaction that the marker ends. Where the coordinator has raised the epoch, it is the one that the log
// gives to whoever comes after the marker: Java's producer goes on after that one, and gives up after INVALID_TXN_STATE.
func (m *Marker) refusal(epoch kafkaproto.ProducerEpoch) error {
	if epoch < m.ProducerEpoch {
		return kafkaproto.ErrProducerFenced
	}
	return kafkaproto.ErrInvalidTxnState.With("the transaction has ended")
}

// takeEnded removes the transaction that a marker ends, if it is being verified here or is waiting for a coordinator's records. p.verifications.mu is
// held. The caller must call refuse on the result.
func (v *verifications) takeEnded(m *Marker) *unverified {
	u := v.byProducer[m.ProducerID]
	if u == nil || !m.ends(u.epoch) || planted.Is(planted.QuestionOutlivesMarker) {
		return &unverified{}
	}
	v.forget(m.ProducerID)
	return u
}

// EndTransaction is for a coordinator that has appended a marker to this partition by itself.
func (p *Partition) EndTransaction(m *Marker) {
	p.verifications.mu.Lock()
	ended := p.verifications.takeEnded(m)
	p.verifications.mu.Unlock()
	ended.refuse(m.refusal(ended.epoch))
}
