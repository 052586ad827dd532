package broker

// EndTxn (key 26): commits or aborts a transaction (KIP-98)
//
// Versions: 0-5. From 5 on, each request bumps the producer epoch, and the response has the next producer id and epoch
// (KIP-890).
//
// Behaviour:
//   - The response is sent when the decision is durable. Markers are written asynchronously.
//   - A retry with the same outcome (commit or abort) gets the same response.
//   - Before version 2, a fenced producer gets INVALID_PRODUCER_EPOCH.

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/coordinator/txns"
	"github.com/streambus/streambus/internal/machine"
)

// firstEndTxnWithEpochBump is the first version in which ending a transaction bumps the producer epoch.
const firstEndTxnWithEpochBump = 5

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
	if req.Version >= firstEndTxnWithEpochBump {
		in.Version = 2
	}
	s.endTransaction(r, in)
}

func (s *Server) endTransaction(r *request, in txns.EndTxn) {
	s.submitToTransaction(in.TransactionalID, in, func(value any, err error) {
		if errors.Is(err, txns.ErrNeedsID) && in.NewID == txns.NoProducerID {
			go s.endWithNewID(r, in) // allocating an id may block, and this callback must not
			return
		}
		next, err := typedReply[machine.Producer](value, err)
		if err == nil && s.events.TransactionEnded != nil {
			s.events.TransactionEnded(in.Version, in.Commit)
		}
		replyEndTxn(r, next, err)
	})
}

// endWithNewID retries the request with a new producer id, after the current id has exhausted its epochs.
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
