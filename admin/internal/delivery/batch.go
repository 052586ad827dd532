package delivery

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The layout of a record batch.
const (
	batchMagic       = 2
	batchLengthAt    = 8
	batchLengthEnd   = 12 // the length counts the bytes after this; the leader epoch follows
	batchMagicAt     = 16
	batchCRCEnd      = 21 // the CRC covers the bytes after this
	batchHeaderBytes = 61
	transactionalBit = 0x10
	controlBit       = 0x20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// contentBytes is the encoded size of a record's key, value and headers.
func contentBytes(r *kgo.Record) int {
	field := func(length int) int { return kbin.VarintLen(int32(length)) + length }
	size := field(len(r.Key)) + field(len(r.Value)) + kbin.VarintLen(int32(len(r.Headers)))
	for _, h := range r.Headers {
		size += field(len(h.Key)) + field(len(h.Value))
	}
	return size
}

// recordBodyBytes is the size of the record with an index in a batch, without its length prefix.
func recordBodyBytes(e *entry, index int, firstTimestamp int64) int {
	return 1 + kbin.VarlongLen(e.timestamp-firstTimestamp) + kbin.VarintLen(int32(index)) + e.size
}

func recordBytes(e *entry, index int, firstTimestamp int64) int {
	body := recordBodyBytes(e, index, firstTimestamp)
	return kbin.VarintLen(int32(body)) + body
}

// batchBytes is the size of a batch before compression.
func batchBytes(entries []*entry) int {
	size := batchHeaderBytes
	for i, e := range entries {
		size += recordBytes(e, i, entries[0].timestamp)
	}
	return size
}

// encodeBatch compresses only if that saves space. compressor may be nil.
func encodeBatch(entries []*entry, producer producerID, sequence int32, compressor kgo.Compressor) []byte {
	header := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: batchMagic, LastOffsetDelta: int32(len(entries) - 1), NumRecords: int32(len(entries)),
		FirstTimestamp: entries[0].timestamp, MaxTimestamp: entries[0].timestamp,
		ProducerID: producer.id, ProducerEpoch: producer.epoch, FirstSequence: sequence,
	}
	data := make([]byte, batchHeaderBytes, batchBytes(entries))
	for i, e := range entries {
		header.MaxTimestamp = max(header.MaxTimestamp, e.timestamp)
		data = kbin.AppendVarint(data, int32(recordBodyBytes(e, i, header.FirstTimestamp)))
		data = append(data, 0) // attributes
		data = kbin.AppendVarlong(data, e.timestamp-header.FirstTimestamp)
		data = kbin.AppendVarint(data, int32(i))
		data = kbin.AppendVarintBytes(data, e.record.Key)
		data = kbin.AppendVarintBytes(data, e.record.Value)
		data = kbin.AppendVarint(data, int32(len(e.record.Headers)))
		for _, h := range e.record.Headers {
			data = kbin.AppendVarintString(data, h.Key)
			data = kbin.AppendVarintBytes(data, h.Value)
		}
	}
	if compressor != nil {
		records := data[batchHeaderBytes:]
		if compressed, codec := compressor.Compress(new(bytes.Buffer), records); codec > 0 && len(compressed) < len(records) {
			data = append(data[:batchHeaderBytes], compressed...)
			header.Attributes = int16(codec)
		}
	}
	header.Length = int32(len(data) - batchLengthEnd)
	header.AppendTo(data[:0])
	binary.BigEndian.PutUint32(data[batchCRCEnd-crc32.Size:], crc32.Checksum(data[batchCRCEnd:], castagnoli))
	return data
}
