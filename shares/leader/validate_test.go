package leader

import (
	"slices"
	"testing"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/testing/badbatch"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

func TestBatchesAreValidatedOnceAndOnlyIfNeeded(t *testing.T) {
	good, bad := badbatch.Good(1), badbatch.Unreadable(1)["garbage"]
	compacted, err := kafkaproto.Batch(good).AppendFiltered(nil, []bool{true, false, true}, kafkaproto.NoTimestamp)
	if err != nil {
		t.Fatal(err)
	}
	var v validator
	for _, step := range []struct {
		name        string
		batches     [][]byte
		below       kafkaproto.Offset
		unvalidated []bool // of the batches that remain
	}{
		{"first delivery", [][]byte{good, bad, good}, 0, []bool{true, true, false}},
		{"redelivery of one batch", [][]byte{good, bad, good}, 3, []bool{false, true, false}},
		{"redelivery of all", [][]byte{good, bad, good}, 9, []bool{false, false}},
		{"real gaps", [][]byte{good, bad, compacted}, 0, []bool{false, false}},
		{"the first batch is not read again", [][]byte{bad, good, good}, 9, []bool{false, false, false}},
	} {
		var data []byte
		for i, batch := range step.batches {
			kafkaproto.Batch(batch).SetBaseOffset(kafkaproto.Offset(i * badbatch.Offsets))
			data = append(data, batch...)
		}
		f := scanResult{Read: log.ReadOf([]env.Span{env.InMemory(data, 0, len(data))}, 9, nil)}
		if err := f.scan(scanLimit{records: 10, upTo: 10}); err != nil {
			t.Fatal(err)
		}
		err := v.validate(&f, step.below)
		if err != nil || !slices.EqualFunc(f.batches, step.unvalidated, func(b batchAt, want bool) bool { return b.Unvalidated == want }) {
			t.Errorf("%s: %+v, %v", step.name, f.logBatches(), err)
		}
	}
}
