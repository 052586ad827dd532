package log

// The only ways to the bytes of a Read. Each verifies them first (read_verify.go), and fails with a KAFKA_STORAGE_ERROR, which is also
// ErrCorrupt unless they are merely unreadable.

import (
	"io"
	"math"
	"slices"

	"github.com/streambus/streambus/internal/disk/pagecache"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// Spans returns the batches as ranges of files, for a reader that sends them without a copy.
func (r *Read) Spans() ([]env.Span, error) {
	if r.NeedsVerification() {
		VerifyReads(r)
	}
	if r.failure != nil {
		return nil, r.failure
	}
	return r.spans, nil
}

// SpanCount returns the length of Spans, without reading them.
func (r *Read) SpanCount() int { return len(r.spans) }

// ReadAt implements io.ReaderAt for the spans as one sequence of bytes.
func (r *Read) ReadAt(p []byte, off int64) (int, error) {
	if off+int64(len(p)) > int64(r.copied) {
		if _, err := r.Spans(); err != nil {
			return 0, err
		}
	}
	return r.readUnverified(p, off)
}

// Append appends the batches to dst. After an error it returns dst.
func (r *Read) Append(dst []byte) ([]byte, error) {
	all := slices.Grow(dst, r.Bytes)[:len(dst)+r.Bytes]
	if _, err := r.Copy(all[len(dst):]); err != nil {
		return dst, err
	}
	return all, nil
}

// CopySize returns the length of a buffer for Copy that holds the batches within limit bytes, and at least one.
func (r *Read) CopySize(limit int) int {
	if r.Bytes <= limit {
		return r.Bytes
	}
	first := make(kafkaproto.Batch, kafkaproto.BatchHeaderLen)
	if _, err := r.readUnverified(first, 0); err != nil {
		return r.Bytes // Copy reports it
	}
	return min(max(limit, int(batchSize(first)), len(first)), r.Bytes)
}

// Copy fills buf, whose length is Bytes or a CopySize, and returns the whole batches in it. With an error, it returns those before the
// corruption.
func (r *Read) Copy(buf []byte) ([]byte, error) {
	pagecache.Load(r.spans...)
	if _, err := r.readUnverified(buf, 0); err != nil {
		return buf[:0], err
	}
	size, err := r.verifyCopy(buf)
	if err == nil && size == 0 && len(buf) > 0 { // the first batch's length has changed since CopySize
		err = r.corruptAt(0, errBatchTruncated)
	}
	r.copied = max(r.copied, size)
	if size == r.Bytes {
		r.freeDiskSpans()
	}
	return buf[:size], err
}

// verifyCopy returns the size of the valid batches in a copy of the read's first bytes. It checks the CRCs even of spans that are exempt,
// verified or from a store, because the caller may compute new ones.
func (r *Read) verifyCopy(buf []byte) (size int, err error) {
	for fromDisk := r.diskSpans(); size < len(buf); {
		end := r.Bytes
		if len(fromDisk) > 0 && fromDisk[0].at == size {
			s := &fromDisk[0]
			fromDisk = fromDisk[1:]
			end = size + int(s.end-s.begin)
			result, packed := verifyCopy(&s.batchRange, buf[size:min(end, len(buf))])
			size += int(result.end - s.begin)
			err = s.conclude(result, packed)
		} else {
			if len(fromDisk) > 0 {
				end = fromDisk[0].at
			}
			result, _ := verifyCopy(&batchRange{begin: int64(size), end: int64(end), upTo: math.MaxInt64}, buf[size:min(end, len(buf))])
			if size = int(result.end); result.cause != nil {
				err = r.corruptAt(size, result.cause)
			}
		}
		if err != nil || size < end {
			break
		}
	}
	return size, err
}

// corruptAt reports the span that contains the nth byte of the read as corrupt, and returns the error.
func (r *Read) corruptAt(n int, cause error) error {
	i := 0
	for ; n >= r.spans[i].Len; i++ {
		n -= r.spans[i].Len
	}
	s := r.spans[i]
	ReportSpan(s, cause)
	return &CorruptionError{File: s.File.Name(), Position: s.Pos + int64(n), Detail: cause.Error()}
}

func (r *Read) readUnverified(p []byte, off int64) (n int, err error) {
	for spans := r.spans; n < len(p); spans = spans[1:] {
		if len(spans) == 0 {
			return n, io.EOF
		}
		s := &spans[0]
		if size := min(s.Len-int(off), len(p)-n); size > 0 {
			if _, err := s.File.ReadAt(p[n:][:size], s.Pos+off); err != nil {
				return n, err
			}
			n += size
		}
		off = max(off-int64(s.Len), 0)
	}
	return n, nil
}
