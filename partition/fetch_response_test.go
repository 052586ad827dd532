package partition

import (
	"errors"
	"slices"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/replication"
)

func TestFollowerSkipsOnlyLeadingBatchesAndRejectsDescendingOffsets(t *testing.T) {
	const fetchOffset = 10
	for name, c := range map[string]struct{ bases, want []kafkaproto.Offset }{
		"consecutive":                   {[]kafkaproto.Offset{10, 12, 14}, []kafkaproto.Offset{10, 12, 14}},
		"gaps":                          {[]kafkaproto.Offset{11, 20}, []kafkaproto.Offset{11, 20}},
		"leading batches":               {[]kafkaproto.Offset{5, 7, 9, 11}, []kafkaproto.Offset{9, 11}},
		"lowered below the fetch":       {[]kafkaproto.Offset{10, 4, 14}, nil},
		"last one lowered":              {[]kafkaproto.Offset{10, 12, 6}, nil},
		"lowered into the previous one": {[]kafkaproto.Offset{10, 11, 14}, nil},
		"raised":                        {[]kafkaproto.Offset{10, 28, 14}, nil},
		"negative":                      {[]kafkaproto.Offset{-1 << 62, 12}, nil},
	} {
		var records []byte
		for _, base := range c.bases {
			b := kafkaproto.Batch(batch("a", "b"))
			b.SetBaseOffset(base)
			b.SetPartitionLeaderEpoch(0)
			records = append(records, b...)
		}
		appendable, err := appendableBatches(records, replication.Fetch{Offset: fetchOffset})
		var got []kafkaproto.Offset
		for b := range kafkaproto.Batches(appendable) {
			got = append(got, b.BaseOffset())
		}
		if !slices.Equal(got, c.want) || errors.Is(err, kafkaproto.ErrCorruptMessage) != (c.want == nil) {
			t.Errorf("%s: the follower would append %v: %v", name, got, err)
		}
	}
}
