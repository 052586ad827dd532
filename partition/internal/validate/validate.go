// Package validate checks the batches of an append against a topic's configs, like Kafka's LogValidator, and recompresses them if the topic
// requires it. It knows no replica, so leaders and gateways share it. The log checks producers' sequence numbers. Start at Rules.Validate.
package validate

import (
	"errors"
	"io"
	"math"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/resources"
	"github.com/streambus/streambus/kafkaproto"
)

// produceOneBatch is the first version of Produce that requires exactly one batch per partition. produceZstd is the
// first that allows zstd.
const (
	produceOneBatch = 3
	produceZstd     = 7
)

// Rules are what a topic requires of its batches. They are immutable.
type Rules struct {
	base         kafkaproto.ValidateOptions // for a client's request
	segmentBytes int64
	codec        kafkaproto.Codec // the compression of stored batches
	keepCodec    bool             // keep the producer's compression instead (compression.type=producer)
}

// NewRules returns the rules of a topic. logAppendTime replaces its message.timestamp.type.
func NewRules(c *config.TopicConfig, logAppendTime bool) Rules {
	t := Rules{segmentBytes: c.SegmentBytes, codec: kafkaproto.CodecNone, base: kafkaproto.ValidateOptions{
		Compacted: c.CleanupCompact, MaxBytes: c.MaxMessageBytes, MaxRecordBytes: c.MaxDecompressedMessageBytes,
		BeforeMax: timestampLimitMillis(c.TimestampBeforeMax), AfterMax: timestampLimitMillis(c.TimestampAfterMax),
	}}
	if logAppendTime {
		t.base.TimestampType = kafkaproto.LogAppendTime
	}
	if c.CompressionType != "uncompressed" {
		codec, ok := kafkaproto.ParseCodec(c.CompressionType)
		t.codec, t.keepCodec = codec, !ok // compression.type=producer is not a codec
	}
	return t
}

// KeepsCodec reports whether batches keep the producer's compression.
func (t *Rules) KeepsCodec() bool { return t.keepCodec }

// Request holds the batches of one append. Client and Version are as in partition.AppendRequest.
type Request struct {
	Records   []byte
	Client    bool
	Version   int16
	Now       kafkaproto.Timestamp
	Inspector kafkaproto.RecordInspector // may be nil
}

// Validate returns the bytes to append, which are the request's own unless a batch had to be rebuilt. If the request may have only one batch,
// it first trims r.Records to that.
func (t *Rules) Validate(r *Request) ([]byte, error) {
	if r.Client && r.Version >= produceOneBatch {
		batch, err := kafkaproto.SingleBatch(r.Records)
		if err != nil {
			return nil, singleBatchError(err)
		}
		r.Records = batch
	}
	opts := t.options(r)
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
	if err := t.CheckSize(len(rebuilt)); err != nil {
		return nil, err
	}
	return rebuilt, nil
}

// CheckSize rejects an append that exceeds segment.bytes.
func (t *Rules) CheckSize(bytes int) error {
	if t.segmentBytes > 0 && int64(bytes) > t.segmentBytes {
		return kafkaproto.ErrRecordListTooLarge.With("%d bytes exceed segment.bytes, %d", bytes, t.segmentBytes)
	}
	return nil
}

// Skippable returns the request's batch, and whether its header allows storing it without a look at its records.
func (t *Rules) Skippable(r *Request) (kafkaproto.Batch, bool) {
	b, err := kafkaproto.SingleBatch(r.Records)
	if err != nil || r.Version < produceOneBatch || b.Codec() == kafkaproto.CodecNone || (!t.keepCodec && b.Codec() != t.codec) {
		return nil, false
	}
	return b, t.CheckSize(len(b)) == nil && b.HasPlausibleHeader(t.options(r))
}

// ExpensiveBytes is the size from which validating an uncompressed batch costs much more than a goroutine switch.
const ExpensiveBytes = 128 << 10

// expensive reports whether validating a batch must queue for a processor. The queue also bounds the memory for decompression.
func (t *Rules) expensive(b kafkaproto.Batch) bool {
	return len(b) >= ExpensiveBytes || b.Codec() != kafkaproto.CodecNone || (!t.keepCodec && t.codec != kafkaproto.CodecNone)
}

// validateBatch validates a batch and returns it in the form to append. It rebuilds the batch if the topic's
// compression differs from the producer's, or if the offset deltas of its records are not 0, 1, 2 and so on. Some
// clients leave all deltas 0, which Kafka accepts. Without the rebuild, consumers would see the same offset for all
// records.
func (t *Rules) validateBatch(b kafkaproto.Batch, opts *kafkaproto.ValidateOptions) (kafkaproto.Batch, error) {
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
func (t *Rules) rebuild(b kafkaproto.Batch, codec kafkaproto.Codec) (kafkaproto.Batch, error) {
	rebuilt, err := kafkaproto.Rebuild(nil, b, codec, t.base.MaxBytes)
	if err != nil {
		return nil, err
	}
	if n, limit := len(rebuilt), t.base.MaxBytes; limit > 0 && n > limit {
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

func (t *Rules) options(r *Request) kafkaproto.ValidateOptions {
	opts := t.base
	opts.Now = r.Now
	opts.Inspector = r.Inspector
	if r.Client {
		opts.NoZstd = r.Version < produceZstd
	} else {
		opts.Internal = true
		opts.MaxBytes = 0
		opts.MaxRecordBytes = 0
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
