package log

// Verifying a consumer's read
//
// A fetch response passes its spans from the page cache to the socket, so no other code sees their bytes, and many clients do not check
// CRCs. Bytes that may have come from the disk are therefore read once more before the response is built, while an error can still be
// limited to one partition. A failure is reported to the readChecker, which turns it into a hole and so starts the repair.
//
// Two kinds of spans cannot have come from the disk, and cost nothing: those in the ring, and those that were written to the page cache
// within the last two maintenance intervals. The second exemption is only for a reader that has reached the log's end, so not for a replay.

import (
	"cmp"
	"errors"
	"hash/crc32"
	"slices"
	"sync"

	"github.com/streambus/streambus/internal/disk/pagecache"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
)

const (
	// verifyBufferBytes fits into a processor's L2 cache, so that the checksum reads no memory.
	verifyBufferBytes = 128 << 10
	// verifyLoadBytes is how much is loaded from the disk before it is verified.
	verifyLoadBytes = 4 << 20
)

var (
	errBatchTruncated = errors.New("the batch is truncated")
	errBatchChecksum  = errors.New("the batch's CRC is wrong")
	castagnoli        = crc32.MakeTable(crc32.Castagnoli)
	verifyBuffers     = sync.Pool{New: func() any { return new([verifyBufferBytes]byte) }}
)

// unverifiedSpan is a span of whole batches, whose offsets must be in [from, upTo).
type unverifiedSpan struct {
	read       *Read
	source     *spanFile
	begin, end int64
	from, upTo offset
}

func (s *unverifiedSpan) span() env.Span {
	return env.Span{File: s.source, Pos: s.begin, Len: int(s.end - s.begin)}
}

// needsVerification reports whether the read must verify its span that begins at a position.
func (c *collector) needsVerification(source *spanFile, begin int64) bool {
	f := source.owner
	if !c.r.Consumer || (source.InMemory() && !f.direct.Evicted(begin+1)) {
		return false
	}
	justWritten := f.direct == nil && f.createdByProcess && format.At(f.id, begin) >= position(f.table.recent.justWritten.Load())
	return !justWritten || !c.isTailing()
}

// NeedsVerification reports whether VerifyReads has work for the read. It is always false without ReadRequest.Consumer.
func (r *Read) NeedsVerification() bool { return len(r.unverified) > 0 }

// VerifyReads checks the CRCs and offsets of the batches that may have come from the disk, and may wait for the disk. It returns a
// KAFKA_STORAGE_ERROR for each read that has an invalid or unreadable batch. Reads that share files are cheaper to verify together.
//
// A read that is MayBePacked is only loaded into the page cache, because its reader must use CopyVerified anyway.
func VerifyReads(reads ...*Read) (failed map[*Read]error) {
	var spans, toCopy []unverifiedSpan
	for _, r := range reads {
		if r.MayBePacked {
			toCopy = append(toCopy, r.unverified...)
		} else {
			spans = append(spans, r.unverified...)
		}
		r.unverified = nil
	}
	for sortSpans(toCopy); len(toCopy) > 0; {
		toCopy = toCopy[loadSpans(toCopy):]
	}
	if len(spans) == 0 {
		return nil
	}
	sortSpans(spans)
	v := spanVerifier{buf: verifyBuffers.Get().(*[verifyBufferBytes]byte)}
	defer verifyBuffers.Put(v.buf)
	for i, loaded, joined := 0, 0, 0; i < len(spans); i++ {
		if i == loaded {
			loaded += loadSpans(spans[i:])
		}
		if i == joined {
			for joined++; joined < loaded && pagecache.Joins(spans[joined-1].span(), spans[joined].span()); {
				joined++
			}
			v.begin(spans[i].source, spans[joined-1].end)
		}
		err := v.verifySpan(&spans[i])
		if err != nil && v.end > spans[i].end { // a read may have failed in a later span
			joined = i + 1
			v.begin(spans[i].source, spans[i].end)
			err = v.verifySpan(&spans[i])
		}
		if err != nil {
			if failed == nil {
				failed = map[*Read]error{}
			}
			failed[spans[i].read] = err
		}
	}
	return failed
}

