package partition

import (
	"errors"
	"io"
	"math"
	"time"

	"github.com/streambus/streambus/internal/resources"
	"github.com/streambus/streambus/kafkaproto"
)

// produceOneBatch and produceZstd are the first versions of Produce that demand exactly one batch for a partition, and
// that may carry zstd.
const (
	produceOneBatch = 3
	produceZstd     = 7
)

// validate checks the batches of a request against the topic's settings, and returns them as they are to be appended:
// the same bytes, or new ones if a batch had to be rebuilt.
func (t *topic) validate(r *AppendRequest, now kafkaproto.Timestamp) ([]byte, error) {
	if r.Client && r.Version >= produceOneBatch {
		batch, err := kafkaproto.SingleBatch(r.Records)
		if err != nil {
			return nil, noBatch(err)
		}
		r.Records = batch
	}
	opts := t.validateOptions(r, now)
	var anew []byte // replaces the records; nil until a batch had to be rebuilt
	for at := 0; at < len(r.Records) || at == 0; {
		batch, _, err := kafkaproto.NextBatch(r.Records[at:])
		if err != nil {
			return nil, err
		}
		var checked kafkaproto.Batch
		if r.Client && t.expensive(batch) {
			resources.Compute(func() { checked, err = t.validateBatch(batch, &opts) })
		} else {
			checked, err = t.validateBatch(batch, &opts)
		}
		if err != nil {
			return nil, err
		}
		if &checked[0] != &batch[0] && anew == nil {
			anew = append(make([]byte, 0, len(r.Records)), r.Records[:at]...)
		}
		if anew != nil {
			anew = append(anew, checked...)
		}
		at += len(batch)
	}
	if anew == nil {
		anew = r.Records
	}
	if len(anew) > t.segmentBytes() {
		return nil, kafkaproto.ErrRecordListTooLarge.With("%d bytes exceed segment.bytes, %d", len(anew), t.config.SegmentBytes)
	}
	return anew, nil
}

// expensiveBytes is the size from which validating an uncompressed batch costs much more than a goroutine switch.
const expensiveBytes = 128 << 10

// expensive reports whether validating a batch must queue for a processor. The queue also bounds the memory for decompression.
func (t *topic) expensive(b kafkaproto.Batch) bool {
	return len(b) >= expensiveBytes || b.Codec() != kafkaproto.CodecNone || !t.keepCodec && t.codec != kafkaproto.CodecNone
}

// validateBatch returns the batch as it is to be appended. It is rebuilt if the topic has another compression than the producer, or if
// the offset deltas of its records are not 0, 1, 2 and so on. Some clients leave all of them 0, which Kafka accepts; consumers would see
// the same offset for all records.
func (t *topic) validateBatch(b kafkaproto.Batch, opts *kafkaproto.ValidateOptions) (kafkaproto.Batch, error) {
	codec := t.codec
	if t.keepCodec || opts.Internal {
		codec = b.Codec()
	}
	err := b.Validate(*opts)
	if errors.Is(err, kafkaproto.ErrOffsetDeltas) && !opts.Internal {
		if b, err = t.rebuild(b, b.Codec()); err == nil {
			err = b.Validate(*opts)
		}
	}
	if err != nil || b.Codec() == codec {
		return b, err
	}
	return t.rebuild(b, codec)
}

// rebuild encodes a batch again, in new memory. The result must not exceed max.message.bytes either.
func (t *topic) rebuild(b kafkaproto.Batch, codec kafkaproto.Codec) (kafkaproto.Batch, error) {
	anew, err := kafkaproto.Rebuild(nil, b, codec)
	if err != nil {
		return nil, err
	}
	if n, limit := len(anew), t.config.MaxMessageBytes; limit > 0 && n > limit {
		return nil, kafkaproto.ErrMessageTooLarge.With("record batch of %d bytes, recompressed with %s, is larger than max.message.bytes, %d", n, codec, limit)
	}
	return anew, nil
}

// noBatch turns the error for an incomplete first batch into INVALID_RECORD, as in Kafka.
func noBatch(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return kafkaproto.ErrInvalidRecord.With("no complete record batch: %w", err)
	}
	return err
}

func (t *topic) validateOptions(r *AppendRequest, now kafkaproto.Timestamp) kafkaproto.ValidateOptions {
	opts := kafkaproto.ValidateOptions{
		Compacted: t.config.CleanupCompact, Now: now, Inspector: r.inspector,
		BeforeMax: window(t.config.TimestampBeforeMax), AfterMax: window(t.config.TimestampAfterMax),
	}
	if t.logAppendTime {
		opts.TimestampType = kafkaproto.LogAppendTime
	}
	if r.Client {
		opts.MaxBytes, opts.MaxRecordBytes, opts.NoZstd = t.config.MaxMessageBytes, t.config.MaxDecompressedMessageBytes, r.Version < produceZstd
	} else {
		opts.Internal = true
	}
	return opts
}

// window converts a limit on timestamps to milliseconds.
func window(d time.Duration) int64 {
	if d == math.MaxInt64 {
		return kafkaproto.NoTimestampLimit
	}
	return d.Milliseconds()
}

func (t *topic) segmentBytes() int {
	if t.config.SegmentBytes <= 0 {
		return math.MaxInt
	}
	return int(t.config.SegmentBytes)
}

// recordErrors returns the errors of single records that err contains, for clients that show them (KIP-467).
func recordErrors(err error) []kafkaproto.RecordError {
	var e *kafkaproto.RecordErrors
	if errors.As(err, &e) {
		return e.Records
	}
	return nil
}
