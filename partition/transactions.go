package partition

import (
	"sync"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// Verifier checks with a transaction coordinator whether a partition belongs to a transaction (KIP-890). The partition
// calls it for the first batch of each transaction, and parks that batch and the producer's later ones until the result
// arrives.
type Verifier interface {
	// Verify calls done once, from any goroutine and possibly before it returns. The argument is nil if the transaction
	// is open and includes the partition, and otherwise the error for the producer. Verify must call done even if the
	// coordinator does not respond.
	Verify(r VerifyRequest, done func(error))
}

// VerifyRequest is a verification request to a transaction coordinator.
type VerifyRequest struct {
	Partition       kafkaproto.TopicPartition
	TransactionalID string
	ProducerID      kafkaproto.ProducerID
	ProducerEpoch   kafkaproto.ProducerEpoch
	// Add requests that the partition be added to the transaction, instead of only verifying that it is included
	// (transactions v2).
	Add bool
	// Gather allows the Verifier to batch this request with later ones for the same transaction, until its caller
	// signals that no more follow.
	Gather bool
	// Token identifies the transaction in this partition, and returns in its marker (marker_tokens.go). The partition sets it.
	Token uint64
}

// produceAddsPartitions is the first version of Produce with which the broker, instead of the client, adds the
// partition to the transaction (KIP-890).
const produceAddsPartitions = 12

// maxParked limits the batches of one producer that wait for one verification. Kafka's own producers have at most five
// requests in flight.
const maxParked = 64

// verifications holds the transactions of a partition that are being verified.
type verifications struct {
	p          *Partition
	mu         sync.Mutex
	byProducer map[kafkaproto.ProducerID]*verification // nil until a transaction needs verification
	tokens     map[kafkaproto.ProducerID]uint64        // of the transactions that are open in the log and not in byProducer
}

// verification is a transaction that is being verified, with the requests that wait for the result. verifications.mu
// guards it.
//
// Its batches are appended only if it is still in verifications.byProducer when the result arrives. A marker removes it
// from there, so no batch of a transaction is appended after its marker, where it would open a transaction that never
// ends.
//
// A coordinator (Enter) appends its records itself, at a later time. In that case the entry stays in byProducer, marked
// as verified, until the marker arrives.
type verification struct {
	epoch     kafkaproto.ProducerEpoch
	token     uint64
	parked    []parked
	callbacks []func(error) // the callbacks of Enter
	verified  bool          // the coordinator has confirmed that the transaction includes the partition
}

type parked struct {
	pd *pendingAppend
	a  log.Append
}

// TxnState is the state of a producer's transaction on this replica.
type TxnState int

// The values of TxnState. A batch of an unknown transaction starts the verification and waits. A batch of a transaction
// that is being verified waits. A batch of an open transaction is appended.
const (
	TxnUnknown TxnState = iota
	TxnVerifying
	TxnOpen
)

// TxnState returns the state of a producer's transaction on this replica.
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

// appendVerified appends a transactional batch if its transaction is open in this partition. Otherwise it parks the
// batch until the transaction is verified.
func (v *verifications) appendVerified(pd *pendingAppend, a log.Append, r *AppendRequest) {
	batch := kafkaproto.Batch(a.Data)
	id, epoch := batch.ProducerID(), batch.ProducerEpoch()
	v.mu.Lock()
	switch v.txnState(id, epoch) {
	case TxnOpen:
		err := v.p.appendToLog(pd, a)
		v.mu.Unlock()
		v.p.finishAppend(pd, err)
	case TxnVerifying:
		u := v.byProducer[id]
		a.Inline = false // the parked batches are appended together, so the log's writer writes them
		full := len(u.parked) >= maxParked
		if !full {
			u.parked = append(u.parked, parked{pd, a})
		}
		v.mu.Unlock()
		if full {
			pd.reject(kafkaproto.ErrNotEnoughReplicas.With("%d batches are already waiting for the transaction coordinator", maxParked))
		}
	default:
		v.park(pd, a, r, id, epoch)
	}
}

// park holds the first batch of a transaction and starts its verification. It releases v.mu.
func (v *verifications) park(pd *pendingAppend, a log.Append, r *AppendRequest, id kafkaproto.ProducerID, epoch kafkaproto.ProducerEpoch) {
	a.Inline = false
	err := v.verify(&verification{epoch: epoch, parked: []parked{{pd, a}}}, VerifyRequest{
		TransactionalID: r.TransactionalID, ProducerID: id, ProducerEpoch: epoch, Add: r.Version >= produceAddsPartitions, Gather: r.GatherQuestions,
	})
	if err != nil {
		pd.reject(err)
	}
}

// verify starts the verification of a transaction that this replica does not know. It releases v.mu. If it returns an
// error, no request was sent.
func (v *verifications) verify(u *verification, r VerifyRequest) error {
	verifier := v.p.manager.verifier
	old := v.byProducer[r.ProducerID]
	last, known := v.p.log().Producer(r.ProducerID)
	switch {
	case verifier == nil:
		v.mu.Unlock()
		return kafkaproto.ErrInvalidTxnState.With("the partition is not in an open transaction of producer %d", r.ProducerID)
	case old != nil && old.epoch > u.epoch, known && last.Epoch > u.epoch:
		v.mu.Unlock()
		return kafkaproto.ErrProducerFenced // the coordinator would return this too, but may have expired the producer ID
	}
	var err error
	if u.token, err = v.newToken(); err != nil {
		v.mu.Unlock()
		return err
	}
	if v.byProducer == nil {
		v.byProducer = make(map[kafkaproto.ProducerID]*verification)
	}
	v.byProducer[r.ProducerID] = u
	v.mu.Unlock()
	if old != nil {
		old.reject(kafkaproto.ErrProducerFenced)
	}
	r.Partition = v.p.id
	r.Token = u.token
	var result InlineResult
	verifier.Verify(r, func(err error) {
		if !result.Set(err) {
			v.finishVerification(r.ProducerID, u, err, handedOver)
		}
	})
	if ok, err := result.Get(); ok {
		v.finishVerification(r.ProducerID, u, err, inline)
	}
	return nil
}

// Enter verifies a transaction for a coordinator whose records in this partition will be part of it. done is called
// once, with nil if the transaction is open and includes the partition, and otherwise with the error. It may be called
// before Enter returns, or later from any goroutine. The transaction may end before the coordinator appends, so the
// coordinator must check TxnState immediately before it does.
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
		if len(u.callbacks) < maxParked {
			u.callbacks = append(u.callbacks, done)
			p.verifications.mu.Unlock()
			return
		}
		p.verifications.mu.Unlock()
		err = kafkaproto.ErrNotEnoughReplicas.With("%d requests are already waiting for the transaction coordinator", maxParked)
	default:
		err = p.verifications.verify(&verification{epoch: r.ProducerEpoch, callbacks: []func(error){done}}, r)
	}
	if err != nil {
		done(err)
	}
}

