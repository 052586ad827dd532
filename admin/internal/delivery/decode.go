package delivery

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var (
	errRecordsMismatch = errors.New("its records are malformed or do not match its header")
	errChecksum        = errors.New("its CRC does not match")
)

// decodePartition decodes one batch at a time, up to the first that is incomplete or unreadable. It reports the latter only if the position
// has reached it, so the records before it are delivered first.
func (f *fetcher) decodePartition(t *fetchTarget, part *kmsg.FetchResponseTopicPartition) {
	var aborted Aborted
	if f.decoding.IsolationLevel == kgo.ReadCommitted() {
		aborted = AbortedIn(part)
	}
	d := &batchDecoder{opts: f.decoding, decompressor: f.decompressor}
	d.opts.Topic = t.partition.Topic
	d.opts.Partition = part.Partition
	t.end = t.offset
	t.endEpoch = -1
	for rest := part.RecordBatches; len(rest) > batchMagicAt; {
		size := batchLengthEnd + int64(binary.BigEndian.Uint32(rest[batchLengthAt:]))
		if size > int64(len(rest)) {
			return
		}
		batch := rest[:size]
		rest = rest[size:]
		records, end, err := d.decode(batch, t.end, aborted.Next(batch))
		if err != nil {
			if t.end == t.offset {
				t.err = err
			}
			return
		}
		t.records = append(t.records, records...)
		t.end = end
		if d.hasHeader {
			t.endEpoch = d.header.PartitionLeaderEpoch
		}
	}
}

// batchDecoder passes single batches to kgo, and checks what kgo trusts.
type batchDecoder struct {
	opts         kgo.ProcessFetchPartitionOpts
	decompressor kgo.Decompressor

	header    kmsg.RecordBatch
	hasHeader bool // false for the older formats that Apache Kafka may hold, which it has validated
}

// decode returns the records of a batch from an offset on, and the position after them.
func (d *batchDecoder) decode(batch []byte, from int64, aborted bool) (_ []*kgo.Record, end int64, err error) {
	d.header, d.hasHeader = readHeader(batch)
	if aborted {
		if uint32(d.header.CRC) != crc32.Checksum(batch[batchCRCEnd:], castagnoli) {
			return nil, from, d.unreadable(errChecksum)
		}
		return nil, max(from, d.lastOffset()+1), nil
	}
	d.opts.Offset = from
	decoded, end := kgo.ProcessFetchPartition(d.opts, &kmsg.FetchResponseTopicPartition{Partition: d.opts.Partition, RecordBatches: batch}, d, nil)
	// kgo wraps the cause in advice to call its SetOffsets.
	return decoded.Records, end, cmp.Or(errors.Unwrap(decoded.Err), decoded.Err)
}

func readHeader(batch []byte) (header kmsg.RecordBatch, ok bool) {
	err := header.ReadFrom(batch)
	return header, err == nil && header.Magic == batchMagic
}

func (d *batchDecoder) lastOffset() int64 {
	return d.header.FirstOffset + int64(d.header.LastOffsetDelta)
}

func (d *batchDecoder) unreadable(cause error) error {
	return fmt.Errorf("cannot read the batch with offsets %d to %d: %w", d.header.FirstOffset, d.lastOffset(), cause)
}

// Decompress implements kgo.Decompressor, and compares the records with the batch's header. With message.validation=sampled, the broker may
// not have done that. kgo checks their number, but trusts their offsets.
func (d *batchDecoder) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	records, err := d.decompressor.Decompress(src, codec)
	if !d.hasHeader {
		return records, err
	}
	if err == nil {
		err = d.checkRecords(records)
	}
	if err != nil {
		return nil, d.unreadable(err)
	}
	return records, nil
}

// checkRecords checks the encoding, the number and the offsets of the records.
func (d *batchDecoder) checkRecords(records []byte) error {
	all := kbin.Reader{Src: records}
	previous := int32(-1)
	for range d.header.NumRecords {
		record := kbin.Reader{Src: all.VarintBytes()}
		record.Int8()    // attributes
		record.Varlong() // timestamp
		delta := record.Varint()
		record.VarintBytes() // key
		record.VarintBytes() // value
		for range 2 * int(record.VarintArrayLen()) {
			record.VarintBytes() // a header's key or value
		}
		if !record.Ok() || delta <= previous || delta > d.header.LastOffsetDelta {
			return errRecordsMismatch
		}
		previous = delta
	}
	if len(all.Src) > 0 {
		return errRecordsMismatch
	}
	return nil
}
