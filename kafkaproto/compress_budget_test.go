package kafkaproto

import (
	"errors"
	"testing"
)

func TestLargeRecordsHoldTheDecompressionBudget(t *testing.T) {
	builder := NewBuilder()
	builder.Append(Record{Timestamp: 7, Value: make([]byte, 17<<20)})
	for _, builder.Codec = range []Codec{CodecGzip, CodecSnappy, CodecLZ4, CodecZstd} {
		b, err := builder.Batch()
		if err != nil {
			t.Fatal(err)
		}
		expect := func(large int) func(Record) error {
			return func(r Record) error {
				if r.Timestamp != 7 || len(mediumSlots) != 1 || len(largeSlot) != large {
					t.Errorf("%v: timestamp %d, with %d medium and %d large slots", b.Codec(), r.Timestamp, len(mediumSlots), len(largeSlot))
				}
				return nil
			}
		}
		if err := errors.Join(Records(b, expect(1)), RecordTimestamps(b, expect(0))); err != nil {
			t.Error(err)
		}
		if _, err := Rebuild(nil, b, CodecNone, 0); !errors.Is(err, errBomb) {
			t.Errorf("%v: Rebuild: %v", b.Codec(), err)
		}
		if len(mediumSlots)+len(largeSlot) != 0 {
			t.Fatalf("%v: a slot was not released", b.Codec())
		}
	}
}
