package kafkaproto

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Tagged fields that StreamBus adds to Kafka's messages. Other programs skip tags that they do not know. Offsets are
// int64. A tag keeps its number and meaning permanently, because nodes of two releases communicate during an upgrade.

// Fields of each partition in a follower's Fetch request.
const (
	TagFlushedEnd = 10000 // the follower's DurableOffset
	TagCorruptAt  = 10001 // the offset at which the follower has received a batch with a wrong CRC, or offsets that descend
)

// TagServesFrom is a field of partitions in a follower's Fetch request: the follower serves consumers from this offset
// on (KIP-392).
const TagServesFrom = 10010

// TagAllReceived is a field of a follower's Fetch request as a whole, without a value. The follower has received every
// response of the session, so no socket still references the file pages of one.
const TagAllReceived = 10002

// TagTieredEnd is a field of partitions in the response to a follower's Fetch request: the end offset of tiered
// storage.
const TagTieredEnd = 10003

// TagAllFlushed is a field of a follower's Fetch request as a whole, without a value: partitions without TagFlushedEnd
// are flushed up to their fetch offset. That saves both nodes a map of tags per partition. A follower sends it only if
// the response that opened the session had it, too.
const TagAllFlushed = 10004

// TagPipelined is a field of a follower's Fetch request as a whole, without a value: the follower has not yet handled
// the response to its previous request. If that response had records, the fetch offsets are outdated, so the leader
// only records the follower's positions and responds at once without records. A follower sends it only if the response
// that opened the session had it, too.
const TagPipelined = 10005

// TagInFileEnd is a field of partitions in a follower's Fetch request: its InFileOffset, if that is below the fetch offset. Followers of
// releases up to 0.4.0 never send it.
const TagInFileEnd = 10006

// TagRelaxed is a field of partitions in a follower's Fetch request, without a value: see FollowerReport.Relaxed.
const TagRelaxed = 10007

// TagSyncRequired is a field of partitions in the response to a follower that has sent TagRelaxed, without a value: the leader counts only
// durable records.
const TagSyncRequired = 10008

// TagIdle is a field of a follower's Fetch request as a whole, without a value: the follower has nothing to report. If the leader has
// nothing to send either, it may wait for up to 2.5 s instead of the request's maximum.
const TagIdle = 10009

// DescribeLogDirs responses, in each partition: how far the replica is written and flushed.
const (
	TagReplicaWritten = 10000
	TagReplicaFlushed = 10001
)

// TagDirSize is a top-level field of a DescribeLogDirs request, without a value. In the response, each directory has it
// with the total size of its replicas, which is known without visiting them.
const TagDirSize = 10002

// TagDirImported is requested like TagDirSize. A directory with segments of Apache Kafka responds with five integers:
// the number of segments, the number of unchecked ones, their bytes, the number of corrupt ones, and 1 if the import is
// not finished.
const TagDirImported = 10049

// TagImportBack is a top-level field of a DescribeLogDirs request that carries a request of `streambus import back`
// (admin/operations/import_back_wire.go). The response has the result in the same field, or an error message in
// TagImportBackRefused.
const (
	TagImportBack        = 10040
	TagImportBackRefused = 10041
)

// These are fields of each ListOffsets partition that requests the log end offset (timestamp -1). TagUnreadFrom, in the
// request, has pairs of a group's committed offset and the log end offset at the previous request, or -1 if there was
// none. TagUnread, in the response, has a pair for each: the number of unread records, and the timestamp of the first
// one, or -1 if there is none. Both are -1 if the log end offset is unchanged.
const (
	TagUnreadFrom = 10000
	TagUnread     = 10000
)

// TagBacklog accompanies TagUnreadFrom in the request of a group coordinator, with the keys of the clients whose fetch offsets it wants. The
// response has a partition.Unread in it, instead of TagUnread. Release 0.9.0 ignores it, and uses the tags 10240, 10242 and 10243, which are retired.
const TagBacklog = 10244

// Int64s reads a tagged field that is a list of integers; nil if it is none.
func Int64s(field []byte) []int64 {
	if len(field)%8 != 0 {
		return nil
	}
	out := make([]int64, 0, len(field)/8)
	for ; len(field) > 0; field = field[8:] {
		out = append(out, int64(binary.BigEndian.Uint64(field)))
	}
	return out
}

// AppendInt64s appends integers to such a field.
func AppendInt64s(field []byte, values ...int64) []byte {
	for _, v := range values {
		field = binary.BigEndian.AppendUint64(field, uint64(v))
	}
	return field
}

// TaggedOffset returns the offset in a tagged field, -1 if the field is missing.
func TaggedOffset(tags *kmsg.Tags, wanted uint32) Offset {
	o := NoOffset
	if tags.Len() == 0 {
		return o
	}
	tags.Each(func(tag uint32, value []byte) {
		if tag == wanted {
			o = offsetIn(value)
		}
	})
	return o
}

// offsetIn decodes the value of a tagged field, and returns -1 if it is not an offset.
func offsetIn(value []byte) Offset {
	if len(value) != 8 {
		return NoOffset
	}
	return Offset(binary.BigEndian.Uint64(value))
}

// HasTag reports whether a tagged field is present.
func HasTag(tags *kmsg.Tags, wanted uint32) (has bool) {
	tags.Each(func(tag uint32, _ []byte) { has = has || tag == wanted })
	return has
}
