package broker

// AddPartitionsToTxn (key 24): adds partitions to a transaction (KIP-98)
//
// Versions: 0-5. Clients send 0-3, with one transaction. Brokers send 4-5, with several, and may only verify that the
// partitions are already in the transaction (KIP-890).
//
// Behaviour:
//   - If any partition of a transaction is unknown or unauthorized, none is added, and the others get
//     OPERATION_NOT_ATTEMPTED.
//   - Clients may not add partitions of internal topics. They use AddOffsetsToTxn for __consumer_offsets.
//   - While the previous transaction's markers are being written, a client's request waits briefly before it gets
//     CONCURRENT_TRANSACTIONS. A broker's request gets that error immediately.
//   - Before version 2, a fenced producer gets INVALID_PRODUCER_EPOCH.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// batchedTransactions is the first version with several transactions per request.
const batchedTransactions = 4

func handleAddPartitionsToTxn(s *Server, r *request) {
	req := r.req.(*kmsg.AddPartitionsToTxnRequest)
	resp := kmsg.NewPtrAddPartitionsToTxnResponse()
	image := s.imageWith(req)
	if req.Version < batchedTransactions {
		a := txnAddition{r: r, image: image, requested: clientsTransaction(req)}
		a.start(s, func(entries []kmsg.AddPartitionsToTxnResponseTransactionTopic) {
			for _, t := range entries {
				out := kmsg.AddPartitionsToTxnResponseTopic{Topic: t.Topic}
				for _, p := range t.Partitions {
					out.Partitions = append(out.Partitions, kmsg.AddPartitionsToTxnResponseTopicPartition{Partition: p.Partition, ErrorCode: p.ErrorCode})
				}
				resp.Topics = append(resp.Topics, out)
			}
			r.reply(resp)
		})
		return
	}
	if err := r.authorize(clusterAction, clusterResource); err != nil {
		resp.ErrorCode = kafkaproto.Code(err)
		r.reply(resp)
		return
	}
	resp.Transactions = make([]kmsg.AddPartitionsToTxnResponseTransaction, len(req.Transactions))
	parts := newMultiReply(r, resp, len(req.Transactions))
	for i := range req.Transactions {
		a := txnAddition{r: r, image: image, requested: &req.Transactions[i]}
		a.start(s, func(entries []kmsg.AddPartitionsToTxnResponseTransactionTopic) {
			resp.Transactions[i].TransactionalID, resp.Transactions[i].Topics = a.requested.TransactionalID, entries
			parts.done()
		})
	}
	parts.done()
}

// imageWith returns the latest metadata. If that lacks a requested partition, it first catches up with the controller,
// because the client may have learned of the partition from another node.
func (s *Server) imageWith(req *kmsg.AddPartitionsToTxnRequest) *controller.Image {
	image := s.quorum.Image()
	if s.node.catchUp == nil {
		return image
	}
	for i := range req.Topics {
		if _, errs := resolvePartitions(image, req.Topics[i].Topic, req.Topics[i].Partitions); firstOf(errs) != nil {
			s.node.catchUp(s.ctx)
			return s.quorum.Image()
		}
	}
	return image
}

func firstOf(errs []error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// clientsTransaction converts a request before version 4 to the batched format.
func clientsTransaction(req *kmsg.AddPartitionsToTxnRequest) *kmsg.AddPartitionsToTxnRequestTransaction {
	t := &kmsg.AddPartitionsToTxnRequestTransaction{TransactionalID: req.TransactionalID, ProducerID: req.ProducerID, ProducerEpoch: req.ProducerEpoch}
	for i := range req.Topics {
		t.Topics = append(t.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{Topic: req.Topics[i].Topic, Partitions: req.Topics[i].Partitions})
	}
	return t
}

// txnAddition adds all requested partitions to one transaction, or none of them.
type txnAddition struct {
	r         *request
	image     *controller.Image
	requested *kmsg.AddPartitionsToTxnRequestTransaction
	entries   []kmsg.AddPartitionsToTxnResponseTransactionTopic
}

// start calls done once with the response entries, possibly later and on another goroutine.
func (a *txnAddition) start(s *Server, done func([]kmsg.AddPartitionsToTxnResponseTransactionTopic)) {
	version := a.r.header.Version
	if version < batchedTransactions {
		if err := s.memory.transactions.admit(a.r, a.requested.TransactionalID, false); err != nil {
			a.fillEntries(func(string, int32) error { return err })
			done(a.entries)
			return
		}
	}
	if a.check(version) != nil {
		done(a.entries)
		return
	}
	s.courier.AddPartitions(a.requested, version, func(each []error, err error) {
		n := 0
		a.fillEntries(func(string, int32) error {
			n++
			if err != nil || n > len(each) {
				return err
			}
			return each[n-1]
		})
		done(a.entries)
	})
}

// check returns an error if any partition cannot be added, and in that case fills entries with the errors.
func (a *txnAddition) check(version int16) error {
	var first error
	bad := map[string][]error{}
	for _, t := range a.requested.Topics {
		_, errs := resolvePartitions(a.image, t.Topic, t.Partitions)
		if version < batchedTransactions {
			denied := a.r.authorize(writeTopic, t.Topic)
			if kafkaproto.InternalTopic(t.Topic) {
				denied = kafkaproto.ErrTopicAuthorizationFailed
			}
			if denied != nil {
				for i := range errs {
					errs[i] = denied
				}
			}
		}
		bad[t.Topic] = append(bad[t.Topic], errs...)
		if first == nil {
			first = firstOf(errs)
		}
	}
	if first == nil {
		return nil
	}
	a.fillEntries(func(topic string, _ int32) error {
		err := bad[topic][0]
		if bad[topic] = bad[topic][1:]; err == nil {
			err = kafkaproto.ErrOperationNotAttempted
		}
		return err
	})
	return first
}

// fillEntries builds a response entry for each partition, in request order.
func (a *txnAddition) fillEntries(errorOf func(topic string, partition int32) error) {
	a.entries = make([]kmsg.AddPartitionsToTxnResponseTransactionTopic, len(a.requested.Topics))
	for i, t := range a.requested.Topics {
		a.entries[i].Topic = t.Topic
		for _, p := range t.Partitions {
			a.entries[i].Partitions = append(a.entries[i].Partitions, kmsg.AddPartitionsToTxnResponseTransactionTopicPartition{
				Partition: p, ErrorCode: fencedCode(errorOf(t.Topic, p), a.r.header.Version, 2),
			})
		}
	}
}
