package bench

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// batchHeader is the length of a version 2 batch's fixed part.
const batchHeader = 61

// encodeBatch builds a record batch of version 2 with n records of size bytes each and no producer id, so that the same
// bytes may be sent any number of times. Values are capital letters, different in each record, as those of Kafka's own
// producer-perf-test are: they compress to about six tenths.
func encodeBatch(n, size int, codec string, now time.Time) ([]byte, error) {
	return wrapRecords(n, encodeRecords(n, size), codec, now)
}

// batch builds the batch that Produce sends.
func (o *ProduceOptions) batch(now time.Time) ([]byte, error) {
	if len(o.Values) == 0 {
		return encodeBatch(o.BatchRecords, o.RecordSize, o.Compression, now)
	}
	var records []byte
	for i, value := range o.Values {
		records = appendRecord(records, i, value)
	}
	return wrapRecords(len(o.Values), records, o.Compression, now)
}

// wrapRecords makes a batch of n encoded records.
func wrapRecords(n int, records []byte, codec string, now time.Time) ([]byte, error) {
	attributes, records, err := compress(codec, records)
	if err != nil {
		return nil, err
	}
	b := make([]byte, batchHeader, batchHeader+len(records))
	be := binary.BigEndian
	be.PutUint32(b[8:], uint32(batchHeader-12+len(records)))
	be.PutUint32(b[12:], 0xffffffff) // leader epoch: -1, the broker sets it
	b[16] = 2                        // magic
	be.PutUint16(b[21:], attributes)
	be.PutUint32(b[23:], uint32(n-1)) // last offset delta
	be.PutUint64(b[27:], uint64(now.UnixMilli()))
	be.PutUint64(b[35:], uint64(now.UnixMilli()))
	be.PutUint64(b[43:], ^uint64(0)) // producer id, epoch and base sequence: -1
	be.PutUint16(b[51:], ^uint16(0))
	be.PutUint32(b[53:], ^uint32(0))
	be.PutUint32(b[57:], uint32(n))
	b = append(b, records...)
	be.PutUint32(b[17:], crc32.Checksum(b[21:], castagnoli))
	return b, nil
}

func encodeRecords(n, size int) []byte {
	random := rand.New(rand.NewPCG(1, 2)) // a fixed seed, so that every run has the same load
	var all []byte
	value := make([]byte, size)
	for i := range n {
		for j := range value {
			value[j] = 'A' + byte(random.IntN(26))
		}
		all = appendRecord(all, i, value)
	}
	return all
}

// DistinctValues returns a source of values that do not repeat within a batch, so that a broker cannot pack them either.
// The values share memory, and must not be changed. The source is not safe for concurrent use.
func DistinctValues(size int) (next func() []byte) {
	const period = 1 << 20
	letters, at := encodeRecords(1, period+size), 0
	return func() []byte {
		at = (at + size) % period
		return letters[at:][:size:size]
	}
}

func appendRecord(dst []byte, offsetDelta int, value []byte) []byte {
	head := make([]byte, 2, 32) // attributes and timestamp delta
	head = binary.AppendVarint(head, int64(offsetDelta))
	head = binary.AppendVarint(head, -1) // no key
	head = binary.AppendVarint(head, int64(len(value)))
	dst = binary.AppendVarint(dst, int64(len(head)+len(value)+1))
	dst = append(append(dst, head...), value...)
	return append(dst, 0) // no headers
}

// compress returns the bits of the batch's attributes that name the codec.
func compress(codec string, src []byte) (uint16, []byte, error) {
	var c kgo.CompressionCodec
	switch codec {
	case "none":
		return 0, src, nil
	case "gzip":
		c = kgo.GzipCompression()
	case "snappy":
		c = kgo.SnappyCompression()
	case "lz4":
		c = kgo.Lz4Compression()
	case "zstd":
		c = kgo.ZstdCompression()
	default:
		return 0, nil, fmt.Errorf("unknown compression %q", codec)
	}
	compressor, err := kgo.DefaultCompressor(c)
	if err != nil {
		return 0, nil, err
	}
	out, kind := compressor.Compress(new(bytes.Buffer), src)
	return uint16(kind), bytes.Clone(out), nil
}

// countRecords counts the records in b by the headers of the batches. Brokers may cut off the last batch, which is not counted. next is the
// offset after the last complete batch, or -1.
func countRecords(b []byte) (records int64, next int64) {
	next = -1
	for batch, rest := cutBatch(b); batch != nil; batch, rest = cutBatch(rest) {
		records += batchRecords(batch)
		next = batchNext(batch)
	}
	return records, next
}

// cutBatch splits off the first batch. It is nil if no batch is complete.
func cutBatch(b []byte) (batch, rest []byte) {
	if len(b) < batchHeader {
		return nil, nil
	}
	size := int(int32(binary.BigEndian.Uint32(b[8:]))) + 12
	if size < batchHeader || size > len(b) || b[16] != 2 {
		return nil, nil
	}
	return b[:size], b[size:]
}

func batchRecords(batch []byte) int64 { return int64(int32(binary.BigEndian.Uint32(batch[57:]))) }

// batchNext returns the offset after a batch.
func batchNext(batch []byte) int64 {
	return int64(binary.BigEndian.Uint64(batch)) + int64(int32(binary.BigEndian.Uint32(batch[23:]))) + 1
}
