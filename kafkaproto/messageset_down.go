package kafkaproto

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
)

var errZstdFetch = errors.New("zstd can't be read by this version of Fetch")

// DownConvert converts record batches to a message set of magic 0 or 1 for old fetchers: Fetch v0 and v1 read magic 0, v2 and v3 read
// magic 1. Offsets and codecs stay the same. Headers are lost, and in magic 0 timestamps too. Control batches are left out, so the result
// may be empty. The caller must then read further, or the client asks for the same offset for ever.
//
// The old formats have no zstd: the set ends before the first batch that uses it. If that is the first of all, the error is
// ErrUnsupportedCompressionType. Likewise, it ends before a batch whose records cannot be read, or the error is ErrInvalidRecord.
func DownConvert(batches []byte, magic int8) ([]byte, error) {
	var out []byte
	for len(batches) > 0 {
		b, rest, err := NextBatch(batches)
		if err != nil {
			return nil, err
		}
		batches = rest
		if b.IsControl() {
			continue
		}
		next, err := downConvertBatch(out, b, magic)
		if err != nil && len(out) > 0 && (errors.Is(err, ErrUnsupportedCompressionType) || errors.Is(err, ErrInvalidRecord)) {
			return out, nil
		}
		if err != nil {
			return nil, err
		}
		out = next
	}
	return out, nil
}

// downConvertBatch appends one batch. A compressed one becomes a wrapper with the last record's offset, from which and
// the last relative one inside readers of magic 1 find the others.
func downConvertBatch(dst []byte, b Batch, magic int8) ([]byte, error) {
	codec := b.Codec()
	if codec == CodecZstd || !codec.Valid() {
		return dst, ErrUnsupportedCompressionType.With("%w", errZstdFetch)
	}
	attributes := byte(0)
	if magic > 0 && b.TimestampType() == LogAppendTime {
		attributes = attrLogAppendTime
	}
	if codec == CodecNone {
		out, _, err := appendMessages(dst, b, magic, 0, attributes)
		return out, err
	}
	base := Offset(0)
	if magic > 0 {
		base = b.BaseOffset()
	}
	packed, last, err := appendMessages(nil, b, magic, base, attributes)
	if err != nil || len(packed) == 0 {
		return dst, err
	}
	if codec == CodecLZ4 && magic == 0 {
		breakLZ4Header(packed)
	}
	wrapper := message{offset: int64(last), magic: magic, timestamp: b.MaxTimestamp(), value: packed}
	return appendMessage(dst, wrapper, attributes|byte(codec)), nil
}

// appendMessages appends the records of b as messages, with offsets relative to base. last is the last one's own offset.
// If b is compressed, dst must be empty, and the result is compressed too.
func appendMessages(dst []byte, b Batch, magic int8, base Offset, attributes byte) (out []byte, last Offset, err error) {
	limit := len(dst) + inMemoryLimit(len(b))
	it := iteratorOf(b, func(r Record) error {
		if len(dst) > limit {
			return ErrInvalidRecord.With("%w", errBomb)
		}
		m := message{offset: int64(r.Offset - base), magic: magic, timestamp: r.Timestamp, key: r.Key, value: r.Value}
		dst, last = appendMessage(dst, m, attributes), r.Offset
		return nil
	})
	it.withoutHeaders = true
	it.limit = limit
	it.finish = func() (err error) {
		if b.Codec() != CodecNone && len(dst) > 0 {
			dst, err = Compress(b.Codec(), nil, dst)
		}
		return err
	}
	err = it.run()
	return dst, last, err
}

// appendMessage appends one message with its CRC.
func appendMessage(dst []byte, m message, attributes byte) []byte {
	start := len(dst)
	dst = binary.BigEndian.AppendUint64(dst, uint64(m.offset))
	dst = append(dst, 0, 0, 0, 0, 0, 0, 0, 0) // size and crc, known at the end
	dst = append(dst, byte(m.magic), attributes)
	if m.magic > 0 {
		dst = binary.BigEndian.AppendUint64(dst, uint64(m.timestamp))
	}
	dst = appendNullableInt32Bytes(dst, m.key)
	dst = appendNullableInt32Bytes(dst, m.value)
	p := dst[start:]
	binary.BigEndian.PutUint32(p[8:], uint32(len(p)-messagePrefixLen))
	binary.BigEndian.PutUint32(p[12:], crc32.ChecksumIEEE(p[16:]))
	return dst
}

func appendNullableInt32Bytes(dst, b []byte) []byte {
	if b == nil {
		return binary.BigEndian.AppendUint32(dst, 0xffffffff)
	}
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(b)))
	return append(dst, b...)
}
