package log

import (
	"errors"
	"slices"
	"sort"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

// How reads, searches, truncation, retention and compaction handle the entry of a linked file.

// overlapping returns the chunks that overlap the offsets from first to last.
func overlapping(chunks []linkedChunk, first, last offset) []linkedChunk {
	chunks = chunks[sort.Search(len(chunks), func(i int) bool { return chunks[i].Last >= first }):]
	return chunks[:sort.Search(len(chunks), func(i int) bool { return chunks[i].Base > last })]
}

// within clips a chunk to the file's entry, which may be truncated. It returns false if nothing is left.
func (p *linkedChunk) within(ent *stored.Entry) bool {
	if p.Pos >= ent.Length {
		return false
	}
	p.Last, p.Length = min(p.Last, ent.Last), min(p.Length, ent.Length-p.Pos)
	return p.Base <= p.Last
}

// addWhole adds the requested batches of an entry, searching from the entry's start.
func (c *collector) addWhole(e *stored.Entry) error {
	if c.l.e.linked.has(e.File) {
		return c.addLinked(e)
	}
	return c.addEntry(e, int64(e.Pos))
}

// addLinked adds the requested batches of a linked file. It ends the read before corruption, or fails if the read
// starts there.
func (c *collector) addLinked(e *stored.Entry) error {
	chunks, err := c.l.e.linked.chunks(e.File)
	if err != nil {
		return err
	}
	for _, p := range overlapping(chunks, c.out.Next, min(e.Last, c.upTo-1)) {
		if !p.within(e) {
			continue
		}
		lost := func(h stored.Hole) bool { return h.First <= p.Last && h.Last >= max(p.Base, c.out.Next) }
		if p.corruption == corruptionNone && slices.ContainsFunc(c.holes, lost) {
			p.corruption = corruptionChanged
		}
		if p.corruption != corruptionNone {
			if c.full = true; len(c.out.spans) > 0 {
				return nil
			}
			return c.l.e.linked.corruptionError(&p)
		}
		if err := c.addEntry(&p.Entry, int64(p.Pos)); err != nil || c.full {
			return err
		}
	}
	return nil
}

// prefixChecksumOf returns the checksum of the chunk that contains a range of a file. It has none before the file's first check.
func (k *linkedFiles) prefixChecksumOf(id uint32, begin, end int64) (sum prefixChecksum, found bool, err error) {
	chunks, err := k.chunks(id)
	if err != nil {
		return sum, false, err
	}
	p := &chunks[max(sort.Search(len(chunks), func(i int) bool { return int64(chunks[i].Pos) > begin })-1, 0)]
	sum = prefixChecksum{begin: int64(p.Pos), end: int64(p.Pos) + int64(p.Length), want: p.crc}
	return sum, p.checked && end <= sum.end, nil
}

// inLinked is inEntry for a linked file.
func (s *timeSearch) inLinked(l *Log, e *stored.Entry) (found TimestampOffset, ok bool, err error) {
	chunks, err := l.e.linked.chunks(e.File)
	for _, p := range overlapping(chunks, s.from, min(e.Last, s.end-1)) {
		if !p.within(e) || p.MaxTime < s.min {
			continue
		}
		if p.corruption != corruptionNone {
			return found, false, l.e.linked.corruptionError(&p)
		}
		if found, ok, err = s.inEntry(l, &p.Entry); ok || err != nil {
			break
		}
	}
	return found, ok, err
}

// largestInLinked is largestIn for a linked file. It searches backwards, because timestamps usually increase.
func (s *timeSearch) largestInLinked(l *Log, e *stored.Entry) (int64, error) {
	if e.Base >= s.from && e.Last < s.end && e.Length == l.e.linked.file(e.File).Length {
		return e.MaxTime, nil
	}
	best := int64(-1)
	chunks, err := l.e.linked.chunks(e.File)
	for _, p := range slices.Backward(overlapping(chunks, s.from, min(e.Last, s.end-1))) {
		if !p.within(e) || p.MaxTime <= best || p.corruption != corruptionNone {
			continue
		}
		t, err := s.largestIn(l, &p.Entry)
		if err != nil {
			return -1, err
		}
		best = max(best, t)
	}
	return best, err
}

// shortenLinked is Engine.shorten for a linked file. It keeps the maxTime of the whole file, which it would have to
// read to lower it. It reads no batch at or above to, because a repair truncates a log exactly where corruption starts.
func (e *Engine) shortenLinked(ent *stored.Entry, to offset) (shortenedEntry, error) {
	k := shortenedEntry{Entry: *ent}
	k.Length, k.Last = 0, ent.Base-1
	chunks, err := e.linked.chunks(ent.File)
	for _, p := range slices.Backward(overlapping(chunks, ent.Base, min(ent.Last, to-1))) {
		if !p.within(ent) {
			continue
		}
		if p.corruption != corruptionNone {
			k.Length, k.Last = p.Pos+p.Length, min(p.Last, to-1)
			break
		}
		err = e.walk(&p.Entry, func(b kafkaproto.Batch, pos int64) (bool, error) {
			if b.LastOffset() < to {
				k.Length, k.Last = uint32(pos+batchSize(b)), b.LastOffset()
			}
			return b.NextOffset() < to, nil
		})
		if err != nil || k.Length > 0 {
			break
		}
	}
	return k, err
}

// addLinked adds a linked file as the segment that it was in Kafka, without reading it. The next batch starts a new
// segment.
func (w *segmentWalk) addLinked(e *stored.Entry) error {
	w.closed = true
	err := w.addBatch(max(e.Base, w.next), e.Last, int64(e.Length), e.MaxTime)
	w.closed = true
	return err
}

// linkedEntry reads the batches of a task from a linked file. It performs the file's first check if necessary.
func (j *job) linkedEntry(m *copyTask, ent *stored.Entry, each batchFunc) error {
	check := linkCheck{j.e, readPace{j.pace, j.worker}}
	chunks, err := check.checkedChunks(ent.File)
	if err == nil {
		err = j.e.linked.readChunks(overlapping(chunks, m.First, min(ent.Last, m.Last)), j.worker, func(p *linkedChunk, batches []byte) error {
			if p.corruption == corruptionNone {
				if err := j.pace(int64(len(batches))); err != nil {
					return err
				}
				return m.eachBatch(ent, batches, &format.FrameHeader{MaxTime: ent.MaxTime}, each)
			}
			// The start offset comes from the index instead of the log, because a crash may undo one that is not
			// sealed.
			start, err := j.e.index.LogStart(m.Log)
			if err != nil {
				return err
			}
			if p.Last < max(start, p.Base) {
				m.sourceOf(ent).handled += int64(p.Length) // it has no offsets that are still part of the log
				return nil
			}
			if j.isRemoved(m.Log, ent) {
				return errUnreadableRemoved
			}
			return j.e.rewrite.faults.noteCorrupt(m.Log, j.e.linked.corruptionError(p))
		})
	}
	if errors.Is(err, diskio.ErrUnlinked) {
		return nil // its records are dead
	}
	if diskio.IsIO(err) && j.isRemoved(m.Log, ent) {
		return errUnreadableRemoved
	}
	if diskio.IsIO(err) {
		j.e.files.reportLoss(ent.File, 0, int64(ent.Length), err)
		return j.e.rewrite.faults.noteUnreadable(m.Log, ent.File, err)
	}
	return err
}
