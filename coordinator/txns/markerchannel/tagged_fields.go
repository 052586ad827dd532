package markerchannel

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// tokensTag is the tagged field that carries the tokens of transactions (partition/marker_tokens.go), 8 bytes for each
// partition, in order. internal/extension/README.md lists the messages that have it. Apache Kafka and earlier releases ignore it.
const tokensTag = 10190

// decidedAtTag is the tagged field that carries partition.Marker.DecidedAt. They ignore it too.
const decidedAtTag = 10192

// appendToken adds the token of one more partition to the field.
func appendToken(tags *kmsg.Tags, token uint64) {
	tags.Set(tokensTag, binary.BigEndian.AppendUint64(taggedField(tags, tokensTag), token))
}

// tokenAt returns the token of the partition with that index. It returns false if the sender has sent none.
func tokenAt(tags *kmsg.Tags, index int) (uint64, bool) {
	field := taggedField(tags, tokensTag)
	if len(field) < 8*(index+1) {
		return 0, false
	}
	return binary.BigEndian.Uint64(field[8*index:]), true
}

// setDecidedAt adds the time of a marker's decision, unless it is unknown.
func setDecidedAt(tags *kmsg.Tags, at kafkaproto.Timestamp) {
	if at > 0 {
		tags.Set(decidedAtTag, binary.BigEndian.AppendUint64(nil, uint64(at)))
	}
}

// decidedAt returns 0 if the sender has sent no time.
func decidedAt(tags *kmsg.Tags) kafkaproto.Timestamp {
	field := taggedField(tags, decidedAtTag)
	if len(field) < 8 {
		return 0
	}
	return kafkaproto.Timestamp(binary.BigEndian.Uint64(field))
}

func taggedField(tags *kmsg.Tags, wanted uint32) (field []byte) {
	tags.Each(func(tag uint32, value []byte) {
		if tag == wanted {
			field = value
		}
	})
	return field
}
