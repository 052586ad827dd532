package log

import (
	"errors"
	"slices"
	"sort"

	"github.com/streambus/streambus/kafkaproto"
)

// What reads, searches, truncation, retention and compaction do with the entry of a linked file.

// overlapping returns the pieces that have offsets from first to last.
func overlapping(pieces []linkPiece, first, last offset) []linkPiece {
	pieces = pieces[sort.Search(len(pieces), func(i int) bool { return pieces[i].last >= first }):]
	return pieces[:sort.Search(len(pieces), func(i int) bool { return pieces[i].base > last })]
}

// within cuts a piece where the file's entry ends, which may be truncated. It returns false if nothing is left.
func (p *linkPiece) within(of *entry) bool {
	if p.pos >= of.length {
		return false
	}
	p.last, p.length = min(p.last, of.last), min(p.length, of.length-p.pos)
	return p.base <= p.last
}

// addWhole adds the batches that the read asks for of an entry of the log.
func (c *collector) addWhole(e *entry) error {
	if c.l.e.linked.has(e.file) {
		return c.addLinked(e)
	}
	return c.addEntry(e, int64(e.pos))
}

// addLinked ends the read before damage, or fails if it begins there.
func (c *collector) addLinked(e *entry) error {
	pieces, err := c.l.e.linked.pieces(e.file)
	if err != nil {
		return err
	}
	for _, p := range overlapping(pieces, c.out.Next, min(e.last, c.upTo-1)) {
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
			return c.l.e.linked.damage(&p)
		}
		if err := c.addEntry(&p.entry, int64(p.pos)); err != nil || c.full {
			return err
		}
	}
	return nil
}

// inLinked is inEntry for a linked file.
func (s *timeSearch) inLinked(l *Log, e *entry) (found TimestampOffset, ok bool, err error) {
	pieces, err := l.e.linked.pieces(e.file)
	for _, p := range overlapping(pieces, s.from, min(e.last, s.end-1)) {
		if !p.within(e) || p.maxTime < s.min {
			continue
		}
		if p.corruption != corruptionNone {
			return found, false, l.e.linked.damage(&p)
		}
		if found, ok, err = s.inEntry(l, &p.entry); ok || err != nil {
			break
		}
	}
	return found, ok, err
}

// largestInLinked is largestIn for a linked file. It goes backwards, because timestamps mostly rise.
func (s *timeSearch) largestInLinked(l *Log, e *entry) (int64, error) {
	if e.base >= s.from && e.last < s.end && e.length == l.e.linked.file(e.file).length {
		return e.maxTime, nil
	}
	best := int64(-1)
	pieces, err := l.e.linked.pieces(e.file)
	for _, p := range slices.Backward(overlapping(pieces, s.from, min(e.last, s.end-1))) {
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

// shortenLinked is Engine.shorten for a linked file. maxTime stays that of the whole file, which would have to be read to lower it. It
// reads no batch from to on, because a log is truncated where damage begins.
func (e *Engine) shortenLinked(of *entry, to offset) (kept, error) {
	k := kept{entry: *of}
	k.length, k.last = 0, of.base-1
	pieces, err := e.linked.pieces(of.file)
	for _, p := range slices.Backward(overlapping(pieces, of.base, min(of.last, to-1))) {
		if !p.within(of) {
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

// addLinked adds a linked file as the segment that it was in Kafka, without reading it. What follows begins another one.
func (w *segmentWalk) addLinked(e *entry) error {
	w.closed = true
	err := w.addBatch(max(e.base, w.next), e.last, int64(e.length), e.maxTime)
	w.closed = true
	return err
}

// linkedEntry reads the batches of a move from a linked file. It does the file's first check, unless that is done.
func (j *job) linkedEntry(m *move, of *entry, each batchFunc) error {
	check := linkCheck{j.e, j.pace}
	pieces, err := check.checkedPieces(of.file)
	if err == nil {
		err = j.e.linked.readPieces(overlapping(pieces, m.first, min(of.last, m.last)), func(p *linkPiece, batches []byte) error {
			if p.corruption == corruptionNone {
				if err := j.pace(int64(len(batches))); err != nil {
					return err
				}
				return m.eachBatch(of, batches, &frameHeader{maxTime: of.maxTime}, each)
			}
			// By the index, not by the log: a crash may take back a start that is not sealed.
			start, err := j.e.index.logStart(m.log)
			if err != nil {
				return err
			}
			if p.last < max(start, p.base) {
				m.sourceOf(of).handled += int64(p.length) // it has no offsets that are still part of the log
				return nil
			}
			return j.e.compact.faults.noteCorrupt(m.log, j.e.linked.damage(p))
		})
	}
	if errors.Is(err, errUnlinked) {
		return nil // its records are dead
	}
	if isIO(err) {
		j.e.files.reportLoss(of.file, 0, int64(of.length), err)
		return j.e.compact.faults.noteUnreadable(m.log, of.file, err)
	}
	return err
}
