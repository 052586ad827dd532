package log

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/stored"
)

// How a job reads its sources. It needs the frames ordered by log, but a WAL file has them in order of arrival. So it collects the entries
// of as many frames as fit into a window, loads these in file order (copy_load.go), and then processes them in log order.

// windowFrameBytes is the bookkeeping memory for one frame of a window.
const windowFrameBytes = 80

// batchFunc receives a batch of a task and the header of its frame. Both are valid only during the call.
type batchFunc func(m *copyTask, b kafkaproto.Batch, from *format.FrameHeader) error

type readWindow struct {
	limit  int64
	frames []windowFrame   // in log order
	bytes  int             // of the frames
	order  []frameLocation // in file order
	data   []byte
}

type windowFrame struct {
	stored.Entry
	task   *copyTask
	at     int // in readWindow.data
	loaded bool
}

type frameLocation struct {
	at    position
	index int
}

func (f *windowFrame) size() int { return format.FrameHeaderLen + int(f.Length) }

// read calls each with the batches of the tasks, in order.
func (j *job) read(tasks []copyTask, each batchFunc) error {
	w := &j.window
	w.reset()
	if j.kind == catalog.JobClean { // its input may exceed the page cache
		j.loader.begin(tasks)
	}
	for i := range tasks {
		m := &tasks[i]
		from := max(m.First, m.skipBelow)
		if j.kind != catalog.JobClean { // the cleaner has set it
			// The start offset comes from the index instead of the log, because a crash may undo one that is not
			// sealed.
			start, err := j.e.index.LogStart(m.Log)
			if err != nil {
				return j.e.handleIndexError(err)
			}
			m.skipBelow = start
			from = m.First
		}
		var failed error
		err := j.e.index.Entries(m.Log, from, m.Last+1, func(e *stored.Entry) (bool, error) {
			failed = j.addEntry(m, e, each)
			if len(w.frames)%index.EntriesPerYield == 0 {
				j.worker.Yield()
			}
			return failed == nil, nil
		})
		if err != nil || failed != nil {
			return cmp.Or(failed, j.e.handleIndexError(err))
		}
	}
	return j.flush(each)
}

func (w *readWindow) reset() {
	w.frames = w.frames[:0]
	w.order = w.order[:0]
	w.bytes = 0
}

func (j *job) addEntry(m *copyTask, e *stored.Entry, each batchFunc) error {
	w := &j.window
	s := m.sourceOf(e)
	if s == nil {
		return fmt.Errorf("%w: log %s now has offsets %d-%d in file %d", errSourcesChanged, m.Log, e.Base, e.Last, e.File)
	}
	if e.Last < m.skipBelow { // a large deletion has left the entry (internal/index/removal.go)
		s.handled += int64(e.Length)
		s.deletedBelow = e.Last + 1
		return nil
	}
	linked := j.e.linked.has(e.File)
	if linked || int64(w.bytes+len(w.frames)*windowFrameBytes)+int64(e.Length) > w.limit {
		if err := j.flush(each); err != nil {
			return err
		}
	}
	if linked {
		return j.linkedEntry(m, e, each)
	}
	f := windowFrame{Entry: *e, task: m, at: w.bytes}
	w.order = append(w.order, frameLocation{format.At(e.File, int64(e.Pos)-format.FrameHeaderLen), len(w.frames)})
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
	var h format.FrameHeader
	for i := range w.frames {
		f := &w.frames[i]
		payload, err := j.verified(f, &h)
		if errors.Is(err, diskio.ErrUnlinked) {
			continue // the file was unlinked since the lookup; checkCopies confirms that its records are dead
		}
		if err != nil {
			if j.isRemoved(f.task.Log, &f.Entry) {
				return errUnreadableRemoved
			}
			return j.e.rewrite.faults.noteUnreadable(f.task.Log, f.File, err)
		}
		if h.MaxTime, err = j.e.files.resolveTime(f.File, h.MaxTime); err != nil {
			h.MaxTime = stored.WrittenAt(j.e.env.Clock.Now().UnixMilli()) // later than the true time, so nothing expires too early
		}
		if err := f.task.eachBatch(&f.Entry, payload, &h, each); err != nil {
			return err
		}
		if err := j.pace(int64(f.Length) / 2); err != nil {
			return err
		}
	}
	return nil
}

