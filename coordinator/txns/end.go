package txns

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// checkProducer returns an error unless p is the current producer ID and epoch of the transactional ID.
func (t *transaction) checkProducer(p machine.Producer) error {
	switch {
	case p.ID != t.producer.ID:
		return kafkaproto.ErrInvalidProducerIDMapping
	case p.Epoch != t.producer.Epoch:
		return kafkaproto.ErrProducerFenced
	}
	return nil
}

func (m *Machine) endTxn(req request, in *EndTxn) {
	t := m.transactions[in.TransactionalID]
	switch {
	case in.TransactionalID == "":
		m.reply(req.id, nil, kafkaproto.ErrInvalidRequest)
	case t == nil:
		m.reply(req.id, nil, kafkaproto.ErrInvalidProducerIDMapping)
	case in.Version >= 2:
		m.endTxnV2(t, req, in)
	default:
		m.endTxnV1(t, req, in)
	}
}

// endTxnV1 ends a transaction under version 1, which keeps the epoch. Only the state shows whether the request is a
// retry:
//
//   - Ongoing: the request decides the transaction. It could also be a delayed duplicate from the previous transaction,
//     which version 1 cannot detect.
//   - Prepare: the request waits for the markers, and is then handled again.
//   - Complete with the requested outcome: the request is a retry, and succeeds.
//   - Complete with the other outcome, or Empty: the request is invalid.
func (m *Machine) endTxnV1(t *transaction, req request, in *EndTxn) {
	err := t.checkProducer(in.Producer)
	switch {
	case err != nil:
	case t.state == kmsg.TransactionStateOngoing:
		m.prepare(t, in.Commit, in.Version, NoProducerID)
	case t.preparing(): // a request for the other outcome also waits, and fails once the markers are written
		m.delay(t, req)
		return
	case t.state == kmsg.TransactionStateEmpty || t.isCommit() != in.Commit:
		err = kafkaproto.ErrInvalidTxnState
	}
	m.reply(req.id, machine.NoProducer, err)
}

// isCommit reports whether the transaction is in PrepareCommit or CompleteCommit.
func (s *status) isCommit() bool {
	return s.state == kmsg.TransactionStatePrepareCommit || s.state == kmsg.TransactionStateCompleteCommit
}

// endTxnV2 ends a transaction under version 2, where every commit or abort bumps the epoch. The request's epoch
// therefore distinguishes a retry (the epoch before the current one) from a request for the next transaction (the
// current epoch). With the current epoch, an Ongoing transaction is decided as requested. In the idle states, the
// result is:
//
//	                abort, retry  abort, current  commit, retry  commit, current
//	Empty           fenced        bump epoch      fenced         invalid
//	CompleteAbort   success       bump epoch      fenced         invalid
//	CompleteCommit  invalid       bump epoch      success        invalid
//
// For example, producer 1000/4 commits and the response is lost. Once the state is CompleteCommit with 1000/5, the
// retry with epoch 4 gets 1000/5 again and writes nothing. If the next transaction is already Ongoing, a delayed
// request with epoch 4 is fenced and cannot end it.
//
// An abort is accepted without an open transaction, because a client whose produce request failed cannot know whether
// the partition was added. The bump fences that produce request if it is still in flight.
//
// A commit with the previous epoch after an abort is not a retry: the coordinator has aborted the transaction after its
// timeout. Kafka 4.4 returns INVALID_TXN_STATE in that case, which is fatal for Kafka Streams. Later releases return
// PRODUCER_FENCED, from which it recovers (KAFKA-20785), and so does this function.
//
// In a Prepare state, the request waits before its producer is checked, because the client may already be using the
// next producer ID.
func (m *Machine) endTxnV2(t *transaction, req request, in *EndTxn) {
	if t.preparing() {
		m.delay(t, req)
		return
	}
	isRetry := t.endedBy(in.Producer)
	err := t.checkProducer(in.Producer)
	switch {
	case isRetry && t.isCommit() == in.Commit:
		m.reply(req.id, t.producer, nil)
		return
	case isRetry && in.Commit:
		err = kafkaproto.ErrProducerFenced
	case isRetry:
		err = kafkaproto.ErrInvalidTxnState
	case err == nil && t.idle() && in.Commit:
		err = kafkaproto.ErrInvalidTxnState
	}
	if err != nil {
		m.reply(req.id, nil, err)
		return
	}
	nextID := int64(NoProducerID)
	if t.epochExhausted() {
		if nextID = m.takeProducerID(&in.NewID); nextID == NoProducerID {
			m.reply(req.id, nil, ErrNeedsID)
			return
		}
	}
	m.prepare(t, in.Commit, in.Version, nextID)
	m.reply(req.id, t.producerAfterEnd(), nil)
}

// endedBy reports whether p is the producer that the last, completed transaction ran under, given that ending it bumped
// the epoch. Either p has the current ID and the previous epoch, or its epochs were exhausted and the ID has been
// replaced.
func (t *transaction) endedBy(p machine.Producer) bool {
	if t.state != kmsg.TransactionStateCompleteCommit && t.state != kmsg.TransactionStateCompleteAbort {
		return false
	}
	return p.ID == t.producer.ID && p.Epoch+1 == t.producer.Epoch || t.rotatedFrom(p)
}

// rotatedFrom reports whether the current producer ID replaced p when p's last transaction ended. All three must hold:
// p has the previous ID, p has the last epoch that a client can have, and the new ID is still at its first epoch.
func (t *transaction) rotatedFrom(p machine.Producer) bool {
	return p.ID == t.previousID && p.Epoch == maxClientEpoch && t.producer.Epoch == 0
}

// prepare writes the Prepare record and sends the markers, which shard holds back until the record is committed. nextID
// is the producer ID to continue with if the epochs are exhausted, or NoProducerID.
//
// Under version 2 this bumps the epoch. The client may never learn the new epoch, because the response was lost or the
// transaction timed out, so the old one stays valid for InitProducerID (previousEpoch).
func (m *Machine) prepare(t *transaction, commit bool, version int16, nextID int64) {
	if version >= 2 {
		t.previousEpoch = t.producer.Epoch
	}
	m.write(t, t.prepared(commit, version, nextID, m.timestamp()))
	m.sendMarkers(t)
}

// fenceAndAbort aborts an Ongoing transaction on the coordinator's initiative: after a timeout, or because the ID is
// being initialized again. The producer may still be writing, so the epoch is bumped under either version, and the
// markers carry the new epoch to the partitions.
//
// Under version 2, prepare bumps the epoch. If the epochs are exhausted and no new ID is available, the ID stays at the
// reserved epoch above maxClientEpoch until the next InitProducerID replaces it. Under version 1 the epoch is bumped
// here, without overflowing, and the old epoch is not accepted again.
func (m *Machine) fenceAndAbort(t *transaction, newID *int64) {
	nextID := int64(NoProducerID)
	switch {
	case m.o.Version >= 2 && t.epochExhausted():
		nextID = m.takeProducerID(newID)
	case m.o.Version < 2:
		t.producer.Epoch, t.previousEpoch = min(t.producer.Epoch, maxClientEpoch)+1, machine.NoProducer.Epoch
	}
	m.prepare(t, false, m.o.Version, nextID)
}