func sortSpans(spans []unverifiedSpan) {
	slices.SortFunc(spans, func(a, b unverifiedSpan) int {
		return cmp.Compare(format.At(a.source.owner.id, a.begin), format.At(b.source.owner.id, b.begin))
	})
}

// loadSpans brings the leading spans into the page cache, and returns their number.
func loadSpans(spans []unverifiedSpan) (n int) {
	var loader pagecache.Loader
	for bytes := int64(0); n < len(spans) && bytes < verifyLoadBytes; n++ {
		loader.Add(spans[n].span())
		bytes += spans[n].end - spans[n].begin
	}
	loader.Flush()
	return n
}

// spanVerifier reads a range of adjacent spans through one buffer.
type spanVerifier struct {
	buf    *[verifyBufferBytes]byte
	source *spanFile
	end    int64  // of the range
	data   []byte // the part of buf that has the bytes from pos on
	pos    int64
	packed bool // verify has met a packed batch
}

func (v *spanVerifier) begin(source *spanFile, end int64) {
	*v = spanVerifier{buf: v.buf, source: source, end: end}
}

// bytesAt returns at least n bytes from pos on. They must be in the range, and pos must not decrease.
func (v *spanVerifier) bytesAt(pos, n int64) ([]byte, error) {
	if pos+n > v.pos+int64(len(v.data)) {
		read, err := v.source.ReadAt(v.buf[:min(verifyBufferBytes, v.end-pos)], pos)
		v.data = v.buf[:read]
		v.pos = pos
		if err != nil {
			return nil, err
		}
	}
	return v.data[pos-v.pos:], nil
}

func (v *spanVerifier) verifySpan(s *unverifiedSpan) error {
	v.packed = false
	pos, cause := v.verify(s.begin, s.end, s.from, s.upTo)
	if v.packed && !s.read.MayBePacked {
		s.read.notePacked()
	}
	if cause == nil || errors.Is(cause, kafkaproto.ErrKafkaStorageError) { // a failed read has reported itself
		return cause
	}
	ReportSpan(s.span(), cause)
	return asStorageError(&CorruptionError{File: s.source.Name(), Position: pos, Detail: cause.Error()})
}

// verify returns where the valid batches in [pos, end) end, and why the next one is invalid. Their offsets must ascend within [from, upTo).
func (v *spanVerifier) verify(pos, end int64, from, upTo offset) (validEnd int64, cause error) {
	for pos < end {
		if end-pos < kafkaproto.BatchHeaderLen {
			return pos, errBatchTruncated
		}
		header, err := v.bytesAt(pos, kafkaproto.BatchHeaderLen)
		if err != nil {
			return pos, err
		}
		b := kafkaproto.Batch(header)
		next, want := pos+batchSize(b), b.CRC()
		switch {
		case b.Magic() != 2 || next < pos+kafkaproto.BatchHeaderLen:
			return pos, format.ErrFrameShape
		case !hasOffsetsIn(b, from, upTo):
			return pos, errBatchOffsets
		case next > end:
			return pos, errBatchTruncated
		}
		from = b.NextOffset()
		v.packed = v.packed || b.IsPacked()
		if got, err := v.checksum(pos+kafkaproto.PrefixLen, next); err != nil || got != want {
			return pos, cmp.Or(err, errBatchChecksum)
		}
		pos = next
	}
	return pos, nil
}

// notePacked records that the log has packed batches from before the engine was opened.
func (r *Read) notePacked() {
	r.MayBePacked = true
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	r.log.notePacked(r.log.written)
}

// notePacked requires l.mu.
func (l *Log) notePacked(upTo offset) {
	l.mutableRare().packedUpTo = max(l.rare().packedUpTo, upTo)
}

func (v *spanVerifier) checksum(pos, end int64) (crc uint32, err error) {
	for pos < end {
		data, err := v.bytesAt(pos, 1)
		if err != nil {
			return 0, err
		}
		data = data[:min(int64(len(data)), end-pos)]
		crc = crc32.Update(crc, castagnoli, data)
		pos += int64(len(data))
	}
	return crc, nil
}

// hasOffsetsIn reports whether all offsets of a batch are in [from, upTo). Its CRC does not cover its base offset.
func hasOffsetsIn(b kafkaproto.Batch, from, upTo offset) bool {
	return b.BaseOffset() >= from && b.BaseOffset() < upTo && b.LastOffset() < upTo
}