// These specify where finishVerification runs: on the goroutine of the first batch, which may write it to the log
// inline, or on another one.
const (
	inline     = true
	handedOver = false
)

// finishVerification appends the parked batches in order, or rejects them if err is set. Batches that arrive meanwhile
// wait for v.mu, so they cannot overtake the parked ones.
func (v *verifications) finishVerification(id kafkaproto.ProducerID, u *verification, err error, inline bool) {
	v.mu.Lock()
	if v.byProducer[id] != u {
		v.mu.Unlock() // the goroutine that removed u has rejected its requests
		return
	}
	waiting, callbacks := u.parked, u.callbacks
	if err == nil && len(callbacks) > 0 {
		u.verified, u.parked, u.callbacks = true, nil, nil
	} else {
		v.forget(id)
	}
	if inline && len(waiting) == 1 {
		waiting[0].a.Inline = waiting[0].pd.publisher != nil
	}
	errs := make([]error, len(waiting))
	for i, b := range waiting {
		if errs[i] = err; err == nil {
			errs[i] = v.p.appendToLog(b.pd, b.a)
		}
		if errs[i] != nil {
			b.pd.recordRejection(errs[i])
		}
	}
	// Under version 2, the markers need no token.
	if len(waiting) > 0 && waiting[0].a.TransactionVersion < 2 && err == nil && v.p.log().TransactionOpen(id, u.epoch) {
		v.keepToken(id, u.token)
	}
	v.mu.Unlock()
	for i, b := range waiting {
		v.p.finishAppend(b.pd, errs[i])
	}
	for _, done := range callbacks {
		done(err)
	}
}

func (v *verifications) forget(id kafkaproto.ProducerID) {
	if delete(v.byProducer, id); len(v.byProducer) == 0 {
		v.byProducer = nil
	}
}

// reject fails all waiting requests with an error. u must already be removed from verifications.byProducer.
func (u *verification) reject(err error) {
	for _, b := range u.parked {
		b.pd.reject(err)
	}
	for _, done := range u.callbacks {
		done(err)
	}
}

// rejectAll rejects all requests that wait for a verification in the partition, and forgets all tokens. It is called when
// the replica stops leading.
func (v *verifications) rejectAll(reason error) {
	v.mu.Lock()
	all := v.byProducer
	v.byProducer = nil
	v.tokens = nil
	v.mu.Unlock()
	for _, u := range all {
		u.reject(reason)
	}
}
