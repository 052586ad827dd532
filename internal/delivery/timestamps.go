package delivery

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// kgo converts timestamps to nanoseconds in 64 bits, which overflows after the year 2262. Producers do write such timestamps, usually
// microseconds or nanoseconds by mistake, and a consumer must show them as they are.

// CheckTimestamp rejects a record to be written whose timestamp would overflow.
func CheckTimestamp(r *kgo.Record) error {
	const maxMillis = math.MaxInt64 / int64(time.Millisecond)
	if millis := r.Timestamp.UnixMilli(); !r.Timestamp.IsZero() && (millis > maxMillis || millis < -maxMillis) {
		return fmt.Errorf("the timestamp %d is outside the years 1678 to 2262: it must be in milliseconds", millis)
	}
	return nil
}

// MayHaveOverflowed is true for all but one in 30,000 of the timestamps that have.
func MayHaveOverflowed(r *kgo.Record) bool {
	nanos := r.Timestamp.UnixNano()
	return nanos < 0 || nanos%int64(time.Millisecond) != 0
}

// RestoreTimestamps replaces the timestamps that have overflowed with those in the batches of a partition. The records are in order.
func RestoreTimestamps(records []*kgo.Record, batches []byte, decompressor kgo.Decompressor) error {
	if !slices.ContainsFunc(records, MayHaveOverflowed) {
		return nil
	}
	// The last batch may be incomplete, and Apache Kafka may hold older formats.
	for len(records) > 0 && len(batches) > 0 {
		var batch kmsg.RecordBatch
		if batch.ReadFrom(batches) != nil || batch.Magic != batchMagic {
			break
		}
		batches = batches[batchLengthEnd+int(batch.Length):]
		for len(records) > 0 && records[0].Offset < batch.FirstOffset {
			records = records[1:]
		}
		if len(records) == 0 || records[0].Offset > batch.FirstOffset+int64(batch.LastOffsetDelta) {
			continue // the batch has none of the records, and may be unreadable
		}
		data, err := decompressor.Decompress(batch.Records, kgo.CompressionCodecType(batch.Attributes&codecBits))
		if err != nil {
			return err
		}
		for len(records) > 0 && len(data) > 0 {
			var stored kmsg.Record
			if err := stored.ReadFrom(data); err != nil {
				return err
			}
			_, prefix := binary.Varint(data)
			data = data[min(len(data), prefix+max(0, int(stored.Length))):]
			offset := batch.FirstOffset + int64(stored.OffsetDelta)
			for len(records) > 0 && records[0].Offset < offset {
				records = records[1:]
			}
			if len(records) > 0 && records[0].Offset == offset && batch.Attributes&logAppendTimeBit == 0 {
				records[0].Timestamp = time.UnixMilli(batch.FirstTimestamp + stored.TimestampDelta64)
			}
		}
	}
	return nil
}
