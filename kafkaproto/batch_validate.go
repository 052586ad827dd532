package kafkaproto

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

// ValidateOptions are a partition's requirements for the batches that clients append.
type ValidateOptions struct {
	MaxBytes  int  // max.message.bytes; 0: no limit
	Compacted bool // cleanup.policy has compact: every record needs a key
	NoZstd    bool // the request is older than Produce v7

	// TimestampType and the window are the topic's. Now is what the window is around; BeforeMax and AfterMax are
	// message.timestamp.before.max.ms and after.max.ms. 0 allows no difference at all, NoTimestampLimit any. Under LogAppendTime no timestamp of
	// the client is looked at.
	TimestampType TimestampType
	Now           Timestamp
	BeforeMax     int64
	AfterMax      int64

	// Internal accepts batches that only a broker writes: control batches, and those with a base offset.
	Internal bool

	MaxDecompressed int // bytes of a whole batch; 0: the constant MaxDecompressed
	// MaxRecordBytes is max.decompressed.message.bytes: how large each record of a compressed batch may be, without the length in
	// front of it; 0: no limit.
	MaxRecordBytes int

	// Inspector may reject records for their contents. Nil accepts all.
	Inspector RecordInspector
}

// NoTimestampLimit as BeforeMax or AfterMax is Kafka's default for BeforeMax.
const NoTimestampLimit = math.MaxInt64

// maxRecordErrors bounds how many records of one batch are named in an error.
const maxRecordErrors = 1000

// RecordError is the reason why one record of a batch was refused.
type RecordError struct {
	BatchIndex int32 // which record, counted from 0
	Message    string
}

// RecordErrors is the error of a batch that was refused for some of its records. It wraps Kind, which Code finds.
type RecordErrors struct {
	Kind    *Error // ErrInvalidRecord or ErrInvalidTimestamp
	Records []RecordError
	Total   int // how many there were; Records holds the first 1000
}

// Error is the message for clients. It begins with the same words as Kafka's.
func (e *RecordErrors) Error() string {
	if e.Kind == ErrInvalidTimestamp {
		return "One or more records have been rejected due to invalid timestamp"
	}
	return fmt.Sprintf("One or more records have been rejected due to %d record errors in total: the first is record %d: %s",
		e.Total, e.Records[0].BatchIndex, e.Records[0].Message)
}

// Unwrap is the error's kind.
func (e *RecordErrors) Unwrap() error { return e.Kind }

var (
	errManyBatches = ErrInvalidRecord.With("%w", errors.New("a produce request must contain exactly one batch per partition"))
	errBaseOffset  = ErrInvalidRecord.With("%w", errors.New("a produced batch must have base offset 0"))
	errControl     = ErrInvalidRecord.With("%w", errors.New("clients can't write control batches"))
	errSequence    = ErrInvalidRecord.With("%w", errors.New("a batch with a producer id needs a sequence number"))

	// ErrOffsetDeltas is Validate's for records whose offset deltas do not count up from 0. Rebuild makes a batch of them that
	// clients can read.
	ErrOffsetDeltas = ErrInvalidRecord.With("%w", errors.New("record offset deltas must be consecutive from 0"))
)

// SingleBatch is the one batch that a partition of a Produce request v3 or later must hold. An older format, or a second batch, is
// INVALID_RECORD; an unknown format or an impossible length is CORRUPT_MESSAGE. Behind the batch there may be the beginning of
// another, as at the end of a Fetch response that a client sends on: it is left out.
func SingleBatch(buf []byte) (Batch, error) {
	if len(buf) > magicAt && buf[magicAt] < magicV2 {
		return nil, ErrInvalidRecord.With("%w: magic %d", errBatchMagic, buf[magicAt])
	}
	b, rest, err := NextBatch(buf)
	if err != nil {
		return nil, err
	}
	return b, checkCutOff(rest)
}

// magicAt is where batches, and the messages of older formats, have the version of their format.
const magicAt = 16

// checkCutOff returns nil if p can be the beginning of a batch or message whose rest is missing.
func checkCutOff(p []byte) error {
	if len(p) < lengthEnd {
		return nil
	}
	length := int32(binary.BigEndian.Uint32(p[8:]))
	switch {
	case length < minMessageV0:
		return ErrCorruptMessage.With("%w of %d, after the first batch", errBatchSize, length)
	case len(p) > magicAt && p[magicAt] > magicV2:
		return ErrCorruptMessage.With("%w: magic %d, after the first batch", errBatchMagic, int8(p[magicAt]))
	case len(p) > magicAt && int64(len(p)) >= int64(length)+lengthEnd:
		return errManyBatches
	}
	return nil
}

