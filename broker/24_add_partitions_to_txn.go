package broker

// AddPartitionsToTxn (key 24): adds partitions to a transaction (KIP-98)
//
// Versions: 0-3 come from clients, for one transaction. 4 and 5 come from brokers, for many: they may also only ask whether partitions are
// in their transaction (KIP-890).
//
// Behaviour:
//   - If one partition of a transaction does not exist, or may not be written, none is added. The others are OPERATION_NOT_ATTEMPTED.
//   - Clients may not add partitions of internal topics. AddOffsetsToTxn adds those of committed offsets.
//   - While the markers of the previous transaction are being written, a client's request waits for a moment, and then gets
//     CONCURRENT_TRANSACTIONS. A broker's request gets that immediately.
//   - Before version 2 a fenced producer gets INVALID_PRODUCER_EPOCH.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// batchedTransactions is the first version that has many transactions.
const batchedTransactions = 4

func handleAddPartitionsToTxn(s *Server, r *request) {
	req := r.req.(*kmsg.AddPartitionsToTxnRequest)
	resp := kmsg.NewPtrAddPartitionsToTxnResponse()
	image := s.imageWith(req)
	if req.Version < batchedTransactions {
		a := addition{r: r, image: image, asked: clientsTransaction(req)}
		a.start(s, func(rows []kmsg.AddPartitionsToTxnResponseTransactionTopic) {
			for _, t := range rows {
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
	if err := r.authorize(clusterAction, theCluster); err != nil {
		resp.ErrorCode = kafkaproto.Code(err)
		r.reply(resp)
		return
	}
	resp.Transactions = make([]kmsg.AddPartitionsToTxnResponseTransaction, len(req.Transactions))
	answer := newMultiReply(r, resp, len(req.Transactions))
	for i := range req.Transactions {
		a := addition{r: r, image: image, asked: &req.Transactions[i]}
		a.start(s, func(rows []kmsg.AddPartitionsToTxnResponseTransactionTopic) {
			resp.Transactions[i].TransactionalID, resp.Transactions[i].Topics = a.asked.TransactionalID, rows
			answer.done()
		})
	}
	answer.done()
}

// imageWith returns the newest metadata. If it lacks a partition that a client names, this node first catches up with the controller: the
// client may know the partition from another node.
func (s *Server) imageWith(req *kmsg.AddPartitionsToTxnRequest) *controller.Image {
	image := s.quorum.Image()
	if s.node.catchUp == nil {
		return image
	}
	for i := range req.Topics {
		if _, errs := placesOf(image, req.Topics[i].Topic, req.Topics[i].Partitions); firstOf(errs) != nil {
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

// clientsTransaction is the only transaction of a request before version 4, in the form of the later ones.
func clientsTransaction(req *kmsg.AddPartitionsToTxnRequest) *kmsg.AddPartitionsToTxnRequestTransaction {
	t := &kmsg.AddPartitionsToTxnRequestTransaction{TransactionalID: req.TransactionalID, ProducerID: req.ProducerID, ProducerEpoch: req.ProducerEpoch}
	for i := range req.Topics {
		t.Topics = append(t.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{Topic: req.Topics[i].Topic, Partitions: req.Topics[i].Partitions})
	}
	return t
}

// addition adds the partitions of one transaction, or none of them.
type addition struct {
	r     *request
	image *controller.Image
	asked *kmsg.AddPartitionsToTxnRequestTransaction
	rows  []kmsg.AddPartitionsToTxnResponseTransactionTopic
}

// start calls done once with the answer's rows, perhaps later and from any goroutine.
func (a *addition) start(s *Server, done func([]kmsg.AddPartitionsToTxnResponseTransactionTopic)) {
	version := a.r.header.Version
	if version < batchedTransactions {
		if err := s.memory.transactions.admit(a.r, a.asked.TransactionalID, false); err != nil {
			a.layOut(func(string, int32) error { return err })
			done(a.rows)
			return
		}
	}
	if a.check(version) != nil {
		done(a.rows)
		return
	}
	s.courier.AddPartitions(a.asked, version, func(each []error, err error) {
		n := 0
		a.layOut(func(string, int32) error {
			n++
			if err != nil || n > len(each) {
				return err
			}
			return each[n-1]
		})
		done(a.rows)
	})
}

// check fills rows with errors if a partition can't be added.
func (a *addition) check(version int16) error {
	var first error
	bad := map[string][]error{}
	for _, t := range a.asked.Topics {
		_, errs := placesOf(a.image, t.Topic, t.Partitions)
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
	a.layOut(func(topic string, _ int32) error {
		err := bad[topic][0]
		if bad[topic] = bad[topic][1:]; err == nil {
			err = kafkaproto.ErrOperationNotAttempted
		}
		return err
	})
	return first
}

// layOut makes a row for each partition, in the request's order.
func (a *addition) layOut(errorOf func(topic string, partition int32) error) {
	a.rows = make([]kmsg.AddPartitionsToTxnResponseTransactionTopic, len(a.asked.Topics))
	for i, t := range a.asked.Topics {
		a.rows[i].Topic = t.Topic
		for _, p := range t.Partitions {
			a.rows[i].Partitions = append(a.rows[i].Partitions, kmsg.AddPartitionsToTxnResponseTransactionTopicPartition{
				Partition: p, ErrorCode: fencedCode(errorOf(t.Topic, p), a.r.header.Version, 2),
			})
		}
	}
}
