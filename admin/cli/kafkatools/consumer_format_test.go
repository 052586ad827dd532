package kafkatools

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestErrorOfAnyHeaderFailsTheRecord(t *testing.T) {
	f := recordFormat{headers: true, readHeader: deserializers["ShortDeserializer"]}
	valid, invalid := kgo.RecordHeader{Key: "a", Value: []byte{0, 1}}, kgo.RecordHeader{Key: "b", Value: []byte{1}}
	for _, headers := range [][]kgo.RecordHeader{{valid, invalid}, {invalid, valid}} {
		if line, err := f.append(nil, &kgo.Record{Headers: headers}); err == nil {
			t.Errorf("printed %q", line)
		}
	}
}
