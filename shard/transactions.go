package shard

import (
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// Transactional writes to a coordinator's log, used for transactional offset commits.

// enter queues an input when the partition knows that its transaction is open. The transaction may end while the input is in the queue, so
// the loop looks again. After an error done is not called.
func (s *shard) enter(txn partition.VerifyRequest, input any, done func(any, error)) error {
	s.mu.Lock()
	err, part := s.whyUnavailable(), s.part
	s.mu.Unlock()
	if err != nil {
		return err
	}
	part.Enter(txn, func(err error) {
		if err != nil {
			if code := coordinatorCode(err); code != kafkaproto.ErrUnknownServerError {
				err = code.With("%w", plain{err}) // the partition's own: its leadership has gone
			}
			done(nil, err)
			return
		}
		s.submit(queued{input: input, in: &txn, done: done})
	})
	return nil
}

// appendMarker appends a transaction's marker by itself, behind all that was decided before.
func (s *shard) appendMarker(now time.Time, t machine.Ticket, m *partition.Marker) error {
	if err := s.flush(); err != nil {
		return err
	}
	at := s.logEnd
	s.logEnd++
	batch := m.Batch(kafkaproto.Timestamp(now.UnixMilli()))
	if err := s.append(at, partition.CoordinatorAppend{Records: batch, TransactionVersion: m.Version}); err != nil {
		if code := kafkaproto.Code(err); code == kafkaproto.ErrTransactionCoordinatorFenced.Num || code == kafkaproto.ErrInvalidProducerEpoch.Num {
			s.logEnd = at // the log has refused the marker itself: nothing has changed
			s.noteAnswer(t, nil, err)
			return nil
		}
		return err
	}
	s.part.EndTransaction(m)
	s.machine.ReplayMarker(int64(at), machine.Producer{ID: int64(m.ProducerID), Epoch: int16(m.ProducerEpoch)}, m.Commit)
	s.noteAnswer(t, nil, nil)
	return nil
}
