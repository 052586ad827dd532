package log

import (
	"errors"
	"fmt"
	"sync"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/leaderepoch"
	"github.com/streambus/streambus/log/internal/stored"
)

// walkBuffer is how many bytes of a frame are read at a time to find batch headers.
const walkBuffer = 16 << 10

// walk calls fn with the header of each batch of an entry (only kafkaproto.BatchHeaderLen bytes) and its position in the file, until fn
// returns false. The header is valid during the call.
func (e *Engine) walk(ent *stored.Entry, fn func(b kafkaproto.Batch, pos int64) (bool, error)) error {
	f, err := e.files.acquireFor(ent)
	if err != nil {
		return err
	}
	defer e.files.release(f)
	return walkFile(f, ent, int64(ent.Pos), fn)
}

// walkVerified is walk for a caller that passes on what the headers say. It fails when it reaches a batch that the verifier has not proven.
func (l *Log) walkVerified(ent *stored.Entry, fn func(b kafkaproto.Batch, pos int64) (bool, error)) error {
	epochs, err := l.verifierEpochs()
	if err != nil {
		return err
	}
	end, failure := l.e.verifiedEnd(ent, int64(ent.Pos), epochs, true)
	proven := *ent
	proven.Length = uint32(end) - ent.Pos
	more := true
	err = l.e.walk(&proven, func(b kafkaproto.Batch, pos int64) (_ bool, err error) {
		more, err = fn(b, pos)
		return more, err
	})
	if err != nil || !more {
		return err
	}
	return failure
}

// verifiedEnd verifies an entry from the batch at pos on, if it may come from the disk. It returns where the proven batches end, and the error
// of the others.
func (e *Engine) verifiedEnd(ent *stored.Entry, pos int64, epochs leaderepoch.Table, tailing bool) (int64, error) {
	f, err := e.files.acquireFor(ent)
	if err != nil {
		return pos, err
	}
	defer e.files.release(f)
	rest := e.rangeOf(f, ent, epochs)
	rest.begin = pos
	if !f.mayBeFromDisk(pos, tailing) {
		return rest.end, nil
	}
	f.loadHeaders(ent, pos, rest.end-pos)
	result := verifyStored(&rest)
	if result.cause != nil {
		return result.end, failedEntry(f, ent, result.end, result.cause)
	}
	return result.end, nil
}

// walkFile is Engine.walk for an open file, starting with the batch at pos.
func walkFile(f *file, ent *stored.Entry, pos int64, fn func(b kafkaproto.Batch, pos int64) (bool, error)) error {
	w := newWalker(f, ent)
	defer w.free()
	for pos < w.end {
		b, err := w.header(pos)
		if err != nil {
			return err
		}
		next := pos + batchSize(b)
		more, err := fn(b, pos)
		if err != nil || !more {
			return err
		}
		pos = next
	}
	return nil
}

// batchSize returns the size of a whole batch in bytes. b may be only its header.
func batchSize(b kafkaproto.Batch) int64 { return 12 + int64(b.Length()) }

// walker reads the batch headers of an entry through a pooled buffer.
type walker struct {
	f   *file
	ent *stored.Entry
	end int64 // of the entry
	buf *[walkBuffer]byte
	at  int64 // position in the file of the n bytes that buf holds
	n   int64
	// large indicates that batches are expected to be longer than the buffer, so each read fetches only one header.
	large bool
	// from is the lowest valid offset of a batch that begins at or after checked. See nextHeader.
	from    offset
	checked int64
}

var walkBuffers = sync.Pool{New: func() any { return new([walkBuffer]byte) }}

func newWalker(f *file, ent *stored.Entry) walker {
	return walker{f: f, ent: ent, from: ent.Base, end: int64(ent.Pos) + int64(ent.Length), buf: walkBuffers.Get().(*[walkBuffer]byte)}
}

func (w *walker) free() { walkBuffers.Put(w.buf) }

// isBuffered reports whether the header at pos is in the buffer.
func (w *walker) isBuffered(pos int64) bool {
	return pos >= w.at && pos+kafkaproto.BatchHeaderLen <= w.at+w.n
}

