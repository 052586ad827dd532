package log

import (
	"errors"
	"slices"
	"sort"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
)

// How reads, searches, truncation, retention and compaction handle the entry of a linked file.

// overlapping returns the chunks that overlap the offsets from first to last.
func overlapping(chunks []linkedChunk, first, last offset) []linkedChunk {
	chunks = chunks[sort.Search(len(chunks), func(i int) bool { return chunks[i].last >= first }):]
	return chunks[:sort.Search(len(chunks), func(i int) bool { return chunks[i].base > last })]
}

// within clips a chunk to the file's entry, which may be truncated. It returns false if nothing is left.
func (p *linkedChunk) within(ent *entry) bool {
	if p.pos >= ent.length {
		return false
	}
	p.last, p.length = min(p.last, ent.last), min(p.length, ent.length-p.pos)
	return p.base <= p.last
}

// addWhole adds the requested batches of an entry, searching from the entry's start.
func (c *collector) addWhole(e *entry) error {
	if c.l.e.linked.has(e.file) {
		return c.addLinked(e)
	}
	return c.addEntry(e, int64(e.pos))
}

// addLinked adds the requested batches of a linked file. It ends the read before corruption, or fails if the read
// starts there.
func (c *collector) addLinked(e *entry) error {
	chunks, err := c.l.e.linked.chunks(e.file)
	if err != nil {
		return err
	}
	for _, p := range overlapping(chunks, c.out.Next, min(e.last, c.upTo-1)) {
		if !p.within(e) {
			continue
		}
		lost := func(h hole) bool { return h.first <= p.last && h.last >= max(p.base, c.out.Next) }
		if p.corruption == corruptionNone && slices.ContainsFunc(c.holes, lost) {
			p.corruption = corruptionChanged
		}
		if p.corruption != corruptionNone {
			if c.full = true; len(c.out.Spans) > 0 {
				return nil
			}
			return c.l.e.linked.corruptionError(&p)
		}
		if err := c.addEntry(&p.entry, int64(p.pos)); err != nil || c.full {
			return err
		}
	}
	return nil
}

// inLinked is inEntry for a linked file.
func (s *timeSearch) inLinked(l *Log, e *entry) (found TimestampOffset, ok bool, err error) {
	chunks, err := l.e.linked.chunks(e.file)
	for _, p := range overlapping(chunks, s.from, min(e.last, s.end-1)) {
		if !p.within(e) || p.maxTime < s.min {
			continue
		}
		if p.corruption != corruptionNone {
			return found, false, l.e.linked.corruptionError(&p)
		}
		if found, ok, err = s.inEntry(l, &p.entry); ok || err != nil {
			break
		}
	}
	return found, ok, err
}

// largestInLinked is largestIn for a linked file. It searches backwards, because timestamps usually increase.
func (s *timeSearch) largestInLinked(l *Log, e *entry) (int64, error) {
	if e.base >= s.from && e.last < s.end && e.length == l.e.linked.file(e.file).length {
		return e.maxTime, nil
	}
	best := int64(-1)
	chunks, err := l.e.linked.chunks(e.file)
	for _, p := range slices.Backward(overlapping(chunks, s.from, min(e.last, s.end-1))) {
		if !p.within(e) || p.maxTime <= best || p.corruption != corruptionNone {
			continue
		}
		t, err := s.largestIn(l, &p.entry)
		if err != nil {
			return -1, err
		}
		best = max(best, t)
	}
	return best, err
}

// shortenLinked is Engine.shorten for a linked file. It keeps the maxTime of the whole file, which it would have to
// read to lower it. It reads no batch at or above to, because a repair truncates a log exactly where corruption starts.
func (e *Engine) shortenLinked(ent *entry, to offset) (shortenedEntry, error) {
	k := shortenedEntry{entry: *ent}
	k.length, k.last = 0, ent.base-1
	chunks, err := e.linked.chunks(ent.file)
	for _, p := range slices.Backward(overlapping(chunks, ent.base, min(ent.last, to-1))) {
		if !p.within(ent) {
			continue
		}
		if p.corruption != corruptionNone {
			k.length, k.last = p.pos+p.length, min(p.last, to-1)
			break
		}
		err = e.walk(&p.entry, func(b kafkaproto.Batch, pos int64) (bool, error) {
			if b.LastOffset() < to {
				k.length, k.last = uint32(pos+batchSize(b)), b.LastOffset()
			}
			return b.NextOffset() < to, nil
		})
		if err != nil || k.length > 0 {
			break
		}
	}
	return k, err
}

// addLinked adds a linked file as the segment that it was in Kafka, without reading it. The next batch starts a new
// segment.
func (w *segmentWalk) addLinked(e *entry) error {
	w.closed = true
	err := w.addBatch(max(e.base, w.next), e.last, int64(e.length), e.maxTime)
	w.closed = true
	return err
}

// linkedEntry reads the batches of a task from a linked file. It performs the file's first check if necessary.
func (j *job) linkedEntry(m *copyTask, ent *entry, each batchFunc) error {
	check := linkCheck{j.e, readPace{j.pace, j.worker}}
	chunks, err := check.checkedChunks(ent.file)
	if err == nil {
		err = j.e.linked.readChunks(overlapping(chunks, m.first, min(ent.last, m.last)), j.worker, func(p *linkedChunk, batches []byte) error {
			if p.corruption == corruptionNone {
				if err := j.pace(int64(len(batches))); err != nil {
					return err
				}
				return m.eachBatch(ent, batches, &format.FrameHeader{MaxTime: ent.maxTime}, each)
			}
			// The start offset comes from the index instead of the log, because a crash may undo one that is not
			// sealed.
			start, err := j.e.index.logStart(m.log)
			if err != nil {
				return err
			}
			if p.last < max(start, p.base) {
				m.sourceOf(ent).handled += int64(p.length) // it has no offsets that are still part of the log
				return nil
			}
			return j.e.rewrite.faults.noteCorrupt(m.log, j.e.linked.corruptionError(p))
		})
	}
	if errors.Is(err, errUnlinked) {
		return nil // its records are dead
	}
	if isIO(err) {
		j.e.files.reportLoss(ent.file, 0, int64(ent.length), err)
		return j.e.rewrite.faults.noteUnreadable(m.log, ent.file, err)
	}
	return err
}
