package partition

import (
	"encoding/binary"
	"hash/fnv"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// Late markers under transaction version 1
//
// Consecutive transactions of a producer share its ID and epoch, so nothing in a marker says which of them it ends. If the
// request with T1's commit marker is delayed, its retry completes T1, and the producer begins T2, then the original would
// commit T2 in this partition alone.
//
// The leader therefore gives each transaction a token, and a marker ends the transaction only if it carries that token:
//
//  1. The leader sends the token with the verification of the transaction's first batch. The coordinator keeps it in memory
//     if the transaction is Ongoing, and puts it into the marker. So a normal commit needs no further round trip.
//  2. The leader rejects a marker with any other token, and responds with the right one (MarkerRejectedError).
//  3. A coordinator that still waits for this marker resends it with that token. The response to a late marker has no reader.
//
// Step 3 is safe because the producer cannot begin T2 until the coordinator has completed T1. While the coordinator waits for T1's
// marker, an open transaction can only be T1. A former coordinator may still wait, but its successor's marker has fenced it here.
//
// Tokens are not stored. After a restart or a change of leader or coordinator, and if verification is disabled, each marker
// takes steps 2 and 3 once. So a lost token costs a round trip, and never leaves a transaction hanging.
//
// A marker needs no token if the producer has no transaction with its epoch, open or being verified: it then ends an older one,
// or nothing.

// MarkerRejectedError is the error for a conditional marker that may be meant for an earlier transaction. Nothing was appended.
type MarkerRejectedError struct {
	Token uint64 // of the producer's current transaction
}

func (e *MarkerRejectedError) Error() string { return e.Unwrap().Error() }

// Unwrap returns CONCURRENT_TRANSACTIONS.
func (e *MarkerRejectedError) Unwrap() error { return errMarkerRejected }

var errMarkerRejected = kafkaproto.ErrConcurrentTransactions.With("the marker may belong to an earlier transaction of the producer")

// needsToken reports whether the marker must have the token of a transaction with that producer epoch in order to end it.
func (m *Marker) needsToken(epoch kafkaproto.ProducerEpoch) bool {
	return m.Conditional && m.Version < 2 && epoch == m.ProducerEpoch && !planted.Is(planted.LateMarkerAccepted)
}

// CheckMarker returns a *MarkerRejectedError if the marker lacks the token of the transaction that it would end. It is for a
// coordinator that appends markers to this partition itself.
func (p *Partition) CheckMarker(m *Marker) error {
	p.verifications.mu.Lock()
	defer p.verifications.mu.Unlock()
	return p.verifications.checkToken(m)
}

// checkToken is CheckMarker with v.mu held.
func (v *verifications) checkToken(m *Marker) error {
	if !m.needsToken(m.ProducerEpoch) {
		return nil
	}
	state, known := v.p.log().Producer(m.ProducerID)
	if known && state.Epoch <= m.ProducerEpoch && state.CoordinatorEpoch > m.CoordinatorEpoch {
		return kafkaproto.ErrTransactionCoordinatorFenced // as the log would say; a former coordinator must not learn a token
	}
	var token uint64
	switch u := v.byProducer[m.ProducerID]; {
	case u != nil && u.epoch == m.ProducerEpoch:
		token = u.token
	case !known || state.Epoch != m.ProducerEpoch || state.TxnStart < 0:
		return nil
	default:
		if token = v.tokens[m.ProducerID]; token == 0 {
			var err error
			if token, err = v.newToken(); err != nil {
				return err
			}
			v.keepToken(m.ProducerID, token)
		}
	}
	if m.Token != token {
		return &MarkerRejectedError{Token: token}
	}
	return nil
}

// newToken returns a token that is not 0. It is a hash of the log's position, which differs between any two transactions of a
// producer, because a marker lies between them. The topic ID tells a topic from an earlier one with the same name.
//
// It fails unless this replica leads, so that no token outlives rejectAll. v.mu is held.
func (v *verifications) newToken() (uint64, error) {
	epoch, err := v.p.Epoch()
	if err != nil {
		return 0, err
	}
	var position [16 + 4 + 8]byte
	copy(position[:], v.p.id.Topic[:])
	binary.BigEndian.PutUint32(position[16:], uint32(epoch))
	binary.BigEndian.PutUint64(position[20:], uint64(v.p.log().Ends().Next))
	hash := fnv.New64a()
	hash.Write(position[:])
	return max(hash.Sum64(), 1), nil
}

// keepToken stores the token of a transaction that is open in the log. v.mu is held.
func (v *verifications) keepToken(id kafkaproto.ProducerID, token uint64) {
	if v.tokens == nil {
		v.tokens = make(map[kafkaproto.ProducerID]uint64)
	}
	v.tokens[id] = token
}

// forgetToken removes a producer's token. v.mu is held.
func (v *verifications) forgetToken(id kafkaproto.ProducerID) {
	if delete(v.tokens, id); len(v.tokens) == 0 {
		v.tokens = nil
	}
}
