package groups

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Versions of offset records. The key version identifies the record type.
const (
	offsetKeyVersion         = 1 // version 0 has the same format
	offsetValueVersion       = 4 // the version that Kafka 4.4.0 writes
	offsetExpireValueVersion = 1 // the only version with an expiration timestamp
)

// ofMirrorTag is a tagged field of an offset's value, without content. Kafka and release 0.9.0 ignore it.
const ofMirrorTag = 10032

// latestValueVersion is the highest supported value version of offset and classic group records.
const latestValueVersion = 4

// committedOffset is a committed offset with its metadata. Kafka: OffsetAndMetadata.
type committedOffset struct {
	offset       kafkaproto.Offset
	leaderEpoch  kafkaproto.LeaderEpoch
	metadata     string
	commitTime   kafkaproto.Timestamp
	expireTime   kafkaproto.Timestamp // NoTimestamp if offsets.retention.minutes applies
	topicID      kafkaproto.TopicID   // zero if unknown
	ofMirror     bool                 // see CommitOffset.OfMirror
	recordOffset int64                // position of the commit's record in __consumer_offsets
}

// Upper bounds of encoded sizes, excluding strings.
const (
	batchOverhead  = 128 // the headers of a batch and of one record
	offsetOverhead = 72  // one offset record
)

// appendOffset appends an encoded offset record to buf. It returns the record, which points into buf, and the extended
// buf.
func appendOffset(buf []byte, group, topic string, partition kafkaproto.PartitionID, c *committedOffset) (machine.Record, []byte) {
	start := len(buf)
	buf = appendOffsetKey(buf, group, topic, partition)
	middle := len(buf)
	v := kmsg.OffsetCommitValue{
		Version: offsetValueVersion, Offset: int64(c.offset), LeaderEpoch: int32(c.leaderEpoch), Metadata: c.metadata,
		CommitTimestamp: int64(c.commitTime), ExpireTimestamp: int64(c.expireTime), TopicID: c.topicID,
	}
	if c.expireTime != kafkaproto.NoTimestamp {
		v.Version = offsetExpireValueVersion
	}
	if c.ofMirror {
		v.UnknownTags.Set(ofMirrorTag, nil)
	}
	buf = v.AppendTo(buf)
	return machine.Record{Key: buf[start:middle:middle], Value: buf[middle:len(buf):len(buf)]}, buf
}

func appendOffsetKey(buf []byte, group, topic string, partition kafkaproto.PartitionID) []byte {
	k := kmsg.OffsetCommitKey{Version: offsetKeyVersion, Group: group, Topic: topic, Partition: int32(partition)}
	return k.AppendTo(buf)
}

func offsetTombstone(group, topic string, partition kafkaproto.PartitionID) machine.Record {
	return machine.Record{Key: appendOffsetKey(make([]byte, 0, 10+len(group)+len(topic)), group, topic, partition)}
}
