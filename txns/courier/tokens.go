package courier

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// tokensTag is the tagged field that carries the tokens of transactions (partition/marker_tokens.go), 8 bytes for each
// partition, in order. internal/extension/README.md lists the messages that have it. Apache Kafka and earlier releases ignore it.
const tokensTag = 10190

// appendToken adds the token of one more partition to the field.
func appendToken(tags *kmsg.Tags, token uint64) {
	tags.Set(tokensTag, binary.BigEndian.AppendUint64(tokensField(tags), token))
}

// tokenAt returns the token of the partition with that index. It returns false if the sender has sent none.
func tokenAt(tags *kmsg.Tags, index int) (uint64, bool) {
	field := tokensField(tags)
	if len(field) < 8*(index+1) {
		return 0, false
	}
	return binary.BigEndian.Uint64(field[8*index:]), true
}

func tokensField(tags *kmsg.Tags) (field []byte) {
	tags.Each(func(tag uint32, value []byte) {
		if tag == tokensTag {
			field = value
		}
	})
	return field
}
