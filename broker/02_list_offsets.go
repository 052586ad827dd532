package broker

// ListOffsets (key 2): finds offsets by time, and the ends of partitions
//
// Versions: 0-11. Isolation levels (KIP-98) from 2, leader epochs (KIP-320) from 4, OFFSET_NOT_AVAILABLE (KIP-207) in place of
// LEADER_NOT_AVAILABLE from 5.
//
// Behaviour:
//   - Negative timestamps have a meaning of their own: -1 is the end and -2 the start of the log, -3 the record with the highest timestamp
//     (KIP-734, from 7), -4 the local log start (KIP-405, from 8), -5 the last tiered offset (KIP-1005, from 9), -6 the first offset that is
//     not tiered (KIP-1023, from 11). In an older version they are UNSUPPORTED_VERSION.
//   - A partition that is named twice gets one response, INVALID_REQUEST.
//   - Nodes attach a consumer lag query to end offset lookups (kafkaproto.TagUnreadFrom).
//   - A delayed topic ends at its due offset (partition/delay.go).
//   - Version 0 returns a list of at most max_num_offsets offsets, newest first. In Kafka those are the base offsets of segments, which
//     StreamBus does not have. Here the list has the offset that later versions return, and the log start.
//   - A timestamp lookup in tiered data waits for the store, up to remote.list.offsets.request.timeout.ms. The timeout that version 10 has
//     for that is not used.

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

func handleListOffsets(s *Server, r *request) {
	req := r.req.(*kmsg.ListOffsetsRequest)
	resp := kmsg.NewPtrListOffsetsResponse()
	l := offsetListing{s: s, r: r, req: req, image: s.quorum.Image(), duplicates: duplicatePartitions(req)}
	for i := range req.Topics {
		topic := kmsg.NewListOffsetsResponseTopic()
		topic.Topic = req.Topics[i].Topic
		for j := range req.Topics[i].Partitions {
			if p := &req.Topics[i].Partitions[j]; !l.alreadyAnswered(topic.Topic, p.Partition) {
				topic.Partitions = append(topic.Partitions, l.partition(topic.Topic, p))
			}
		}
		resp.Topics = append(resp.Topics, topic)
	}
	r.reply(resp)
}

// offsetListing is one ListOffsets request that is being handled.
type offsetListing struct {
	s                  *Server
	r                  *request
	req                *kmsg.ListOffsetsRequest
	image              *controller.Image
	duplicates         map[sessionKey]bool // partitions that the request names more than once
	answeredDuplicates map[sessionKey]bool // those of them that have their answer
}

// alreadyAnswered says whether the response has a duplicate partition already. If not, it notes that it has it now.
func (l *offsetListing) alreadyAnswered(topic string, partition int32) bool {
	key := sessionKey{name: topic, partition: partition}
	if !l.duplicates[key] {
		return false
	}
	if l.answeredDuplicates == nil {
		l.answeredDuplicates = map[sessionKey]bool{}
	}
	before := l.answeredDuplicates[key]
	l.answeredDuplicates[key] = true
	return before
}

// duplicatePartitions finds the partitions that a request names more than once. Version 0 allows them, so it gets none.
// In the result, true means a duplicate.
func duplicatePartitions(req *kmsg.ListOffsetsRequest) map[sessionKey]bool {
	if req.Version == 0 {
		return nil
	}
	seen := map[sessionKey]bool{}
	for i := range req.Topics {
		for _, p := range req.Topics[i].Partitions {
			key := sessionKey{name: req.Topics[i].Topic, partition: p.Partition}
			_, again := seen[key]
			seen[key] = again
		}
	}
	return seen
}

func (l *offsetListing) partition(topic string, p *kmsg.ListOffsetsRequestTopicPartition) kmsg.ListOffsetsResponseTopicPartition {
	out := kmsg.NewListOffsetsResponseTopicPartition()
	out.Partition, out.Offset, out.Timestamp, out.LeaderEpoch = p.Partition, -1, -1, -1
	out.OldStyleOffsets = []int64{}
	result, part, err := l.find(sessionKey{name: topic, partition: p.Partition}, p)
	switch {
	case errors.Is(err, kafkaproto.ErrOffsetNotAvailable) && l.req.Version < 5:
		err = kafkaproto.ErrLeaderNotAvailable
		fallthrough
	case err != nil:
		out.ErrorCode = kafkaproto.Code(err)
	case l.req.Version == 0:
		out.OldStyleOffsets = oldStyleOffsets(part, p, result.Offset)
	default:
		out.Offset, out.Timestamp, out.LeaderEpoch = int64(result.Offset), int64(result.Timestamp), int32(result.LeaderEpoch)
		if p.UnknownTags.Len() > 0 && p.Timestamp == partition.LatestTimestamp {
			tellUnread(part, p, &out)
			l.addWaiting(part, p, &out)
		}
	}
	return out
}

