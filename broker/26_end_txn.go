package broker

// EndTxn (key 26): commits or aborts a transaction (KIP-98)
//
// Versions: 0-5. From 5 on each request bumps the producer epoch, and the response has the next id and epoch (KIP-890).
//
// Behaviour:
//   - The response is sent when the decision is durable. Markers are written asynchronously.
//   - A repeated request gets the same response, if it wants the same outcome.
//   - Before version 2 a fenced producer gets INVALID_PRODUCER_EPOCH.

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/txns"
)

// raisesEpoch is the first version in which each end of a transaction raises the epoch.
const raisesEpoch = 5

func handleEndTxn(s *Server, r *request) {
	req := r.req.(*kmsg.EndTxnRequest)
	if err := r.authorize(writeTransactionalID, req.TransactionalID); err != nil {
		replyEndTxn(r, machine.NoProducer, err)
		return
	}
	in := txns.EndTxn{
		TransactionalID: req.TransactionalID, Producer: machine.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}, Commit: req.Commit,
		Version: 1, NewID: txns.NoProducerID,
	}
	if req.Version >= raisesEpoch {
		in.Version = 2
	}
	s.endTransaction(r, in)
}

func (s *Server) endTransaction(r *request, in txns.EndTxn) {
	s.askTransaction(in.TransactionalID, in, func(value any, err error) {
		if errors.Is(err, txns.ErrNeedsID) && in.NewID == txns.NoProducerID {
			go s.endWithNewID(r, in) // an id may have to be asked for, and this goroutine must not wait
			return
		}
		next, err := answerOf[machine.Producer](value, err)
		if err == nil && s.events.TransactionEnded != nil {
			s.events.TransactionEnded(in.Version, in.Commit)
		}
		replyEndTxn(r, next, err)
	})
}

// endWithNewID repeats a request that has used up the epochs of its producer id.
func (s *Server) endWithNewID(r *request, in txns.EndTxn) {
	id, err := s.producerIDs.next(s.ctx, s)
	if err != nil {
		replyEndTxn(r, machine.NoProducer, err)
		return
	}
	in.NewID = int64(id)
	s.endTransaction(r, in)
}

func replyEndTxn(r *request, next machine.Producer, err error) {
	resp := kmsg.NewPtrEndTxnResponse()
	resp.ErrorCode = fencedCode(err, r.header.Version, 2)
	resp.ProducerID, resp.ProducerEpoch = next.ID, next.Epoch
	if err != nil {
		resp.ProducerID, resp.ProducerEpoch = machine.NoProducer.ID, machine.NoProducer.Epoch
	}
	r.reply(resp)
}