// header returns the header of the batch at pos, which must be before the entry's end. It is valid until the next call.
func (w *walker) header(pos int64) (kafkaproto.Batch, error) {
	if !w.isBuffered(pos) {
		if w.at, w.n = pos, min(walkBuffer, w.end-pos); w.large {
			w.n = min(w.n, kafkaproto.BatchHeaderLen)
		}
		w.f.loadHeaders(w.ent, pos, w.n)
		if err := diskio.ReadFull(w.f.handle, w.buf[:w.n], pos); err != nil {
			w.n = 0
			return nil, failedEntry(w.f, w.ent, pos, err)
		}
		if w.n < kafkaproto.BatchHeaderLen {
			return nil, failedEntry(w.f, w.ent, pos, format.ErrFrameShape)
		}
	}
	b := kafkaproto.Batch(w.buf[pos-w.at:][:kafkaproto.BatchHeaderLen])
	if !isPlausibleHeader(w.ent, b, pos) {
		return nil, failedEntry(w.f, w.ent, pos, format.ErrFrameShape)
	}
	w.large = batchSize(b) >= walkBuffer
	return b, nil
}

// nextHeader is header for a caller that selects batches by their offsets, which no CRC has covered yet. It requires them to ascend
// within the entry. pos is that of the last call, or of the batch after it.
func (w *walker) nextHeader(pos int64) (kafkaproto.Batch, error) {
	b, err := w.header(pos)
	if err != nil || pos < w.checked {
		return b, err
	}
	if !hasOffsetsIn(b, w.from, w.ent.Last+1) {
		return nil, failedEntry(w.f, w.ent, pos, errBatchOffsets)
	}
	w.from = b.NextOffset()
	w.checked = pos + batchSize(b)
	return b, nil
}

// hasOffsetsIn reports whether all offsets of a batch are in [from, upTo).
func hasOffsetsIn(b kafkaproto.Batch, from, upTo offset) bool {
	return b.BaseOffset() >= from && b.BaseOffset() < upTo && b.LastOffset() < upTo
}

// isPlausibleHeader reports whether b can be the header of the entry's batch at pos.
func isPlausibleHeader(e *stored.Entry, b kafkaproto.Batch, pos int64) bool {
	return b.Magic() == 2 && b.Length() >= kafkaproto.BatchHeaderLen-12 && pos+batchSize(b) <= int64(e.Pos)+int64(e.Length) &&
		b.BaseOffset() >= e.Base && (b.LastOffset() <= e.Last || b.LastOffsetDelta() >= 0)
}

// failedEntry reports an entry that could not be read to the readChecker, and returns its entryError.
func failedEntry(f *file, ent *stored.Entry, pos int64, cause error) error {
	f.readFailed(int64(ent.Pos), int64(ent.Length), cause)
	return entryError(f, ent, pos, cause)
}

// entryError returns the error for an entry that could not be read: an I/O error, or a *CorruptionError.
func entryError(f *file, ent *stored.Entry, pos int64, cause error) error {
	if errors.Is(cause, kafkaproto.ErrKafkaStorageError) {
		return cause
	}
	if diskio.IsIO(cause) {
		return asStorageError(fmt.Errorf("read %s at %d: %w", f.path, pos, cause))
	}
	return &CorruptionError{File: f.path, Position: pos, First: ent.Base, Last: ent.Last, Detail: cause.Error()}
}

// readBatch reads the whole batch at pos and checks its CRC.
func (e *Engine) readBatch(ent *stored.Entry, pos int64, size int) (kafkaproto.Batch, error) {
	f, err := e.files.acquireFor(ent)
	if err != nil {
		return nil, err
	}
	defer e.files.release(f)
	buf := make([]byte, size)
	if err := diskio.ReadFull(f.handle, buf, pos); err != nil {
		return nil, failedEntry(f, ent, pos, err)
	}
	b, _, err := kafkaproto.NextBatch(buf)
	if err == nil {
		err = b.CheckCRC()
	}
	if err != nil {
		return nil, failedEntry(f, ent, pos, err)
	}
	return b, nil
}

var errStop = errors.New("stop")