// isRemoved reports whether a log has lost records of an entry, by a truncation or a deletion that the index may not have yet.
func (j *job) isRemoved(id tp, e *stored.Entry) bool {
	l := j.e.lookup(id)
	return l == nil || logEntry{l, *e}.isOutdated()
}

// verified returns the payload of a frame after verifying its checksums, and sets h. Otherwise corrupt bytes would get a valid checksum in
// the sorted file. A frame that is truncated, corrupt or not loaded is read again by itself.
func (j *job) verified(f *windowFrame, h *format.FrameHeader) (payload []byte, err error) {
	raw := j.window.data[f.at:][:f.size()]
	if f.loaded && h.Decode(raw) == nil && h.Length == f.Length && h.At == format.At(f.File, int64(f.Pos)-format.FrameHeaderLen) &&
		format.CheckFrame(h, raw[:format.FrameHeaderLen], raw[format.FrameHeaderLen:], format.SaltOf(j.e.files.directory, f.File)) == nil {
		return raw[format.FrameHeaderLen:], nil
	}
	source, err := j.e.files.acquireFor(&f.Entry)
	if err != nil {
		return nil, err
	}
	defer j.e.files.release(source)
	*h, payload, err = source.frame(&f.Entry)
	if !errors.Is(err, ErrCorrupt) {
		return payload, err
	}
	var proven bool
	if l := j.e.lookup(f.task.Log); l != nil {
		*h, payload, proven = l.provenPayload(source, &f.Entry)
	}
	if !proven {
		return nil, err
	}
	return payload, nil
}

// sourceOf returns the source that an entry belongs to, nil if the entry is not part of the plan.
func (m *copyTask) sourceOf(e *stored.Entry) *source {
	return findSource(m.sources, e.File, e.Base, e.Last)
}

// eachBatch calls each with those batches of a verified payload that belong to the entry and to the task, and counts
// them for checkCopies.
func (m *copyTask) eachBatch(ent *stored.Entry, payload []byte, h *format.FrameHeader, each batchFunc) error {
	s := m.sourceOf(ent)
	for rest := payload; len(rest) > 0; {
		b, tail, err := kafkaproto.NextBatch(rest)
		if err != nil {
			return err
		}
		rest = tail
		if b.BaseOffset() < max(ent.Base, m.First) || b.LastOffset() > ent.Last || b.BaseOffset() > m.Last {
			continue // truncated, or part of another task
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
func (f *file) frame(ent *stored.Entry) (h format.FrameHeader, payload []byte, err error) {
	pos := int64(ent.Pos) - format.FrameHeaderLen
	raw := make([]byte, format.FrameHeaderLen+int(ent.Length))
	if err := diskio.ReadFull(f.handle, raw, pos); err != nil {
		return h, nil, failedEntry(f, ent, pos, err)
	}
	if err := h.Decode(raw); err != nil {
		return h, nil, failedEntry(f, ent, pos, err)
	}
	if h.At != format.At(f.id, pos) || h.Length < ent.Length {
		return h, nil, failedEntry(f, ent, pos, format.ErrFramePosition)
	}
	if h.Length > ent.Length {
		raw = append(raw, make([]byte, h.Length-ent.Length)...)
		if err := diskio.ReadFull(f.handle, raw[format.FrameHeaderLen+ent.Length:], int64(ent.Pos)+int64(ent.Length)); err != nil {
			return h, nil, failedEntry(f, ent, pos, err)
		}
	}
	payload = raw[format.FrameHeaderLen:]
	if err := format.CheckFrame(&h, raw[:format.FrameHeaderLen], payload, format.SaltOf(f.table.directory, f.id)); err != nil {
		return h, nil, failedEntry(f, ent, pos, err)
	}
	return h, payload, nil
}
