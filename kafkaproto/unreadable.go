package kafkaproto

import (
	"errors"

	"github.com/klauspost/compress/zstd"
)

// Unreadable reports whether b is a compressed batch with a valid CRC whose records cannot be read. Sampled validation lets producers
// store such a batch. All replicas have the same bytes, so readers must not treat it as corruption. Unreadable decompresses the batch.
func (b Batch) Unreadable() bool {
	_, err := b.countReadable()
	return err != nil
}

// Malformed reports whether b is unreadable for a reason that Apache Kafka's validation also rejects. Kafka has no limit on the
// decompressed size, and ignores some faults of the compressed stream after the last record.
func (b Batch) Malformed() bool {
	records, err := b.countReadable()
	overLimit := errors.Is(err, errBomb) || errors.Is(err, zstd.ErrWindowSizeExceeded) || errors.Is(err, zstd.ErrDecoderSizeExceeded)
	badTrailer := errors.Is(err, errUnpack) && records == b.NumRecords()
	return err != nil && !overLimit && !badTrailer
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