// maxUnread limits the groups for which one request can ask of a partition what is unread.
const maxUnread = 10_000

// tellUnread adds what lies between the offsets that the request names and the end.
func tellUnread(part *partition.Partition, p *kmsg.ListOffsetsRequestTopicPartition, out *kmsg.ListOffsetsResponseTopicPartition) {
	var asked []int64
	p.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag == kafkaproto.TagUnreadFrom {
			asked = kafkaproto.Int64s(value)
		}
	})
	if len(asked) == 0 || len(asked) > 2*maxUnread {
		return
	}
	answer := make([]byte, 0, 8*len(asked))
	for ; len(asked) > 1; asked = asked[2:] {
		unread := partition.Unread{Records: -1, Since: kafkaproto.NoTimestamp}
		if asked[1] != out.Offset {
			var err error
			if unread, err = part.FindUnread(kafkaproto.Offset(asked[0]), kafkaproto.Offset(out.Offset)); err != nil {
				out.ErrorCode = kafkaproto.Code(err)
				return
			}
		}
		answer = kafkaproto.AppendInt64s(answer, unread.Records, int64(unread.Since))
	}
	out.UnknownTags.Set(kafkaproto.TagUnread, answer)
}

func (l *offsetListing) find(key sessionKey, p *kmsg.ListOffsetsRequestTopicPartition) (r partition.ListResult, part *partition.Partition, err error) {
	if err = l.r.authorize(describeTopic, key.name); err != nil {
		return r, nil, err
	}
	if l.duplicates[key] {
		return r, nil, kafkaproto.ErrInvalidRequest
	}
	if p.Timestamp < 0 && l.req.Version < sinceVersion(p.Timestamp) {
		return r, nil, kafkaproto.ErrUnsupportedVersion
	}
	if part, err = l.s.findPartition(l.image, key); err != nil {
		return r, nil, err
	}
	current := kafkaproto.LeaderEpoch(p.CurrentLeaderEpoch)
	if l.req.Version < 4 {
		current = kafkaproto.NoLeaderEpoch
	}
	r, err = part.ListOffset(partition.ListRequest{
		Timestamp: p.Timestamp, ReadCommitted: l.req.IsolationLevel == 1 && l.req.Version >= 2, CurrentLeaderEpoch: current,
		Replica: l.req.ReplicaID >= 0, Undelayed: kafkaproto.HasTag(&p.UnknownTags, kafkaproto.TagUndelayed),
	})
	return r, part, err
}

// sinceVersion returns the first version in which a negative timestamp has a meaning. For those without one it is higher than any version.
func sinceVersion(timestamp int64) int16 {
	switch timestamp {
	case partition.LatestTimestamp, partition.EarliestTimestamp:
		return 0
	case partition.MaxTimestamp:
		return 7
	case partition.EarliestLocalTimestamp:
		return 8
	case partition.LatestTieredTimestamp:
		return 9
	case partition.EarliestPendingUploadTimestamp:
		return 11
	}
	return 1 << 14
}

// oldStyleOffsets makes the list of version 0. A timestamp asks for the offsets before it. The list is empty if the log begins after the
// timestamp, and has the end of the log if all records are older.
func oldStyleOffsets(part *partition.Partition, p *kmsg.ListOffsetsRequestTopicPartition, found kafkaproto.Offset) []int64 {
	status := part.Status()
	if found < 0 {
		waiting, _ := part.Gate.Waiting()
		found = status.HighWatermark - kafkaproto.Offset(waiting.Records)
	}
	list := []int64{}
	if p.Timestamp >= 0 && found <= status.Start {
		return list
	}
	if p.MaxNumOffsets > 0 {
		list = append(list, int64(found))
	}
	if p.MaxNumOffsets > 1 && found > status.Start {
		list = append(list, int64(status.Start))
	}
	return list
}
