package broker

// DescribeTransactions (key 65): returns the state of transactional ids from their coordinator (KIP-664)
//
// Versions: 0.
//
// Behaviour:
//   - Each id has its own error. An unknown id gets TRANSACTIONAL_ID_NOT_FOUND.
//   - Topics that the client may not describe are omitted.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/coordinator/txns"
	"github.com/streambus/streambus/kafkaproto"
)

func handleDescribeTransactions(s *Server, r *request) {
	req := r.req.(*kmsg.DescribeTransactionsRequest)
	resp := kmsg.NewPtrDescribeTransactionsResponse()
	resp.TransactionStates = make([]kmsg.DescribeTransactionsResponseTransactionState, len(req.TransactionalIDs))
	parts := newMultiReply(r, resp, len(req.TransactionalIDs))
	for i, id := range req.TransactionalIDs {
		out := &resp.TransactionStates[i]
		out.Default()
		out.TransactionalID = id
		err := r.authorize(describeTransactionalID, id)
		if err == nil && id == "" {
			err = kafkaproto.ErrInvalidRequest
		}
		if err != nil {
			out.ErrorCode = kafkaproto.Code(err)
			parts.done()
			continue
		}
		s.submitToTransaction(id, txns.Describe{TransactionalID: id}, func(value any, err error) {
			d, err := typedReply[txns.Description](value, err)
			if out.ErrorCode = kafkaproto.Code(err); err == nil {
				r.describeTransaction(out, &d)
			}
			parts.done()
		})
	}
	parts.done()
}

func (r *request) describeTransaction(out *kmsg.DescribeTransactionsResponseTransactionState, d *txns.Description) {
	out.State, out.TimeoutMillis, out.StartTimestamp = d.State, int32(d.Timeout.Milliseconds()), int64(d.StartedAt)
	out.ProducerID, out.ProducerEpoch = d.Producer.ID, d.Producer.Epoch
	for _, p := range d.Partitions {
		if n := len(out.Topics); n == 0 || out.Topics[n-1].Topic != p.Topic {
			if !r.may(describeTopic, p.Topic) {
				continue
			}
			out.Topics = append(out.Topics, kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: p.Topic})
		}
		last := &out.Topics[len(out.Topics)-1]
		last.Partitions = append(last.Partitions, p.Partition)
	}
}
