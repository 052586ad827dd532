package partition

import (
	"time"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition/internal/cleanup"
	"github.com/streambus/streambus/partition/replication"
)

// Marker ends a producer's transaction in a partition.
type Marker struct {
	ProducerID       kafkaproto.ProducerID
	ProducerEpoch    kafkaproto.ProducerEpoch
	Commit           bool
	CoordinatorEpoch int32
	// Version is the transaction protocol version. From version 2, ProducerEpoch is the epoch of the next transaction,
	// not of the one that ends.
	Version int16
	// Conditional is set if the marker may end only the transaction with that Token (marker_tokens.go). It is not set by an
	// operator who aborts a hanging transaction.
	Conditional bool
	Token       uint64 // 0 if the coordinator has none
	// DecidedAt is when the coordinator decided the transaction, or 0. Under version 1, a restore from a backup matches markers with
	// decisions by their times, so a leader whose clock is a little behind must not date the marker earlier.
	DecidedAt kafkaproto.Timestamp
}

// Batch encodes the marker.
func (m *Marker) Batch(now kafkaproto.Timestamp) kafkaproto.Batch {
	if m.DecidedAt > now && m.DecidedAt-now <= kafkaproto.Timestamp(cleanup.MaxClockSkew.Milliseconds()) {
		now = m.DecidedAt
	}
	kind := kafkaproto.ControlAbort
	if m.Commit {
		kind = kafkaproto.ControlCommit
	}
	return kafkaproto.ControlBatch(kind, m.ProducerID, m.ProducerEpoch, m.CoordinatorEpoch, now)
}

// ends reports whether the marker ends a transaction with that producer epoch. In version 2, the next transaction has
// the marker's epoch, and its first batch may already have arrived.
func (m *Marker) ends(epoch kafkaproto.ProducerEpoch) bool {
	return epoch < m.ProducerEpoch || (epoch == m.ProducerEpoch && m.Version < 2)
}

// MarkerRequest is a request to append a transaction marker.
type MarkerRequest struct {
	Marker
	Timeout time.Duration
	Inline  bool               // the caller's goroutine may write the marker to the log
	Done    func(AppendResult) // as in AppendRequest; called when the marker is committed or has failed
}

// AppendMarker appends a commit or abort marker. It rejects the batches of that transaction that are waiting for
// verification, because the transaction has ended. A conditional marker may fail with a *MarkerRejectedError.
func (p *Partition) AppendMarker(r MarkerRequest) {
	pd := newPendingAppend(p, &AppendRequest{Acks: replication.AcksAll, Timeout: r.Timeout, Done: r.Done})
	pd.write = write{fromMarker, replication.AcksAll, kafkaproto.NoLeaderEpoch}
	if err := p.admit(pd.write); err != nil {
		pd.reject(err)
		return
	}
	now := kafkaproto.Timestamp(p.manager.now().UnixMilli())
	a := log.Append{Data: r.Batch(now), Now: now, Origin: log.OriginCoordinator, TransactionVersion: r.Version, Inline: r.Inline, Done: pd.logDone}
	p.verifications.mu.Lock()
	if err := p.verifications.checkToken(&r.Marker); err != nil {
		p.verifications.mu.Unlock()
		pd.reject(err)
		return
	}
	ended := p.verifications.takeEnded(&r.Marker)
	err := p.appendToLog(pd, a)
	p.verifications.mu.Unlock()
	ended.reject(r.rejection(ended.epoch))
	p.finishAppend(pd, err)
}

// rejection returns the error for the waiting requests of a transaction that the marker ends. If the coordinator has
// bumped the producer epoch, it is the error that the log returns to batches that arrive after the marker. The Java
// producer recovers from that error, but treats INVALID_TXN_STATE as fatal.
func (m *Marker) rejection(epoch kafkaproto.ProducerEpoch) error {
	if epoch < m.ProducerEpoch {
		return kafkaproto.ErrProducerFenced
	}
	return kafkaproto.ErrInvalidTxnState.With("the transaction has ended")
}

// takeEnded removes and returns the verification of the transaction that a marker ends, or returns an empty one. The
// caller must call reject on the result. v.mu is held.
//
// The token can differ only if the verification has begun since CheckMarker, and so may be the next transaction's.
func (v *verifications) takeEnded(m *Marker) *verification {
	v.forgetToken(m.ProducerID)
	u := v.byProducer[m.ProducerID]
	if u == nil || !m.ends(u.epoch) || (m.needsToken(u.epoch) && m.Token != u.token) || planted.Is(planted.QuestionOutlivesMarker) {
		return &verification{}
	}
	v.forget(m.ProducerID)
	return u
}

// EndTransaction ends the verification of a transaction whose marker a coordinator has appended to this partition
// itself.
func (p *Partition) EndTransaction(m *Marker) {
	p.verifications.mu.Lock()
	ended := p.verifications.takeEnded(m)
	p.verifications.mu.Unlock()
	ended.reject(m.rejection(ended.epoch))
}
