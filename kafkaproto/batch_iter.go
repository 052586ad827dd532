package kafkaproto

import "errors"

var (
	errMalformedRecord = ErrInvalidRecord.With("%w", errors.New("record is malformed"))
	errTrailingRecords = ErrInvalidRecord.With("%w", errors.New("trailing bytes after the last record"))
	errRecordCount     = ErrInvalidRecord.With("%w", errors.New("record count does not match the batch"))
	errRecordOffset    = ErrInvalidRecord.With("%w", errors.New("record offset is out of order or outside its batch"))
)

// Records calls fn for each record of the batch in order, decompressed within MaxDecompressed. It stops at the first
// error of fn and returns it; a malformed batch gives an error that wraps ErrInvalidRecord, after fn was called for the
// records before the error. A Record's bytes are valid until fn returns.
//
// A large compressed batch waits for the process's decompression budget, and holds a share until Records returns. So fn must not
// wait for the decompression of another batch.
func Records(b Batch, fn func(Record) error) error {
	it := iteratorOf(b, fn)
	return it.run()
}

// RecordsWithoutHeaders is Records without the Headers, which saves an allocation for each record that has some.
func RecordsWithoutHeaders(b Batch, fn func(Record) error) error {
	it := iteratorOf(b, fn)
	it.withoutHeaders = true
	return it.run()
}

// RecordsWithin is Records with a lower limit on the decompressed bytes.
func RecordsWithin(b Batch, limit int, fn func(Record) error) error {
	it := iteratorOf(b, fn)
	it.limit = min(limit, MaxDecompressed)
	return it.run()
}

// RecordTimestamps is Records without keys, values and headers. Its memory does not depend on the size of the records.
func RecordTimestamps(b Batch, fn func(Record) error) error {
	it := iteratorOf(b, fn)
	it.withoutHeaders = true
	it.withoutContents = true
	return it.run()
}

// maxHeaders limits the headers that are parsed for one record. An empty header takes 40 bytes, and compresses to nothing.
const maxHeaders = 1 << 20

type recordIterator struct {
	limit int // of decompressed bytes
	// finish is set by callers that collect the records in memory. It runs after the last record, within the decompression budget.
	finish          func() error
	withoutContents bool
	anyOffsets      bool // the caller assigns new ones

	batch          Batch
	fn             func(Record) error
	base           Offset
	baseTime       Timestamp
	appendTime     Timestamp
	fixedTime      bool
	withoutHeaders bool
	raw            rawRecord // the record that fn is given
	headers        []Header  // used again for every record
}

func iteratorOf(b Batch, fn func(Record) error) recordIterator {
	it := recordIterator{limit: MaxDecompressed, batch: b, fn: fn, base: b.BaseOffset(), baseTime: b.BaseTimestamp()}
	if b.TimestampType() == LogAppendTime {
		it.appendTime, it.fixedTime = b.MaxTimestamp(), true
	}
	return it
}

func (it *recordIterator) run() error {
	if it.batch.NumRecords() < 0 {
		return errRecordCount
	}
	if it.batch.Codec() == CodecNone {
		return it.plain()
	}
	return it.packed()
}

func (it *recordIterator) plain() error {
	p := it.batch.RecordBytes()
	for range it.batch.NumRecords() {
		if !parseRecord(p, &it.raw) {
			return errMalformedRecord
		}
		p = p[it.raw.size:]
		if err := it.give(); err != nil {
			return err
		}
	}
	if len(p) != 0 {
		return errTrailingRecords
	}
	if it.finish != nil {
		return it.finish()
	}
	return nil
}

func (it *recordIterator) packed() error {
	u, err := openUnpacker(it.batch.Codec(), it.batch.RecordBytes(), it.limit, workspace{})
	if err != nil {
		return err
	}
	defer u.close()
	previous := int64(-1)
	for left := int64(it.batch.NumRecords()) - 1; left >= 0; left-- {
		if it.withoutContents {
			err = u.check(&it.raw)
		} else {
			err = u.next(&it.raw)
		}
		if err != nil {
			return err
		}
		// The batch may not have been validated. Offsets must rise and leave room for the remaining records, so only compaction has gaps.
		if delta := it.raw.offsetDelta; !it.anyOffsets && (delta <= previous || delta+left > int64(it.batch.LastOffsetDelta())) {
			return errRecordOffset
		}
		previous = it.raw.offsetDelta
		if it.finish != nil {
			u.workspace.reserve(4 * u.total) // the collected records, their growth, and the output
		}
		if err := it.give(); err != nil {
			return err
		}
	}
	if err := u.finish(); err != nil || it.finish == nil {
		return err
	}
	return it.finish()
}

func (it *recordIterator) give() error {
	raw := &it.raw
	r := Record{
		Offset:      it.base + Offset(raw.offsetDelta),
		OffsetDelta: int32(raw.offsetDelta),
		Timestamp:   it.baseTime + Timestamp(raw.tsDelta),
		Key:         raw.key,
		Value:       raw.value,
		Size:        raw.size,
	}
	if it.fixedTime {
		r.Timestamp = it.appendTime
	}
	if it.withoutContents {
		r.Key = nil
		r.Value = nil
	}
	if raw.numHeaders > 0 && !it.withoutHeaders {
		if raw.numHeaders > maxHeaders && int(raw.numHeaders) > len(it.batch) {
			return ErrInvalidRecord.With("a compressed record has more than %d headers", maxHeaders)
		}
		it.headers = parseHeaders(it.headers[:0], raw)
		r.Headers = it.headers
	}
	return it.fn(r)
}
