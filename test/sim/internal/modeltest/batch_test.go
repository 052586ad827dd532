package modeltest

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/snappy/xerial"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The layout of a record batch.
const (
	lengthEnd   = 12
	checksumEnd = 21

	codecMask         = 0x07
	codecSnappy       = 0x02
	appendTimeFlag    = 0x08
	transactionalFlag = 0x10
	controlFlag       = 0x20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// encode returns the batch in Kafka's format. A header identifies each record, because a tombstone has no value that could.
func (b *batch) encode(from identity, sequence int32) []byte {
	out := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2,
		LastOffsetDelta: int32(len(b.records) - 1), NumRecords: int32(len(b.records)),
		FirstTimestamp: b.timestamp, MaxTimestamp: b.timestamp,
		ProducerID: from.id, ProducerEpoch: from.epoch, FirstSequence: sequence,
	}
	for i, rec := range b.records {
		wire := kmsg.Record{OffsetDelta: int32(i), Key: []byte(rec.key), Value: rec.value, Headers: []kmsg.Header{{Key: rec.id}}}
		wire.Length = int32(len(wire.AppendTo(nil)) - 1)
		out.Records = wire.AppendTo(out.Records)
	}
	if b.compressed {
		out.Attributes |= codecSnappy
		out.Records = snappy.Encode(nil, out.Records)
	}
	if b.txn != nil {
		out.Attributes |= transactionalFlag
	}
	raw := out.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[lengthEnd-4:], uint32(len(raw)-lengthEnd))
	binary.BigEndian.PutUint32(raw[checksumEnd-4:], crc32.Checksum(raw[checksumEnd:], castagnoli))
	return raw
}

type fetchedBatch struct {
	kmsg.RecordBatch
	records []fetchedRecord
}

type fetchedRecord struct {
	offset    int64
	timestamp int64
	id        string
	key       string
	value     []byte
	stamped   bool // timestamp is the append time
}

func (b *fetchedBatch) next() int64     { return b.FirstOffset + int64(b.LastOffsetDelta) + 1 }
func (b *fetchedBatch) isControl() bool { return b.Attributes&controlFlag != 0 }

func (b *fetchedBatch) isAbortMarker() bool {
	return b.isControl() && len(b.records) > 0 && b.records[0].key == "\x00\x00\x00\x00"
}

// decodeBatches ignores a partial batch at the end, as consumers do.
func decodeBatches(raw []byte) ([]fetchedBatch, error) {
	var batches []fetchedBatch
	for len(raw) >= lengthEnd {
		size := lengthEnd + int(binary.BigEndian.Uint32(raw[lengthEnd-4:]))
		if size > len(raw) {
			break
		}
		var b fetchedBatch
		if err := b.decode(raw[:size]); err != nil {
			return nil, fmt.Errorf("batch at offset %d: %w", b.FirstOffset, err)
		}
		batches = append(batches, b)
		raw = raw[size:]
	}
	return batches, nil
}

func (b *fetchedBatch) decode(raw []byte) error {
	err := b.ReadFrom(raw)
	if err != nil {
		return err
	}
	if sum := crc32.Checksum(raw[checksumEnd:], castagnoli); sum != uint32(b.CRC) {
		return fmt.Errorf("checksum is %x, want %x", uint32(b.CRC), sum)
	}
	if b.Attributes < 0 || b.Attributes&codecMask&^codecSnappy != 0 {
		return fmt.Errorf("no producer has sent the attributes %#x", uint16(b.Attributes))
	}
	rest := b.Records
	if b.Attributes&codecMask == codecSnappy && b.NumRecords > 0 {
		if rest, err = xerial.Decode(rest); err != nil {
			return err
		}
	}
	for range b.NumRecords {
		var wire kmsg.Record
		if err := wire.ReadFrom(rest); err != nil {
			return err
		}
		length, n := binary.Varint(rest)
		rest = rest[n+int(length):]
		rec := fetchedRecord{
			offset:    b.FirstOffset + int64(wire.OffsetDelta),
			timestamp: b.FirstTimestamp + wire.TimestampDelta64,
			key:       string(wire.Key),
			value:     bytes.Clone(wire.Value),
		}
		if b.Attributes&appendTimeFlag != 0 {
			rec.stamped = true
			rec.timestamp = b.MaxTimestamp
		}
		if len(wire.Headers) > 0 {
			rec.id = wire.Headers[0].Key
		}
		b.records = append(b.records, rec)
	}
	return nil
}
