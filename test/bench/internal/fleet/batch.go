package fleet

import (
	"encoding/binary"
	"hash/crc32"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/bench"
)

const (
	valueBytes      = 500
	recordsPerKB    = 1000 / valueBytes
	maxBatchRecords = 63 // so that an offset delta has one byte

	// Positions in an encoded batch.
	lengthAt, lengthEnd = 8, 12
	crcAt, crcEnd       = 17, 21
)

// stamp is the last eight bytes of a batch's last value: the nanoseconds from origin until its request was due, or one of the constants.
type stamp int64

const (
	untimed   stamp = -1
	endMarker stamp = -2

	stampBytes = 8
)

var (
	origin     = time.Now()
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	values     = bench.DistinctValues(maxBatchRecords * valueBytes)() // one after the other
)

// appendBatch appends an uncompressed batch of at most maxBatchRecords.
func appendBatch(dst []byte, producerID int64, sequence int32, records int, s stamp) []byte {
	start, now := len(dst), time.Now().UnixMilli()
	header := kmsg.RecordBatch{
		Magic: 2, PartitionLeaderEpoch: -1, FirstTimestamp: now, MaxTimestamp: now,
		ProducerID: producerID, FirstSequence: sequence, LastOffsetDelta: int32(records - 1), NumRecords: int32(records),
	}
	dst = header.AppendTo(dst)
	const recordOverhead = 7 // two bytes for the value's length, one for each other field
	for i := range records {
		record := kmsg.Record{Length: valueBytes + recordOverhead, OffsetDelta: int32(i), Value: values[i*valueBytes:][:valueBytes]}
		dst = record.AppendTo(dst)
	}
	batch := dst[start:]
	binary.BigEndian.PutUint64(stampField(batch), uint64(s))
	binary.BigEndian.PutUint32(batch[lengthAt:], uint32(len(batch)-lengthEnd))
	binary.BigEndian.PutUint32(batch[crcAt:], checksum(batch))
	return dst
}

// stampField returns the end of the last value. Only the record's header count follows it.
func stampField(batch []byte) []byte { return batch[len(batch)-1-stampBytes:] }

func checksum(batch []byte) uint32 { return crc32.Checksum(batch[crcEnd:], castagnoli) }
