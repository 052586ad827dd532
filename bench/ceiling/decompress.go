package main

import (
	"sync"

	"github.com/streambus/streambus/kafkaproto"
)

var decompressed = sync.Pool{New: func() any {
	buf := make([]byte, 0, 256<<10)
	return &buf
}}

// decompressOnly checks a batch's CRC and decompresses it. It neither parses nor stores the records.
func decompressOnly(records []byte) error {
	b, err := kafkaproto.SingleBatch(records)
	if err != nil {
		return err
	}
	if err := b.CheckCRC(); err != nil || b.Codec() == kafkaproto.CodecNone {
		return err
	}
	buf := decompressed.Get().(*[]byte)
	defer decompressed.Put(buf)
	*buf, err = kafkaproto.Decompress(b.Codec(), (*buf)[:0], b.RecordBytes(), kafkaproto.MaxDecompressed)
	return err
}
