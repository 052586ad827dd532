package broker

// AddOffsetsToTxn (key 25): adds a group's partition of __consumer_offsets to a transaction (KIP-98)
//
// Versions: 0-4. With transaction.version 2, clients do not send it, because TxnOffsetCommit version 5 adds the
// partition implicitly.
//
// Behaviour:
//   - If __consumer_offsets does not exist, it is created.
//   - Before version 2, a fenced producer gets INVALID_PRODUCER_EPOCH.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/coordinator/txns"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

func handleAddOffsetsToTxn(s *Server, r *request) {
	req := r.req.(*kmsg.AddOffsetsToTxnRequest)
	resp := kmsg.NewPtrAddOffsetsToTxnResponse()
	respond := func(err error) {
		resp.ErrorCode = fencedCode(err, req.Version, 2)
		r.reply(resp)
	}
	err := r.authorize(writeTransactionalID, req.TransactionalID)
	if err == nil {
		err = r.authorize(readGroup, req.Group)
	}
	if _, ok := s.txns.Partitions(); err == nil && !ok {
		err = kafkaproto.ErrNotCoordinator
	}
	if err != nil {
		respond(err)
		return
	}
	topic := s.coordinatorTopic(kafkaproto.OffsetsTopic)
	if topic == nil {
		respond(kafkaproto.ErrCoordinatorNotAvailable)
		return
	}
	s.submitToTransaction(req.TransactionalID, txns.AddPartitions{
		TransactionalID: req.TransactionalID, Producer: machine.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch},
		Partitions: []machine.Place{{Topic: topic.Name, Partition: kafkaproto.CoordinatorPartition(req.Group, int32(len(topic.Partitions)))}},
	}, func(_ any, err error) { respond(err) })
}
