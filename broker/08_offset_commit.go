package broker

// OffsetCommit (key 8): commits a group's offsets
//
// Versions: 0-10. Leader epochs (KIP-320) from 6, group instance ids (KIP-345) from 7, member epochs in place of the generation (KIP-848)
// from 9, topic ids (KIP-516) at 10.
//
// Behaviour:
//   - Versions 0 and 1, which Kafka 4 no longer has, are stored like the others. Version 0 names no member, so its offsets are those of a
//     simple consumer, which is not a member of the group. In version 1 each offset has its own commit time.
//   - Versions 2-4 may say how long the offsets are kept. From 5 on the broker decides (KIP-211).
//   - Partitions that don't exist are UNKNOWN_TOPIC_OR_PARTITION, unknown ids UNKNOWN_TOPIC_ID. The other offsets are committed.
//   - Any offset is accepted, also a negative one; -1 reads as no offset. The empty group id is a group like any other. Both as in Kafka.

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/kafkaproto"
)

func handleOffsetCommit(s *Server, r *request) {
	req := r.req.(*kmsg.OffsetCommitRequest)
	if err := s.memory.groups.admit(r, req.Group, false); err != nil {
		r.fail(err)
		return
	}
	r.audit.administrative = s.audit != nil && r.conn.commits.mayBeReset(req, r.received)
	c := offsetCommit{r: r, req: req, resp: kmsg.NewPtrOffsetCommitResponse()}
	c.layOutResponse(s.quorum.Image())
	if len(c.rows) == 0 {
		r.reply(c.resp)
		return
	}
	s.askGroup(req.Group, c.input(), func(value any, err error) {
		answers, err := answerOf[[]groups.OffsetCommitAnswer](value, err)
		if err == nil && len(answers) != len(c.rows) {
			err = kafkaproto.ErrUnknownServerError
		}
		for i, row := range c.rows {
			rowErr := err
			if err == nil {
				rowErr = answers[i].Err
			}
			row.ErrorCode = kafkaproto.Code(rowErr)
		}
		r.reply(c.resp)
	})
}

// offsetCommit is one OffsetCommit request that is being handled. rows are the places in the response that the coordinator's answers belong
// to; offsets has, in the same order, what the coordinator is asked to commit.
type offsetCommit struct {
	r       *request
	req     *kmsg.OffsetCommitRequest
	resp    *kmsg.OffsetCommitResponse
	rows    []*kmsg.OffsetCommitResponseTopicPartition
	offsets []groups.CommitOffset
}

// layOutResponse makes the response with a row for every partition, in the request's order, and fills rows and offsets.
func (c *offsetCommit) layOutResponse(image *controller.Image) {
	count := 0
	for i := range c.req.Topics {
		count += len(c.req.Topics[i].Partitions)
	}
	all := make([]kmsg.OffsetCommitResponseTopicPartition, count)
	c.rows = make([]*kmsg.OffsetCommitResponseTopicPartition, 0, count)
	c.offsets = make([]groups.CommitOffset, 0, count)
	c.resp.Topics = make([]kmsg.OffsetCommitResponseTopic, len(c.req.Topics))
	n := 0
	for i := range c.req.Topics {
		from, to := &c.req.Topics[i], &c.resp.Topics[i]
		to.Topic, to.TopicID = from.Topic, from.TopicID
		to.Partitions = all[n : n+len(from.Partitions) : n+len(from.Partitions)]
		n += len(from.Partitions)
		key := sessionKey{byID: c.req.Version >= 10, id: from.TopicID, name: from.Topic}
		topic, err := findTopic(image, key)
		if denied := c.r.authorizeTopic(readTopic, image, key); denied != nil {
			err = denied
		}
		for j := range from.Partitions {
			to.Partitions[j].Partition = from.Partitions[j].Partition
			c.add(topic, err, &from.Partitions[j], &to.Partitions[j])
		}
	}
}

func (c *offsetCommit) add(topic *controller.Topic, err error, p *kmsg.OffsetCommitRequestTopicPartition, row *kmsg.OffsetCommitResponseTopicPartition) {
	if err == nil && !hasPartition(topic, p.Partition) {
		err = kafkaproto.ErrUnknownTopicOrPartition
	}
	if err != nil {
		row.ErrorCode = kafkaproto.Code(err)
		return
	}
	o := groups.CommitOffset{
		Topic: topic.Name, TopicID: topic.ID, Partition: kafkaproto.PartitionID(p.Partition),
		Offset: kafkaproto.Offset(p.Offset), LeaderEpoch: kafkaproto.NoLeaderEpoch, Metadata: p.Metadata,
	}
	if c.req.Version >= 6 {
		o.LeaderEpoch = kafkaproto.LeaderEpoch(p.LeaderEpoch)
	}
	if c.req.Version == 1 && p.Timestamp >= 0 {
		at := kafkaproto.Timestamp(p.Timestamp)
		o.Timestamp = &at
	}
	c.rows = append(c.rows, row)
	c.offsets = append(c.offsets, o)
}

// input makes the coordinator's input.
func (c *offsetCommit) input() groups.OffsetCommit {
	input := groups.OffsetCommit{
		Group: c.req.Group, MemberID: c.req.MemberID, InstanceID: c.req.InstanceID, Generation: c.req.Generation,
		Retention: -1, Offsets: c.offsets, KnowsEpochs: c.req.Version >= 9,
	}
	if c.req.Version == 0 {
		input.MemberID, input.Generation = "", -1
	}
	if c.req.Version >= 2 && c.req.Version <= 4 && c.req.RetentionTimeMillis >= 0 {
		input.Retention = time.Duration(min(c.req.RetentionTimeMillis, maxRetentionMillis)) * time.Millisecond
	}
	return input
}

// maxRetentionMillis is a hundred years. More would not fit into a time.Duration.
const maxRetentionMillis = int64(100 * 365 * 24 * time.Hour / time.Millisecond)

func hasPartition(topic *controller.Topic, partition int32) bool {
	return partition >= 0 && int(partition) < len(topic.Partitions)
}
