package broker

// InitProducerId (key 22): returns the producer id and epoch for an idempotent or transactional producer (KIP-98)
//
// Versions: 0-5.
//
// Behaviour:
//   - A transactional id has one producer at a time. The coordinator completes the previous producer's open
//     transaction, and bumps the epoch to fence it. From version 3 on, a producer may send its current id and epoch to
//     recover from an error (KIP-360).
//   - Before version 4, a fenced producer gets INVALID_PRODUCER_EPOCH.
//   - Without a transactional id, every request gets a new id with epoch 0, even if it includes the current id and
//     epoch, as in Kafka. An idempotent producer bumps its epoch by itself.
//   - The controller allocates ids in blocks (KIP-730), and they are never reused. A restart discards the remainder of
//     a block.
//   - An empty transactional id gets INVALID_REQUEST.

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/coordinator/txns"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

func handleInitProducerID(s *Server, r *request) {
	req := r.req.(*kmsg.InitProducerIDRequest)
	if err := checkInitProducerID(r, req); err != nil {
		replyInitProducerID(r, machine.NoProducer, err)
		return
	}
	id, err := s.producerIDs.next(r.ctx, s)
	if err != nil || req.TransactionalID == nil {
		replyInitProducerID(r, machine.Producer{ID: int64(id), Epoch: 0}, err)
		return
	}
	in := txns.InitProducerID{
		TransactionalID: *req.TransactionalID, Timeout: time.Duration(req.TransactionTimeoutMillis) * time.Millisecond,
		Producer: machine.NoProducer, NewID: int64(id),
	}
	if req.Version >= 3 {
		in.Producer = machine.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}
	}
	s.submitToTransaction(in.TransactionalID, in, func(value any, err error) {
		p, err := typedReply[machine.Producer](value, err)
		replyInitProducerID(r, p, err)
	})
}

func checkInitProducerID(r *request, req *kmsg.InitProducerIDRequest) error {
	if req.TransactionalID != nil {
		if err := r.conn.s.memory.transactions.admit(r, *req.TransactionalID, false); err != nil {
			return err
		}
	} else if !r.mayOnAny(writeTopic) {
		if err := r.authorize(idempotentWrite, clusterResource); err != nil {
			return err
		}
	}
	if req.Version >= 3 && (req.ProducerID == machine.NoProducer.ID) != (req.ProducerEpoch == machine.NoProducer.Epoch) || req.TransactionalID != nil && *req.TransactionalID == "" {
		return kafkaproto.ErrInvalidRequest
	}
	return nil
}

func replyInitProducerID(r *request, p machine.Producer, err error) {
	resp := kmsg.NewPtrInitProducerIDResponse()
	if resp.ErrorCode = fencedCode(err, r.header.Version, 4); err != nil {
		p = machine.NoProducer
	}
	resp.ProducerID, resp.ProducerEpoch = p.ID, p.Epoch
	r.reply(resp)
}
