package broker

// OffsetCommit (key 8): commits a group's offsets
//
// Versions: 0-10. Leader epochs (KIP-320) from 6, group instance ids (KIP-345) from 7, member epochs instead of the
// generation (KIP-848) from 9, topic ids (KIP-516) in 10.
//
// Behaviour:
//   - Versions 0 and 1, which Kafka 4 has removed, are stored like the others. Version 0 has no member id, so it
//     commits as a simple consumer outside the group. In version 1 each offset has its own commit time.
//   - Versions 2-4 may specify a retention time. From 5 on, the broker's setting applies (KIP-211).
//   - Unknown partitions get UNKNOWN_TOPIC_OR_PARTITION, and unknown topic ids UNKNOWN_TOPIC_ID. The other offsets are
//     still committed.
//   - As in Kafka, negative offsets and the empty group id are accepted. An offset of -1 reads back as no offset.

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/kafkaproto"
)

func handleOffsetCommit(s *Server, r *request) {
	req := r.req.(*kmsg.OffsetCommitRequest)
	if err := s.admitCommit(r, req.Group); err != nil {
		r.fail(err)
		return
	}
	r.audit.administrative = s.audit != nil && r.conn.commits.mayBeReset(req, r.received)
	c := offsetCommit{r: r, req: req, resp: kmsg.NewPtrOffsetCommitResponse()}
	c.prepareResponse(s.quorum.Image())
	if len(c.entries) == 0 {
		r.reply(c.resp)
		return
	}
	s.submitToGroup(req.Group, c.input(), func(value any, err error) {
		results, err := typedReply[[]groups.OffsetCommitResult](value, err)
		if err == nil && len(results) != len(c.entries) {
			err = kafkaproto.ErrUnknownServerError
		}
		for i, entry := range c.entries {
			entryErr := err
			if err == nil {
				entryErr = results[i].Err
			}
			entry.ErrorCode = kafkaproto.Code(entryErr)
		}
		r.reply(c.resp)
	})
}

// errCommitsBlocked is retriable, so consumers continue if the command is cancelled.
var errCommitsBlocked = kafkaproto.ErrCoordinatorLoadInProgress.With("the cluster rejects offset commits because of streambus link back")

// admitCommit authorizes an offset commit, and checks that the cluster accepts it. It may block.
func (s *Server) admitCommit(r *request, group string) error {
	err := s.memory.groups.admit(r, group, false)
	if err == nil && s.quorum.Image().GoingBack() {
		return errCommitsBlocked
	}
	return err
}

// offsetCommit is one OffsetCommit request in progress. offsets are the valid offsets, which go to the coordinator.
// entries are their response entries, in the same order.
type offsetCommit struct {
	r       *request
	req     *kmsg.OffsetCommitRequest
	resp    *kmsg.OffsetCommitResponse
	entries []*kmsg.OffsetCommitResponseTopicPartition
	offsets []groups.CommitOffset
}

// prepareResponse builds the response with an entry for every partition, in request order, and fills entries and
// offsets.
func (c *offsetCommit) prepareResponse(image *controller.Image) {
	count := 0
	for i := range c.req.Topics {
		count += len(c.req.Topics[i].Partitions)
	}
	all := make([]kmsg.OffsetCommitResponseTopicPartition, count)
	c.entries = make([]*kmsg.OffsetCommitResponseTopicPartition, 0, count)
	c.offsets = make([]groups.CommitOffset, 0, count)
	c.resp.Topics = make([]kmsg.OffsetCommitResponseTopic, len(c.req.Topics))
	n := 0
	for i := range c.req.Topics {
		from, to := &c.req.Topics[i], &c.resp.Topics[i]
		to.Topic, to.TopicID = from.Topic, from.TopicID
		to.Partitions = all[n : n+len(from.Partitions) : n+len(from.Partitions)]
		n += len(from.Partitions)
		key := partitionKey{byID: c.req.Version >= 10, id: from.TopicID, name: from.Topic}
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

func (c *offsetCommit) add(topic *controller.Topic, err error, p *kmsg.OffsetCommitRequestTopicPartition, entry *kmsg.OffsetCommitResponseTopicPartition) {
	if err == nil && !hasPartition(topic, p.Partition) {
		err = kafkaproto.ErrUnknownTopicOrPartition
	}
	if err != nil {
		entry.ErrorCode = kafkaproto.Code(err)
		return
	}
	o := groups.CommitOffset{
		Topic: topic.Name, TopicID: topic.ID, Partition: kafkaproto.PartitionID(p.Partition),
		Offset: kafkaproto.Offset(p.Offset), LeaderEpoch: kafkaproto.NoLeaderEpoch, Metadata: p.Metadata, OfMirror: topic.MirroredBy() != "",
	}
	if c.req.Version >= 6 {
		o.LeaderEpoch = kafkaproto.LeaderEpoch(p.LeaderEpoch)
	}
	if c.req.Version == 1 && p.Timestamp >= 0 {
		at := kafkaproto.Timestamp(p.Timestamp)
		o.Timestamp = &at
	}
	c.entries = append(c.entries, entry)
	c.offsets = append(c.offsets, o)
}

// input builds the coordinator's input.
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

// maxRetentionMillis is a hundred years, which safely fits into a time.Duration.
const maxRetentionMillis = int64(100 * 365 * 24 * time.Hour / time.Millisecond)

func hasPartition(topic *controller.Topic, partition int32) bool {
	return partition >= 0 && int(partition) < len(topic.Partitions)
}
