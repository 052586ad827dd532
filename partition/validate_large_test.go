package partition

import (
	"errors"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/internal/validate"
)

func TestRecordWithinMaxMessageBytesIsRecompressed(t *testing.T) {
	builder := kafkaproto.NewBuilder()
	builder.Codec = kafkaproto.CodecLZ4
	builder.Append(kafkaproto.Record{Value: make([]byte, 17<<20)})
	b, err := builder.AppendBatch(nil)
	if err != nil {
		t.Fatal(err)
	}
	n := startNode(t, "always")
	for limit, want := range map[string]error{"17000000": kafkaproto.ErrInvalidRecord, "18000000": nil} {
		topic := n.one("t"+limit, "max.message.bytes", limit, "compression.type", "zstd").topic.Load()
		if _, err := topic.batches.Validate(&validate.Request{Records: b, Client: true, Version: 13}); !errors.Is(err, want) {
			t.Errorf("max.message.bytes=%s: %v, want %v", limit, err, want)
		}
	}
}
