package partition

import (
	"errors"
	"io"
	"math"
	"time"

	"github.com/streambus/streambus/internal/system/resources"
	"github.com/streambus/streambus/kafkaproto"
)

// produceOneBatch is the first version of Produce that requires exactly one batch per partition. produceZstd is the
// first that allows zstd.
const (
	produceOneBatch = 3
	produceZstd     = 7
)

// validate checks the batches of a request against the topic's settings, like Kafka's LogValidator. It returns the
// bytes to append, which are the request's own unless a batch had to be rebuilt.
func (t *topicSettings) validate(r *AppendRequest, now kafkaproto.Timestamp) ([]byte, error) {
	if r.Client && r.Version >= produceOneBatch {
		batch, err := kafkaproto.SingleBatch(r.Records)
		if err != nil {
			return nil, singleBatchError(err)
		}
		r.Records = batch
	}
	opts := t.validateOptions(r, now)
	var rebuilt []byte                             // replaces the records; nil until a batch had to be rebuilt
	for at := 0; at < len(r.Records) || at == 0; { // at == 0: empty records fail in NextBatch
		batch, _, err := kafkaproto.NextBatch(r.Records[at:])
		if err != nil {
			return nil, err
		}
		var checked kafkaproto.Batch
		if r.Client && t.expensive(batch) {
			resources.Compute(len(batch), func() { checked, err = t.validateBatch(batch, &opts) })
		} else {
			checked, err = t.validateBatch(batch, &opts)
		}
		if err != nil {
			return nil, err
		}
		if len(batch) == len(r.Records) { // a rebuilt batch may be large, so it is not copied again
			rebuilt = checked
			break
		}
		if &checked[0] != &batch[0] && rebuilt == nil {
			rebuilt = append(make([]byte, 0, len(r.Records)), r.Records[:at]...)
		}
		if rebuilt != nil {
			rebuilt = append(rebuilt, checked...)
		}
		at += len(batch)
	}
	if rebuilt == nil {
		rebuilt = r.Records
	}
	if len(rebuilt) > t.segmentBytes() {
		return nil, kafkaproto.ErrRecordListTooLarge.With("%d bytes exceed segment.bytes, %d", len(rebuilt), t.config.SegmentBytes)
	}
	return rebuilt, nil
}

// expensiveBytes is the size from which validating an uncompressed batch costs much more than a goroutine switch.
const expensiveBytes = 128 << 10

// expensive reports whether validating a batch must queue for a processor. The queue also bounds the memory for decompression.
func (t *topicSettings) expensive(b kafkaproto.Batch) bool {
	return len(b) >= expensiveBytes || b.Codec() != kafkaproto.CodecNone || !t.keepCodec && t.codec != kafkaproto.CodecNone
}

// validateBatch validates a batch and returns it in the form to append. It rebuilds the batch if the topic's
// compression differs from the producer's, or if the offset deltas of its records are not 0, 1, 2 and so on. Some
// clients leave all deltas 0, which Kafka accepts. Without the rebuild, consumers would see the same offset for all
// records.
func (t *topicSettings) validateBatch(b kafkaproto.Batch, opts *kafkaproto.ValidateOptions) (kafkaproto.Batch, error) {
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
func (t *topicSettings) rebuild(b kafkaproto.Batch, codec kafkaproto.Codec) (kafkaproto.Batch, error) {
	rebuilt, err := kafkaproto.Rebuild(nil, b, codec, t.config.MaxMessageBytes)
	if err != nil {
		return nil, err
	}
	if n, limit := len(rebuilt), t.config.MaxMessageBytes; limit > 0 && n > limit {
		return nil, kafkaproto.ErrMessageTooLarge.With("record batch of %d bytes, recompressed with %s, is larger than max.message.bytes, %d", n, codec, limit)
	}
	return rebuilt, nil
}

// singleBatchError maps the error for an incomplete first batch to INVALID_RECORD, as in Kafka.
func singleBatchError(err error) error {
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return kafkaproto.ErrInvalidRecord.With("no complete record batch: %w", err)
	}
	return err
}

func (t *topicSettings) validateOptions(r *AppendRequest, now kafkaproto.Timestamp) kafkaproto.ValidateOptions {
	opts := kafkaproto.ValidateOptions{
		Compacted: t.config.CleanupCompact, Now: now, Inspector: r.inspector,
		BeforeMax: timestampLimitMillis(t.config.TimestampBeforeMax), AfterMax: timestampLimitMillis(t.config.TimestampAfterMax),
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

// timestampLimitMillis converts a limit on timestamps to milliseconds.
func timestampLimitMillis(d time.Duration) int64 {
	if d == math.MaxInt64 {
		return kafkaproto.NoTimestampLimit
	}
	return d.Milliseconds()
}

func (t *topicSettings) segmentBytes() int {
	if t.config.SegmentBytes <= 0 {
		return math.MaxInt
	}
	return int(t.config.SegmentBytes)
}

// recordErrors returns the per-record errors in err, for clients that display them (KIP-467).
func recordErrors(err error) []kafkaproto.RecordError {
	var e *kafkaproto.RecordErrors
	if errors.As(err, &e) {
		return e.Records
	}
	return nil
}
