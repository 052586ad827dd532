package kafkaproto

import (
	"bytes"
	"encoding/binary"
)

// Recompress returns a copy of b with its records compressed by another codec. b must have passed validation. Its records are decompressed
// in memory, up to MaxDecompressed.
//
// Deprecated: Use [Records] and a [Builder], or [Decompress] and [Compress].
func Recompress(b Batch, codec Codec) (Batch, error) {
	if b.Codec() == codec {
		return bytes.Clone(b), nil
	}
	plain, err := Decompress(b.Codec(), nil, b[BatchHeaderLen:], MaxDecompressed)
	if err != nil {
		return nil, ErrInvalidRecord.With("decompressing records: %w", err)
	}
	out, err := Compress(codec, bytes.Clone(b[:BatchHeaderLen]), plain)
	if err != nil {
		return nil, err
	}
	next := Batch(out)
	binary.BigEndian.PutUint32(next[8:], uint32(len(next)-lengthEnd))
	next[22] = next[22]&^attrCodecMask | byte(codec)
	next.stampCRC()
	return next, nil
}
