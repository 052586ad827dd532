package delivery

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// checkingDecompressor compares the records of each compressed batch with the batch's header. With message.validation=sampled, the broker
// may not have done that, and kgo trusts both: it would move to the offset that a record claims, drop records beyond the count, and fetch
// a batch with too few records for ever, all without an error.
type checkingDecompressor struct {
	kgo.Decompressor
	batches []byte // of one partition's response, after the last one that kgo has decompressed
}

// Decompress relies on kgo to pass parts of the response, in order.
func (d *checkingDecompressor) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	records, err := d.Decompressor.Decompress(src, codec)
	for len(src) > 0 {
		var batch kmsg.RecordBatch
		if batch.ReadFrom(d.batches) != nil || batch.Magic != batchMagic { // Apache Kafka may hold older formats, which it has validated
			break
		}
		d.batches = d.batches[batchLengthEnd+int(batch.Length):]
		if len(batch.Records) == 0 || &batch.Records[0] != &src[0] {
			continue
		}
		if err == nil {
			err = checkRecords(&batch, records)
		}
		if err != nil {
			return nil, fmt.Errorf("cannot read the batch with offsets %d to %d: %w", batch.FirstOffset, batch.FirstOffset+int64(batch.LastOffsetDelta), err)
		}
		break
	}
	return records, err
}

var errRecordsMismatch = errors.New("its records are malformed or do not match its header")

// checkRecords checks the encoding, the number and the offsets of a batch's decompressed records.
func checkRecords(batch *kmsg.RecordBatch, records []byte) error {
	all := kbin.Reader{Src: records}
	previous := int32(-1)
	for range batch.NumRecords {
		record := kbin.Reader{Src: all.VarintBytes()}
		record.Int8()    // attributes
		record.Varlong() // timestamp
		delta := record.Varint()
		record.VarintBytes() // key
		record.VarintBytes() // value
		for range 2 * int(record.VarintArrayLen()) {
			record.VarintBytes() // a header's key or value
		}
		if !record.Ok() || delta <= previous || delta > batch.LastOffsetDelta {
			return errRecordsMismatch
		}
		previous = delta
	}
	if len(all.Src) > 0 {
		return errRecordsMismatch
	}
	return nil
}
