package log

// When a read is verified
//
// A Read hands out no byte that may have come from the disk before the verifier has seen it (read_verifier.go). Append and Copy verify their
// copy. Spans and ReadAt first read the bytes once more, because a fetch response passes its spans from the page cache to the socket, and many
// clients do not check CRCs. A failure is reported to the readChecker, which turns it into a hole and so starts the repair.
//
// Two kinds of spans cannot have come from the disk, and cost nothing: those in the ring, and those that were written to the page cache
// within the last two maintenance intervals. The second exemption is only for a reader that has reached the log's end, so not for a replay.

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/streambus/streambus/internal/disk/pagecache"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
)

// verifyLoadBytes is how much is loaded from the disk before it is verified.
const verifyLoadBytes = 4 << 20

// diskSpan is a span of a Read that may have come from the disk.
type diskSpan struct {
	batchRange
	read   *Read
	source *spanFile
	at     int // where it begins among the read's bytes
}

func (s *diskSpan) span() env.Span {
	return env.Span{File: s.source, Pos: s.begin, Len: int(s.end - s.begin)}
}

// diskSpanLists holds *[]diskSpan.
var diskSpanLists = sync.Pool{New: func() any { return new([]diskSpan) }}

func (r *Read) addDiskSpan(s diskSpan) {
	if r.fromDisk == nil {
		r.fromDisk = diskSpanLists.Get().(*[]diskSpan)
	}
	*r.fromDisk = append(*r.fromDisk, s)
}

// diskSpans returns the spans that await their verification.
func (r *Read) diskSpans() []diskSpan {
	if r.fromDisk == nil {
		return nil
	}
	return *r.fromDisk
}

// freeDiskSpans is called once they are verified, because a response may keep the read for minutes.
func (r *Read) freeDiskSpans() {
	if list := r.fromDisk; list != nil {
		clear(*list)
		*list = (*list)[:0]
		diskSpanLists.Put(list)
		r.fromDisk = nil
	}
}

// mayBeFromDisk reports whether a reader may get the bytes from a position on from the disk.
func (f *file) mayBeFromDisk(pos int64, tailing bool) bool {
	if f.direct != nil {
		return f.direct.Evicted(pos + 1)
	}
	justWritten := f.createdByProcess && format.At(f.id, pos) >= position(f.table.recent.justWritten.Load())
	return !justWritten || !tailing
}

// NeedsVerification reports whether Spans would verify the read, and so might wait for the disk.
func (r *Read) NeedsVerification() bool { return r.fromDisk != nil && r.failure == nil }

// VerifyReads does the work of Read.Spans for several reads, which is cheaper if they share files. Spans then returns the results.
func VerifyReads(reads ...*Read) {
	spans := spansToVerify(reads)
	if len(spans) == 0 {
		return
	}
	v := newVerifier()
	defer v.free()
	for i, loaded, joined := 0, 0, 0; i < len(spans); i++ {
		s := spans[i]
		if i == loaded {
			loaded += loadSpans(spans[i:])
		}
		if i == joined {
			for joined++; joined < loaded && pagecache.Joins(spans[joined-1].span(), spans[joined].span()); {
				joined++
			}
			v.useFile(s.file, spans[joined-1].end)
		}
		v.prefixesOnly = s.read.forFollower
		result := v.verify(&s.batchRange)
		if result.cause != nil && v.end > s.end { // a read may have failed in a later span
			joined = i + 1
			v.useFile(s.file, s.end)
			v.prefixesOnly = s.read.forFollower
			result = v.verify(&s.batchRange)
		}
		if err := s.conclude(result, v.packed); err != nil {
			s.read.failure = err
		}
	}
	for _, r := range reads {
		if r.failure == nil {
			r.freeDiskSpans()
		}
	}
}

// LoadReads brings reads that are about to be copied into the page cache, which is cheaper if they share files.
func LoadReads(reads ...*Read) {
	for spans := spansToVerify(reads); len(spans) > 0; {
		spans = spans[loadSpans(spans):]
	}
}

// spansToVerify returns the spans in the order of their files.
func spansToVerify(reads []*Read) (spans []*diskSpan) {
	for _, r := range reads {
		if r.NeedsVerification() {
			spans = slices.Grow(spans, len(*r.fromDisk))
			for i := range *r.fromDisk {
				spans = append(spans, &(*r.fromDisk)[i])
			}
		}
	}
	slices.SortFunc(spans, func(a, b *diskSpan) int {
		return cmp.Compare(format.At(a.file.id, a.begin), format.At(b.file.id, b.begin))
	})
	return spans
}

// loadSpans brings the leading spans into the page cache, and returns their number.
func loadSpans(spans []*diskSpan) (n int) {
	var loader pagecache.Loader
	for bytes := int64(0); n < len(spans) && bytes < verifyLoadBytes; n++ {
		loader.Add(spans[n].span())
		bytes += spans[n].end - spans[n].begin
	}
	loader.Flush()
	return n
}

// conclude reports a failed verification to the readChecker, and returns it as a KAFKA_STORAGE_ERROR.
func (s *diskSpan) conclude(result verdict, packed bool) error {
	if packed && !s.read.MayBePacked {
		s.read.notePacked()
	}
	cause := result.cause
	if cause == nil || errors.Is(cause, kafkaproto.ErrKafkaStorageError) { // the second is no evidence about the batches
		return cause
	}
	s.file.readFailed(s.begin, s.end-s.begin, cause)
	if diskio.IsIO(cause) {
		return asStorageError(fmt.Errorf("read %s at %d: %w", s.file.path, result.end, cause))
	}
	return &CorruptionError{File: s.file.path, Position: result.end, Detail: cause.Error()}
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
