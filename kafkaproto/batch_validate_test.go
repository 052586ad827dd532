package kafkaproto

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

// Compressed records are checked in runs that end with the window. A fault must be found at any position.
func TestCompressionDoesNotChangeValidation(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	const now = 1700000000000
	opts := ValidateOptions{Compacted: true, Now: now, BeforeMax: 1000, AfterMax: 1000}
	valid := slices.Repeat([]Record{{Key: []byte("k"), Value: make([]byte, 1000), Timestamp: now}}, 3*windowLen/1000)
	for i := range valid {
		records := slices.Clone(valid)
		if r.IntN(2) == 0 {
			records[i].Key = nil
		} else {
			records[i].Timestamp += 1001
		}
		want := build(t, CodecNone, records...).Validate(opts)
		if got := build(t, CodecSnappy, records...).Validate(opts); got == nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("record %d: got %v, want %v", i, got, want)
		}
	}
}

func TestRecordLimitAppliesAfterTheFirstRecord(t *testing.T) {
	for _, limit := range []int{100, maxQuickRecord - 10, maxQuickRecord} {
		opts := open
		opts.MaxRecordBytes = limit
		if err := build(t, CodecLZ4, Record{}, Record{Value: make([]byte, limit)}).Validate(opts); Code(err) != ErrInvalidRecord.Num {
			t.Errorf("limit %d: %v", limit, err)
		}
	}
}
