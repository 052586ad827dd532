package broker

// TxnOffsetCommit (key 28): commits offsets of a group as part of a transaction (KIP-98, KIP-447)
//
// Versions: 0-6. Members are checked from 3 on, the broker adds the offsets to the transaction from 5 on (KIP-890), topics have ids in 6.
//
// Behaviour:
//   - The offsets take effect when the transaction commits. Until then OffsetFetch with RequireStable answers UNSTABLE_OFFSET_COMMIT.
//   - Partitions that don't exist are UNKNOWN_TOPIC_OR_PARTITION. The other offsets are committed.
//   - While the previous transaction is not complete, the error is CONCURRENT_TRANSACTIONS in every version.
//   - If the transaction's coordinator does not answer, the error is COORDINATOR_LOAD_IN_PROGRESS; in versions 0 and 1, whose clients do
//     not handle it, COORDINATOR_NOT_AVAILABLE.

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
		err = s.memory.groups.admit(r, req.Group, false)
	}
	if err != nil {
		r.fail(err)
		return
	}
	c := txnOffsetCommit{r: r, req: req, resp: kmsg.NewPtrTxnOffsetCommitResponse()}
	c.layOutResponse(s.quorum.Image())
	if len(c.rows) == 0 {
		r.reply(c.resp)
		return
	}
	n, ok := s.groups.Partitions()
	if !ok {
		c.answer(nil, kafkaproto.ErrNotCoordinator)
		return
	}
	if req.Group == "" {
		c.answer(nil, kafkaproto.ErrInvalidGroupID)
		return
	}
	s.groups.SubmitInTransaction(kafkaproto.CoordinatorPartition(req.Group, n), partition.VerifyRequest{
		TransactionalID: req.TransactionalID, ProducerID: kafkaproto.ProducerID(req.ProducerID), ProducerEpoch: kafkaproto.ProducerEpoch(req.ProducerEpoch),
		Add: c.protocol() == brokerAddsPartitions,
	}, groups.TxnOffsetCommit{
		Group: req.Group, Producer: machine.Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}, MemberID: req.MemberID, InstanceID: req.InstanceID,
		Generation: req.Generation, Offsets: c.offsets, KnowsEpochs: req.Version >= 6,
	}, func(value any, err error) { c.answer(answerOf[[]groups.OffsetCommitAnswer](value, err)) })
}

// txnOffsetCommit is one TxnOffsetCommit request that is being handled. rows are the places in the response that the coordinator's answers
// belong to; offsets has, in the same order, what the coordinator is asked to commit.
type txnOffsetCommit struct {
	r       *request
	req     *kmsg.TxnOffsetCommitRequest
	resp    *kmsg.TxnOffsetCommitResponse
	rows    []*kmsg.TxnOffsetCommitResponseTopicPartition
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

func (c *txnOffsetCommit) layOutResponse(image *controller.Image) {
	c.resp.Topics = make([]kmsg.TxnOffsetCommitResponseTopic, len(c.req.Topics))
	for i := range c.req.Topics {
		from, to := &c.req.Topics[i], &c.resp.Topics[i]
		to.Topic, to.TopicID = from.Topic, from.TopicID
		to.Partitions = make([]kmsg.TxnOffsetCommitResponseTopicPartition, len(from.Partitions))
		key := sessionKey{byID: c.req.Version >= 6, id: from.TopicID, name: from.Topic}
		topic, err := findTopic(image, key)
		if denied := c.r.authorizeTopic(readTopic, image, key); denied != nil {
			err = denied
		}
		for j := range from.Partitions {
			p, row := &from.Partitions[j], &to.Partitions[j]
			row.Partition = p.Partition
			if err == nil && !hasPartition(topic, p.Partition) {
				row.ErrorCode = kafkaproto.ErrUnknownTopicOrPartition.Num
				continue
			}
			if err != nil {
				row.ErrorCode = kafkaproto.Code(err)
				continue
			}
			c.rows = append(c.rows, row)
			c.offsets = append(c.offsets, groups.CommitOffset{
				Topic: topic.Name, TopicID: topic.ID, Partition: kafkaproto.PartitionID(p.Partition), Offset: kafkaproto.Offset(p.Offset),
				LeaderEpoch: kafkaproto.LeaderEpoch(p.LeaderEpoch), Metadata: p.Metadata,
			})
		}
	}
}

// answer fills in the coordinator's answers, or one error for all.
func (c *txnOffsetCommit) answer(answers []groups.OffsetCommitAnswer, err error) {
	if err == nil && len(answers) != len(c.rows) {
		err = kafkaproto.ErrUnknownServerError
	}
	for i, row := range c.rows {
		rowErr := err
		if err == nil {
			rowErr = answers[i].Err
		}
		row.ErrorCode = c.code(rowErr)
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
