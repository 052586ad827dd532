package broker

// TxnOffsetCommit (key 28): commits a group's offsets as part of a transaction (KIP-98, KIP-447)
//
// Versions: 0-6. Group membership is validated from 3, the broker adds the offsets partition to the transaction
// (KIP-890) from 5, topic ids in 6.
//
// Behaviour:
//   - The offsets take effect when the transaction commits. Until then, OffsetFetch with RequireStable returns
//     UNSTABLE_OFFSET_COMMIT.
//   - Unknown partitions get UNKNOWN_TOPIC_OR_PARTITION. The other offsets are still committed.
//   - While the previous transaction is incomplete, every version gets CONCURRENT_TRANSACTIONS.
//   - If the transaction coordinator does not respond, the error is COORDINATOR_LOAD_IN_PROGRESS. Clients of versions
//     0-1 do not handle that error, and get COORDINATOR_NOT_AVAILABLE.

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

func handleTxnOffsetCommit(s *Server, r *request) {
	req := r.req.(*kmsg.TxnOffsetCommitRequest)
	err := r.authorize(writeTransactionalID, req.TransactionalID)
	if err == nil {
		err = s.admitCommit(r, req.Group)
	}
	if err != nil {
		r.fail(err)
		return
	}
	c := txnOffsetCommit{r: r, req: req, resp: kmsg.NewPtrTxnOffsetCommitResponse()}
	c.prepareResponse(s.quorum.Image())
	if len(c.entries) == 0 {
		r.reply(c.resp)
		return
	}
	n, ok := s.groups.Partitions()
	if !ok {
		c.respond(nil, kafkaproto.ErrNotCoordinator)
		return
	}
	if req.Group == "" {
		c.respond(nil, kafkaproto.ErrInvalidGroupID)
		return
	}
	s.groups.SubmitInTransaction(kafkaproto.CoordinatorPartition(req.Group, n), partition.VerifyRequest{
		TransactionalID: req.TransactionalID, ProducerID: kafkaproto.ProducerID(req.ProducerID), ProducerEpoch: kafkaproto.ProducerEpoch(req.ProducerEpoch),
		Add: c.protocol() == brokerAddsPartitions,
	}, groups.TxnOffsetCommit{
		Group: req.Group, Producer: machine.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}, MemberID: req.MemberID, InstanceID: req.InstanceID,
		Generation: req.Generation, Offsets: c.offsets, KnowsEpochs: req.Version >= 6,
	}, func(value any, err error) { c.respond(typedReply[[]groups.OffsetCommitResult](value, err)) })
}

// txnOffsetCommit is one TxnOffsetCommit request in progress. offsets are the valid offsets, which go to the
// coordinator. entries are their response entries, in the same order.
type txnOffsetCommit struct {
	r       *request
	req     *kmsg.TxnOffsetCommitRequest
	resp    *kmsg.TxnOffsetCommitResponse
	entries []*kmsg.TxnOffsetCommitResponseTopicPartition
	offsets []groups.CommitOffset
}

func (c *txnOffsetCommit) protocol() transactionProtocol {
	switch {
	case c.req.Version >= 5:
		return brokerAddsPartitions
	case c.req.Version >= 4:
		return knowsAbortable
	}
	return addsPartitionsItself
}

func (c *txnOffsetCommit) prepareResponse(image *controller.Image) {
	c.resp.Topics = make([]kmsg.TxnOffsetCommitResponseTopic, len(c.req.Topics))
	for i := range c.req.Topics {
		from, to := &c.req.Topics[i], &c.resp.Topics[i]
		to.Topic, to.TopicID = from.Topic, from.TopicID
		to.Partitions = make([]kmsg.TxnOffsetCommitResponseTopicPartition, len(from.Partitions))
		key := partitionKey{byID: c.req.Version >= 6, id: from.TopicID, name: from.Topic}
		topic, err := findTopic(image, key)
		if denied := c.r.authorizeTopic(readTopic, image, key); denied != nil {
			err = denied
		}
		for j := range from.Partitions {
			p, entry := &from.Partitions[j], &to.Partitions[j]
			entry.Partition = p.Partition
			if err == nil && !hasPartition(topic, p.Partition) {
				entry.ErrorCode = kafkaproto.ErrUnknownTopicOrPartition.Num
				continue
			}
			if err != nil {
				entry.ErrorCode = kafkaproto.Code(err)
				continue
			}
			c.entries = append(c.entries, entry)
			c.offsets = append(c.offsets, groups.CommitOffset{
				Topic: topic.Name, TopicID: topic.ID, Partition: kafkaproto.PartitionID(p.Partition), Offset: kafkaproto.Offset(p.Offset),
				LeaderEpoch: kafkaproto.LeaderEpoch(p.LeaderEpoch), Metadata: p.Metadata, OfMirror: topic.MirroredBy() != "",
			})
		}
	}
}

// respond completes the request with the coordinator's results, or with err for all offsets.
func (c *txnOffsetCommit) respond(results []groups.OffsetCommitResult, err error) {
	if err == nil && len(results) != len(c.entries) {
		err = kafkaproto.ErrUnknownServerError
	}
	for i, entry := range c.entries {
		entryErr := err
		if err == nil {
			entryErr = results[i].Err
		}
		entry.ErrorCode = c.code(entryErr)
	}
	c.r.reply(c.resp)
}

func (c *txnOffsetCommit) code(err error) int16 {
	switch code := kafkaproto.ErrorForCode(kafkaproto.Code(err)); code {
	case kafkaproto.ErrNotEnoughReplicas:
		err = kafkaproto.ErrCoordinatorNotAvailable
	case kafkaproto.ErrNetworkException:
		err = kafkaproto.ErrCoordinatorLoadInProgress
	case kafkaproto.ErrProducerFenced, kafkaproto.ErrTransactionAbortable:
		err = verificationError(err, c.protocol())
	}
	if c.req.Version < 2 && errors.Is(err, kafkaproto.ErrCoordinatorLoadInProgress) {
		err = kafkaproto.ErrCoordinatorNotAvailable
	}
	return kafkaproto.Code(err)
}
