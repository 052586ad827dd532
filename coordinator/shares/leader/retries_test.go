package leader

import (
	"bytes"
	"testing"

	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/kafkaproto"
)

func TestFilteringKeepsCorruptAndCompactedBatchesWhole(t *testing.T) {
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
	if got := kafkaproto.Batch(appendFiltered(nil, intact, last, 1)); got.NumRecords() != 1 || got.CheckCRC() != nil {
		t.Errorf("the filtered batch has %d records: %v", got.NumRecords(), got.CheckCRC())
	}
	for name, b := range map[string][]byte{"compacted": compacted, "corrupt": corrupt} {
		if !bytes.Equal(appendFiltered(nil, b, last, 1), b) {
			t.Errorf("the %s batch was changed", name)
		}
	}
}
