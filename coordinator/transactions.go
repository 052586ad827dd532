package coordinator

import (
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// This file handles transactional writes to a coordinator's log, which transactional offset commits use.

// submitVerified queues an input once the partition has verified that its transaction is open. The transaction may end
// while the input is queued, so handle checks again. Otherwise the records could follow the marker and leave a hanging
// transaction. If submitVerified returns an error, done is not called.
func (s *shard) submitVerified(txn partition.VerifyRequest, input any, done func(any, error)) error {
	s.mu.Lock()
	err, part := s.unavailableError(), s.part
	s.mu.Unlock()
	if err != nil {
		return err
	}
	part.Enter(txn, func(err error) {
		if err != nil {
			if code := coordinatorCode(err); code != kafkaproto.ErrUnknownServerError {
				err = code.With("%w", withoutCode{err}) // the partition's own error, such as lost leadership
			}
			done(nil, err)
			return
		}
		s.submit(queued{input: input, txn: &txn, done: done})
	})
	return nil
}

// appendMarker appends a transaction marker in a batch of its own, after the records of all earlier steps. Unlike those
// records, the marker is replayed only after the log has accepted it, so a fenced marker does not force a reload.
func (s *shard) appendMarker(now time.Time, t machine.Ticket, m *partition.Marker) error {
	if err := s.flush(); err != nil {
		return err
	}
	if err := s.part.CheckMarker(m); err != nil {
		s.addReply(t, nil, err)
		return nil
	}
	at := s.logEnd
	s.logEnd++
	batch := m.Batch(kafkaproto.Timestamp(now.UnixMilli()))
	if err := s.append(at, partition.CoordinatorAppend{Records: batch, TransactionVersion: m.Version}); err != nil {
		if code := kafkaproto.Code(err); code == kafkaproto.ErrTransactionCoordinatorFenced.Num || code == kafkaproto.ErrInvalidProducerEpoch.Num {
			s.logEnd = at // the log rejected only this marker, and no state has changed
			s.addReply(t, nil, err)
			return nil
		}
		return err
	}
	s.part.EndTransaction(m)
	s.machine.ReplayMarker(int64(at), machine.Producer{ID: int64(m.ProducerID), Epoch: int16(m.ProducerEpoch)}, m.Commit)
	s.addReply(t, nil, nil)
	return nil
}
