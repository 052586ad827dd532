package log

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/streambus/streambus/kafkaproto"
)

// How a job reads its sources. It needs the frames ordered by log, but a WAL file has them in order of arrival. So it collects the entries
// of as many frames as fit into a window, loads these in file order (copy_load.go), and then processes them in log order.

// windowFrameBytes is the bookkeeping memory for one frame of a window.
const windowFrameBytes = 80

// batchFunc receives a batch of a move and the header of its frame. Both are valid during the call.
type batchFunc func(m *move, b kafkaproto.Batch, from *frameHeader) error

type readWindow struct {
	limit  int64
	frames []windowFrame // in log order
	bytes  int           // of the frames
	order  []framePlace  // in file order
	data   []byte
}

type windowFrame struct {
	entry
	move   *move
	at     int // in readWindow.data
	loaded bool
}

type framePlace struct {
	at    position
	index int
}

func (f *windowFrame) size() int { return frameHeaderLen + int(f.length) }

// read calls each with the batches of the moves, in order.
func (j *job) read(moves []move, each batchFunc) error {
	w := &j.window
	w.reset()
	j.loader.begin(moves)
	for i := range moves {
		m := &moves[i]
		if j.kind != jobClean { // the cleaner has set it
			// By the index, not by the log: a crash may take back a start that is not sealed.
			start, err := j.e.index.logStart(m.log)
			if err != nil {
				return j.e.indexDamage(err)
			}
			m.skipBelow = start
		}
		var failed error
		err := j.e.index.entries(m.log, max(m.first, m.skipBelow), m.last+1, func(e *entry) (bool, error) {
			failed = j.addEntry(m, e, each)
			return failed == nil, nil
		})
		if err != nil || failed != nil {
			return cmp.Or(failed, j.e.indexDamage(err))
		}
	}
	return j.flush(each)
}

func (w *readWindow) reset() {
	w.frames = w.frames[:0]
	w.order = w.order[:0]
	w.bytes = 0
}

func (j *job) addEntry(m *move, e *entry, each batchFunc) error {
	w := &j.window
	if m.sourceOf(e) == nil {
		return fmt.Errorf("%w: log %s now has offsets %d-%d in file %d", errSourcesChanged, m.log, e.base, e.last, e.file)
	}
	linked := j.e.linked.has(e.file)
	if linked || int64(w.bytes+len(w.frames)*windowFrameBytes)+int64(e.length) > w.limit {
		if err := j.flush(each); err != nil {
			return err
		}
	}
	if linked {
		return j.linkedEntry(m, e, each)
	}
	f := windowFrame{entry: *e, move: m, at: w.bytes}
	w.order = append(w.order, framePlace{at(e.file, int64(e.pos)-frameHeaderLen), len(w.frames)})
	w.frames = append(w.frames, f)
	w.bytes += f.size()
	return nil
}

// flush loads and processes the frames of the window. Each phase counts for half of their bytes in throttling.
func (j *job) flush(each batchFunc) error {
	w := &j.window
	defer w.reset()
	if len(w.data) < w.bytes {
		w.data = make([]byte, max(w.bytes, min(2*w.bytes, int(w.limit))))
	}
	if err := j.load(); err != nil {
		return err
	}
	var h frameHeader
	for i := range w.frames {
		f := &w.frames[i]
		payload, err := j.verified(f, &h)
		if errors.Is(err, errUnlinked) {
			continue // the file was unlinked since the lookup; checkCopies confirms that its records are dead
		}
		if err != nil {
			return j.e.compact.faults.noteUnreadable(f.move.log, f.file, err)
		}
		if h.maxTime, err = j.e.files.timeIn(f.file, h.maxTime); err != nil {
			h.maxTime = writtenAt(j.e.env.Clock.Now().UnixMilli()) // later than it was, so nothing expires too early
		}
		if err := f.move.eachBatch(&f.entry, payload, &h, each); err != nil {
			return err
		}
		if err := j.pace(int64(f.length) / 2); err != nil {
			return err
		}
	}
	return nil
}

// verified returns the payload of a frame after verifying its checksums, and sets h. Otherwise corrupt bytes would get a valid checksum in
// the sorted file. A frame that is truncated, corrupt or not loaded is read again by itself.
func (j *job) verified(f *windowFrame, h *frameHeader) (payload []byte, err error) {
	raw := j.window.data[f.at:][:f.size()]
	if f.loaded && h.decode(raw) == nil && h.length == f.length && h.at == at(f.file, int64(f.pos)-frameHeaderLen) &&
		checkFrame(h, raw[:frameHeaderLen], raw[frameHeaderLen:], saltOf(j.e.files.directory, f.file)) == nil {
		return raw[frameHeaderLen:], nil
	}
	source, err := j.e.files.acquireFor(&f.entry)
	if err != nil {
		return nil, err
	}
	defer j.e.files.release(source)
	*h, payload, err = source.frame(&f.entry)
	return payload, err
}

// sourceOf returns the source that an entry belongs to, nil if the entry is not part of the plan.
func (m *move) sourceOf(e *entry) *source { return findSource(m.sources, e.file, e.base, e.last) }

// eachBatch calls each with those batches of a verified payload that belong to the entry and to the move, and counts them for checkCopies.
func (m *move) eachBatch(of *entry, payload []byte, h *frameHeader, each batchFunc) error {
	s := m.sourceOf(of)
	for rest := payload; len(rest) > 0; {
		b, tail, err := kafkaproto.NextBatch(rest)
		if err != nil {
			return err
		}
		rest = tail
		if b.BaseOffset() < max(of.base, m.first) || b.LastOffset() > of.last || b.BaseOffset() > m.last {
			continue // truncated, or part of another move
		}
		if b.LastOffset() < m.skipBelow {
			s.deletedBelow = b.NextOffset()
		} else if err := each(m, b, h); err != nil {
			return err
		}
		s.handled += int64(len(b))
	}
	return nil
}

// frame reads the whole frame that an entry points into. A truncated entry is shorter than its frame.
func (f *file) frame(of *entry) (h frameHeader, payload []byte, err error) {
	pos := int64(of.pos) - frameHeaderLen
	raw := make([]byte, frameHeaderLen+int(of.length))
	if err := readFull(f.handle, raw, pos); err != nil {
		return h, nil, failedEntry(f, of, pos, err)
	}
	if err := h.decode(raw); err != nil {
		return h, nil, failedEntry(f, of, pos, err)
	}
	if h.at != at(f.id, pos) || h.length < of.length {
		return h, nil, failedEntry(f, of, pos, errFramePlace)
	}
	if h.length > of.length {
		raw = append(raw, make([]byte, h.length-of.length)...)
		if err := readFull(f.handle, raw[frameHeaderLen+of.length:], int64(of.pos)+int64(of.length)); err != nil {
			return h, nil, failedEntry(f, of, pos, err)
		}
	}
	payload = raw[frameHeaderLen:]
	if err := checkFrame(&h, raw[:frameHeaderLen], payload, saltOf(f.table.directory, f.id)); err != nil {
		return h, nil, failedEntry(f, of, pos, err)
	}
	return h, payload, nil
}
