package leader

import (
	"bytes"
	"testing"

	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/kafkaproto"
)

func TestFilteringKeepsOnlyAcquiredRecordsOfIntactBatches(t *testing.T) {
	builder := kafkaproto.NewBuilder()
	keep := make([]bool, 100)
	for i := range keep {
		builder.Append(kafkaproto.Record{Value: make([]byte, 50)})
		keep[i] = i > 0
	}
	intact, err := builder.Batch()
	if err != nil {
		t.Fatal(err)
	}
	compacted, err := intact.AppendFiltered(nil, keep, kafkaproto.NoTimestamp)
	if err != nil {
		t.Fatal(err)
	}
	corrupt := bytes.Clone(intact)
	corrupt[len(corrupt)-5] ^= 1

	last := []delivery.Taken{{First: 99, Last: 99}}
	for name, b := range map[string][]byte{"intact": intact, "compacted": compacted} {
		got := kafkaproto.Batch(appendFiltered(nil, b, last, 1))
		var offsets []kafkaproto.Offset
		err := kafkaproto.Records(got, func(r kafkaproto.Record) error {
			offsets = append(offsets, r.Offset)
			return nil
		})
		if len(offsets) != 1 || offsets[0] != 99 || err != nil || got.CheckCRC() != nil {
			t.Errorf("the %s batch was reduced to %v: %v, %v", name, offsets, err, got.CheckCRC())
		}
	}
	if !bytes.Equal(appendFiltered(nil, corrupt, last, 1), corrupt) {
		t.Error("the corrupt batch was changed")
	}
	if !bytes.Equal(appendFiltered(nil, compacted, []delivery.Taken{{First: 0, Last: 0}}, 1), compacted) {
		t.Error("the batch was changed although it lacks the acquired record")
	}
}
