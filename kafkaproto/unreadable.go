package kafkaproto

import (
	"bytes"
	"errors"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

// Unreadable reports whether b is a compressed batch with a valid CRC whose records cannot be read. Sampled validation lets producers
// store such a batch. All replicas have the same bytes, so readers must not treat it as corruption. Unreadable decompresses the batch.
func (b Batch) Unreadable() bool {
	_, err := b.countReadable()
	return err != nil
}

// Malformed reports whether b is unreadable for a reason that Apache Kafka's validation also rejects. Kafka has no limit on the
// decompressed size or on gzip's file name, reads any negative length as null, and ignores some faults of the compressed stream after
// the last record.
func (b Batch) Malformed() bool {
	records, err := b.countReadable()
	overLimit := errors.Is(err, errBomb) || errors.Is(err, zstd.ErrWindowSizeExceeded) || errors.Is(err, zstd.ErrDecoderSizeExceeded)
	longName := errors.Is(err, gzip.ErrHeader) && hasGzipMagic(b.RecordBytes())
	badTrailer := records == b.NumRecords() && (errors.Is(err, errUnpack) || b.Codec() == CodecLZ4 && exceedsLZ4Frame(b.RecordBytes()))
	return err != nil && !overLimit && !longName && !badTrailer && !errors.Is(err, errNullLength)
}

// hasGzipMagic reports whether src begins as a gzip stream. A header error may then be the decoder's limit of 511 bytes on the file name
// or the comment of any member.
func hasGzipMagic(src []byte) bool { return bytes.HasPrefix(src, []byte("\x1f\x8b\x08")) }

// exceedsLZ4Frame reports whether src continues after its first frame, where Kafka stops reading.
func exceedsLZ4Frame(src []byte) bool {
	_, err := checkLZ4Frame(src)
	return errors.Is(err, errLZ4Trailing)
}

// countReadable counts the records before the first error. It skips a batch that is uncompressed or corrupt.
func (b Batch) countReadable() (records int32, err error) {
	if b.Codec() == CodecNone || !b.Codec().Valid() || b.CheckCRC() != nil {
		return 0, nil
	}
	err = RecordTimestamps(b, func(Record) error {
		records++
		return nil
	})
	return records, err
}