// Validate checks a batch as Kafka's LogValidator does before a leader appends it: size, CRC, header, and every record.
// It decompresses the records to do so. Errors wrap the Error that the client gets, or are a *RecordErrors.
//
// Validate corrects two header fields in place and updates the CRC, so it must run before the batch is stored:
//
//   - A max timestamp that differs from the largest timestamp of the records.
//   - The timestamp type LogAppendTime, if the topic keeps the producer's timestamps. Clients that forward fetched
//     batches send it.
func (b Batch) Validate(opts ValidateOptions) error {
	if opts.MaxBytes > 0 && len(b) > opts.MaxBytes {
		return ErrMessageTooLarge.With("record batch of %d bytes is larger than max.message.bytes, %d", len(b), opts.MaxBytes)
	}
	if err := b.CheckCRC(); err != nil {
		return err
	}
	if err := b.validateHeader(&opts); err != nil {
		return err
	}
	c := recordCheck{opts: opts, baseTime: int64(b.BaseTimestamp()), maxTime: int64(NoTimestamp)}
	if b.TimestampType() == LogAppendTime && !opts.Internal {
		c.sentAppendTime, c.appendTime = true, int64(b.MaxTimestamp())
	}
	if err := c.all(b); err != nil {
		return err
	}
	if opts.TimestampType != LogAppendTime && !opts.Internal && (c.maxTime != int64(b.MaxTimestamp()) || c.sentAppendTime) {
		b[22] &^= attrLogAppendTime
		b.setMaxTimestamp(Timestamp(c.maxTime))
	}
	return nil
}

// HasPlausibleHeader reports whether a client's batch passes the checks of Validate that need only its header, apart from the CRC, and has
// the header of an ordinary producer. If not, the batch may still be valid, and Validate decides.
//
// An ordinary batch has at most one record per byte, even when compressed. That bounds the offsets that a false count can take, and the
// memory of readers that allocate per offset.
func (b Batch) HasPlausibleHeader(opts ValidateOptions) bool {
	first, latest := int64(b.BaseTimestamp()), int64(b.MaxTimestamp())
	switch {
	case opts.MaxBytes > 0 && len(b) > opts.MaxBytes, b.validateHeader(&opts) != nil:
		return false
	case int(b.NumRecords()) > len(b.RecordBytes()), b.TimestampType() == LogAppendTime, b.HasDeleteHorizon():
		return false
	}
	return opts.TimestampType == LogAppendTime || 0 <= first && first <= latest && opts.inWindow(first) && opts.inWindow(latest)
}

func (b Batch) validateHeader(opts *ValidateOptions) error {
	count, codec := b.NumRecords(), b.Codec()
	switch {
	case count <= 0 || b.LastOffsetDelta() != count-1:
		return errRecordCount
	case codec == CodecNone && int64(count)*minRecordLen > int64(len(b.RecordBytes())):
		return errRecordCount
	case !codec.Valid():
		return ErrUnsupportedCompressionType.With("unknown compression: %v", codec)
	case codec == CodecZstd && opts.NoZstd:
		return ErrUnsupportedCompressionType.With("zstd needs Produce v7 or later")
	case b.ProducerID() >= 0 && b.BaseSequence() < 0 && !b.IsControl():
		return errSequence
	case opts.Internal:
		return nil
	case b.BaseOffset() != 0:
		return errBaseOffset
	case b.IsControl():
		return errControl
	}
	return nil
}

// recordCheck walks the records of one batch.
type recordCheck struct {
	opts     ValidateOptions
	baseTime int64
	maxTime  int64
	errs     *RecordErrors

	// A client has sent a batch with log append time: its max timestamp counts as that of each record.
	sentAppendTime bool
	appendTime     int64
}

func (c *recordCheck) all(b Batch) error {
	var err error
	if b.Codec() == CodecNone {
		if err = c.plain(b); err == nil && c.opts.Inspector != nil {
			c.inspectPlain(b)
		}
	} else {
		err = c.packed(b)
	}
	if err != nil {
		return err
	}
	if c.errs != nil {
		return c.errs
	}
	return nil
}

func (c *recordCheck) plain(b Batch) error {
	p := b.RecordBytes()
	var raw rawRecord
	singly := false
	for i := int32(0); i < b.NumRecords(); {
		if !singly {
			run := quickRecords(p, i, b.NumRecords())
			if singly = !c.run(&run); !singly {
				p, i = p[run.size:], i+run.records
			}
			if run.records > 0 {
				continue
			}
		}
		if !parseRecord(p, &raw) {
			return errMalformedRecord
		}
		p = p[raw.size:]
		if err := c.record(i, &raw); err != nil {
			return err
		}
		i++
	}
	if len(p) != 0 {
		return errTrailingRecords
	}
	return nil
}

