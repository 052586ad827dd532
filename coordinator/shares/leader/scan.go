package leader

import (
	"encoding/binary"
	"slices"

	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/internal/disk/pagecache"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore/diskless"
)

// scanResult is a log read with the batches in it, of which only the headers have been decoded.
type scanResult struct {
	*log.Read
	spans     []env.Span        // set by scan
	start     kafkaproto.Offset // log start offset
	aborted   []log.AbortedTxn
	batches   []batchAt
	short     bool // the batches do not satisfy the request, and the log has more
	postponed bool // see partition.ReadResult
	apart     bool // its only batch may be unreadable; see delivery.Wanted
	err       error
}

type batchAt struct {
	delivery.LogBatch
	begin, end  int // byte positions in the read
	recordBytes int // differs from end-begin for a reference
	compressed  bool
	reference   bool
}

func recordBytes(batches []batchAt) (n int) {
	for i := range batches {
		n += batches[i].recordBytes
	}
	return n
}

// Release releases the read, if there is one.
func (f *scanResult) Release() {
	if f.Read != nil {
		f.Read.Release()
	}
}

// headerBytes is the size of one read for batch headers. It covers several headers if batches are small.
const headerBytes = 4 << 10

// scanLimit ends a scan once it has seen records deliverable records from offset from on, or has reached offset upTo.
// Records at or after from have never been acquired, so they are certain to be available.
type scanLimit struct {
	records    int
	from, upTo kafkaproto.Offset
}

// reachedWith counts a batch, and reports whether the limit has been reached.
func (limit *scanLimit) reachedWith(b delivery.LogBatch) bool {
	if !b.Skip && b.Last >= limit.from {
		limit.records -= int(b.Last-max(b.First, limit.from)) + 1
	}
	return limit.records <= 0 || b.Last >= limit.upTo
}

// scan decodes batch headers until the limit is reached.
func (f *scanResult) scan(limit scanLimit) (err error) {
	if f.spans, err = f.Spans(); err != nil {
		return err
	}
	pagecache.Load(f.spans...)
	var buf [headerBytes]byte
	var window []byte // the buffered bytes starting at pos
	for pos := 0; pos < f.Bytes; {
		if len(window) < kafkaproto.BatchHeaderLen {
			if window = buf[:min(len(buf), f.Bytes-pos)]; len(window) < kafkaproto.BatchHeaderLen {
				return kafkaproto.ErrCorruptMessage.With("truncated batch")
			}
			if _, err := f.ReadAt(window, int64(pos)); err != nil {
				return kafkaproto.ErrKafkaStorageError.With("cannot read batch headers: %w", err)
			}
		}
		b := kafkaproto.Batch(window[:kafkaproto.BatchHeaderLen])
		size := int(binary.BigEndian.Uint32(b[8:])) + 12
		if size < kafkaproto.BatchHeaderLen || size > f.Bytes-pos {
			return kafkaproto.ErrCorruptMessage.With("invalid batch size of %d bytes", size)
		}
		batch := delivery.LogBatch{First: b.BaseOffset(), Last: b.LastOffset(), Skip: b.IsControl() || log.IsAborted(b, f.aborted)}
		at := batchAt{LogBatch: batch, begin: pos, end: pos + size, recordBytes: size, compressed: b.Codec() != kafkaproto.CodecNone && !b.IsReference()}
		at.reference = b.IsReference()
		if memory, ok := f.spans[0].File.(*env.Memory); ok && b.IsReference() { // a read with references is one span of memory
			at.recordBytes = diskless.RecordBytes(memory.Bytes(int64(pos), size))
		}
		f.batches = append(f.batches, at)
		if limit.reachedWith(batch) {
			f.short = false
			return nil
		}
		pos += size
		window = window[min(size, len(window)):]
	}
	return nil
}

func (f *scanResult) logBatches() []delivery.LogBatch {
	out := make([]delivery.LogBatch, len(f.batches))
	for i := range f.batches {
		out[i] = f.batches[i].LogBatch
	}
	return out
}

// trim restricts the read to the batches from the first to the last that contains acquired records. Those below from
// belong to other reads.
func (f *scanResult) trim(taken []delivery.Taken, from kafkaproto.Offset) Got {
	own := taken[slices.IndexFunc(taken, func(t delivery.Taken) bool { return t.Last >= from })]
	first := slices.IndexFunc(f.batches, func(b batchAt) bool { return b.Last >= own.First })
	last := first
	for last+1 < len(f.batches) && f.batches[last+1].First <= taken[len(taken)-1].Last {
		last++
	}
	begin, end := f.batches[first].begin, f.batches[last].end
	return Got{Read: f.Read, Spans: f.spansOf(begin, end), Bytes: recordBytes(f.batches[first : last+1]), Taken: taken}
}

// appendRange appends the read's bytes from begin up to end.
func (f *scanResult) appendRange(dst []byte, begin, end int) ([]byte, error) {
	all := slices.Grow(dst, end-begin)[:len(dst)+end-begin]
	if _, err := f.ReadAt(all[len(dst):], int64(begin)); err != nil {
		return dst, err
	}
	return all, nil
}

// spansOf returns the spans of the read's bytes from begin up to end.
func (f *scanResult) spansOf(begin, end int) (spans []env.Span) {
	at := 0
	for _, s := range f.spans {
		from, to := max(begin, at), min(end, at+s.Len)
		if from < to {
			spans = append(spans, env.Span{File: s.File, Pos: s.Pos + int64(from-at), Len: to - from})
		}
		at += s.Len
	}
	return spans
}
