package persister

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// A late Initialize would reset a share partition that is in use, and a late Delete would remove the state of a group that has been
// created again. State epochs do not prevent that: a retry has the same epoch, a Delete has none, and they start again with the group.
//
// So before each attempt to send one of them to another node, the persister reads the summary, and makes the request conditional on
// its shares.Summary.Position. The coordinator rejects the request with a retriable error if the share partition has changed since,
// which includes a change by the request's own retry. Only a sender that still waits tries again.

// positionTag is the tagged field of a partition that holds the position (8 bytes): in a ReadShareGroupStateSummary response, and in
// the requests InitializeShareGroupState and DeleteShareGroupState. Apache Kafka and earlier releases ignore it.
const positionTag = 10191

func positionTags(position kafkaproto.Offset) (tags kmsg.Tags) {
	if position != 0 {
		tags.Set(positionTag, binary.BigEndian.AppendUint64(nil, uint64(position)))
	}
	return tags
}

// positionIn returns 0 if the field is absent.
func positionIn(tags *kmsg.Tags) (position kafkaproto.Offset) {
	tags.Each(func(tag uint32, value []byte) {
		if tag == positionTag && len(value) == 8 {
			position = kafkaproto.Offset(binary.BigEndian.Uint64(value))
		}
	})
	return position
}