func (c *recordCheck) packed(b Batch) error {
	limit := c.opts.MaxDecompressed
	if limit == 0 {
		limit = MaxDecompressed
	}
	w := workspace{maxBuffer: max(inMemoryLimit(len(b)), c.opts.MaxBytes), strict: true}
	if c.opts.Internal {
		w = workspace{maxBuffer: limit}
	}
	u, err := openUnpacker(b.Codec(), b.RecordBytes(), limit, w)
	if err != nil {
		return err
	}
	defer u.close()
	u.maxRecord = int64(c.opts.MaxRecordBytes)
	var raw rawRecord
	singly := c.opts.Inspector != nil || u.maxRecord > 0 && u.maxRecord < maxQuickRecord
	for i := int32(0); i < b.NumRecords(); {
		if c.opts.Inspector == nil {
			err = u.check(&raw) // also refills the window
		} else if err = u.next(&raw); err == nil {
			c.inspect(i, &raw)
		}
		if err != nil {
			return err
		}
		if err := c.record(i, &raw); err != nil {
			return err
		}
		if i++; singly {
			continue
		}
		run := quickRecords(u.win[u.pos:u.end], i, b.NumRecords())
		if singly = !c.run(&run); !singly {
			u.pos += run.size
			i += run.records
		}
	}
	return u.finish()
}

// run checks several records together. It returns false if some of them may have to be refused; each is then checked by itself.
func (c *recordCheck) run(run *quickRun) bool {
	if run.nullKey && c.opts.Compacted && !c.opts.Internal || c.sentAppendTime {
		return false
	}
	if run.records == 0 || c.opts.TimestampType == LogAppendTime {
		return true
	}
	// Between two timestamps that are allowed, and not negative, all are.
	least, greatest := c.baseTime+run.least, c.baseTime+run.greatest
	if least < 0 || greatest < least || !c.opts.Internal && (!c.opts.inWindow(least) || !c.opts.inWindow(greatest)) {
		return false
	}
	c.maxTime = max(c.maxTime, greatest)
	return true
}

func (c *recordCheck) record(i int32, raw *rawRecord) error {
	if raw.offsetDelta != int64(i) {
		return ErrOffsetDeltas
	}
	if c.opts.Compacted && raw.key == nil && !c.opts.Internal {
		c.refuse(ErrInvalidRecord, i, "a record of a compacted topic needs a key")
		return nil
	}
	ts := c.baseTime + raw.tsDelta
	c.maxTime = max(c.maxTime, ts)
	if c.sentAppendTime {
		ts = c.appendTime
	}
	switch {
	case c.opts.Internal:
	case c.sentAppendTime && (c.opts.TimestampType == LogAppendTime || ts == int64(NoTimestamp)):
		c.refuse(ErrInvalidTimestamp, i, "a producer can't set the timestamp type to LogAppendTime")
	case c.opts.TimestampType != LogAppendTime && ts != int64(NoTimestamp) && !c.opts.inWindow(ts):
		c.refuse(ErrInvalidTimestamp, i, c.opts.outsideWindow(i, ts))
	}
	return nil
}

// inWindow compares without overflowing, whatever ts is.
func (opts *ValidateOptions) inWindow(ts int64) bool {
	now := int64(opts.Now)
	if ts <= now {
		return ts >= 0 && now-ts <= opts.BeforeMax || ts < 0 && opts.BeforeMax == NoTimestampLimit
	}
	return now >= 0 && ts-now <= opts.AfterMax || opts.AfterMax == NoTimestampLimit
}

// outsideWindow returns the same text as Kafka, because tools and people search for it.
func (opts *ValidateOptions) outsideWindow(i int32, ts int64) string {
	return fmt.Sprintf("Timestamp %d of message with offset %d is out of range. The timestamp should be within [%d, %d]",
		ts, i, int64(opts.Now)-opts.BeforeMax, int64(opts.Now)+opts.AfterMax)
}

// refuse notes a record error. As with Kafka, one wrong timestamp makes the whole error one of timestamps.
func (c *recordCheck) refuse(kind *Error, i int32, message string) {
	if c.errs == nil {
		c.errs = &RecordErrors{Kind: kind}
	}
	if kind == ErrInvalidTimestamp {
		c.errs.Kind = kind
	}
	c.errs.Total++
	if len(c.errs.Records) < maxRecordErrors {
		c.errs.Records = append(c.errs.Records, RecordError{i, message})
	}
}
