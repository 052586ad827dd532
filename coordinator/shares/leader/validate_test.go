package leader

import (
	"testing"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/badbatch"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

func TestBatchesAreValidatedOnceAndOnlyIfNeeded(t *testing.T) {
	good, bad := badbatch.Good(1), badbatch.Unreadable(1)["garbage"]
	var v validator
	for _, step := range []struct {
		name     string
		batches  [][]byte
		below    kafkaproto.Offset
		remain   int
		rejected bool // the first batch
	}{
		{"validated on append", [][]byte{good, bad, good}, 0, 3, false},
		{"malformed", [][]byte{bad, good, good}, 9, 1, true},
		{"too large to check", [][]byte{badbatch.Bomb(1), good, good}, 9, 1, false},
		{"one older batch", [][]byte{good, bad, good}, 3, 3, false},
		{"an unreadable older batch", [][]byte{good, bad, good}, 6, 1, false},
		{"it is not remembered as readable", [][]byte{good, bad, good}, 9, 1, false},
		{"the first batch is not read again", [][]byte{bad, good, good}, 9, 3, false},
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
		if err != nil || len(f.batches) != step.remain || f.batches[0].Skip != step.rejected {
			t.Errorf("%s: %+v, %v", step.name, f.logBatches(), err)
		}
	}
}
