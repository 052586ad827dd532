package log

import (
	"cmp"
	"slices"

	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/indexkey"
)

// How recovery turns accepted corruption of sealed files into holes. Without holes, consumers would skip the lost
// records, and a follower would rejoin the ISR without fetching them again.
//
// An intact index knows which offsets a missing or truncated file held. During a rebuild an offset gap proves nothing,
// because the records may have been deleted, or may follow in a sorted file. But at the end, every offset of a log must
// have an entry, or be claimed as unused by a frame or a sorted run. All other offsets are lost.

// incompleteRun is a run that extends beyond the end of its truncated or missing file.
type incompleteRun struct {
	sourceRun
	intact run // the entries that are still in the file
	lost   hole
}

func (c *incompleteRun) corruption(e *Engine) *CorruptionError {
	cause := errFileShort
	if c.lost.pos == 0 {
		cause = errFileGone
	}
	return &CorruptionError{
		File: e.filePath(c.lost.kind, c.file), Position: c.lost.pos, Known: true, Log: c.log, First: c.lost.first, Last: c.lost.last,
		Detail: cause.Error(),
	}
}

// findIncompleteRuns returns the runs that have lost entries, given the sizes of the files that are too short. A
// missing file has size 0.
func (r *replay) findIncompleteRuns(sizes map[uint32]int64) (incomplete []incompleteRun, err error) {
	files := map[uint32]*fileInfo{}
	for id := range sizes {
		files[id] = r.e.seal.catalog.infos[id]
	}
	runs, err := r.e.index.runsIn(files)
	if err != nil {
		return nil, err
	}
	for _, x := range runs {
		size := sizes[x.file]
		c := incompleteRun{sourceRun: x}
		err := r.e.index.entries(x.log, x.base, x.last+1, func(e *entry) (bool, error) {
			if int64(e.pos)+int64(e.length) <= size {
				c.intact.add(e)
				return true, nil
			}
			c.intact.runOrigin = x.runOrigin
			c.lost = hole{first: e.base, last: x.last, file: x.file, pos: size, kind: files[x.file].kind}
			incomplete = append(incomplete, c)
			return false, nil
		})
		if err != nil {
			return nil, err
		}
	}
	return incomplete, nil
}

// markIncompleteRuns turns the lost parts of runs into holes. It also removes their entries, so that no reader tries to
// access them.
func (r *replay) markIncompleteRuns(incomplete []incompleteRun) error {
	if len(incomplete) == 0 {
		return nil
	}
	change := r.e.seal.newChange()
	for _, c := range incomplete {
		change.set(indexkey.OfOffset(nil, indexkey.Hole, c.log, c.last), c.lost.encode())
		change.set(indexkey.OfOffset(nil, indexkey.Run, c.log, c.last), nil)
		change.del(indexkey.OfOffset(nil, indexkey.Entry, c.log, c.lost.first), indexkey.OfOffset(nil, indexkey.Entry, c.log, c.last+1))
		change.countRun(c.log, &c.run, -1)
		change.addRun(c.log, &c.intact)
		if l := r.e.lookup(c.log); l != nil {
			l.addHole(c.lost)
		}
	}
	change.setFiles()
	if err := r.e.index.ingest(change.write()); err != nil {
		return err
	}
	change.updateCatalog()
	return nil
}

// noteClaim records that an intact file accounts for some offsets.
func (r *replay) noteClaim(x extent) {
	if !r.e.opts.AcceptCorruption || x.first > x.last {
		return
	}
	if r.claims == nil {
		r.claims = map[tp][]extent{}
	}
	claims := r.claims[x.log]
	if n := len(claims); n > 0 && claims[n-1].last+1 == x.first { // or there would be one for each run of the directory
		claims[n-1].last = x.last
		return
	}
	r.claims[x.log] = append(claims, x)
}

// noteRun records what an inserted run accounts for. Its corrupt frames become holes only at the end, because they may be dead: a later
// file may have the same offsets.
func (r *replay) noteRun(f *sortedFile, run int) {
	r.noteClaim(f.claim(run))
	t := &f.table[run]
	for _, lost := range f.holes {
		h := lost.hole
		if lost.log != t.log || h.first < t.first || h.last > t.last {
			continue
		}
		h.kind = format.FileSorted
		r.corruptFrames[t.log] = append(r.corruptFrames[t.log], h)
		var rest []extent
		for _, x := range r.claims[t.log] {
			rest = append(rest, extent{t.log, x.first, min(x.last, h.first-1)}, extent{t.log, max(x.first, h.last+1), x.last})
		}
		if rest != nil {
			r.claims[t.log] = slices.DeleteFunc(rest, func(x extent) bool { return x.first > x.last })
		}
	}
}

// corruptFrameIn returns a corrupt range of a sorted file that has some of the offsets.
func (r *replay) corruptFrameIn(x extent) (hole, bool) {
	for _, h := range r.corruptFrames[x.log] {
		if h.first <= x.last && h.last >= x.first {
			return h, true
		}
	}
	return hole{}, false
}

// truncateClaims drops the claims at or above an offset. They would hide the loss of records that reuse these offsets.
func (r *replay) truncateClaims(id tp, to offset) {
	claims := r.claims[id]
	if len(claims) == 0 {
		return
	}
	for i := range claims {
		claims[i].last = min(claims[i].last, to-1)
	}
	r.claims[id] = slices.DeleteFunc(claims, func(x extent) bool { return x.first > x.last })
}

// markLostOffsets adds the holes at the end of a rebuild; for other replays see apply. All replayed files must be sealed: sealing a file
// with a truncation would remove the holes above it from the index.
func (r *replay) markLostOffsets(corruption []*CorruptionError) error {
	if len(corruption) == 0 {
		return nil
	}
	change := r.e.seal.newChange()
	for _, l := range r.e.all() {
		i := slices.IndexFunc(corruption, func(c *CorruptionError) bool { return c.Known && c.Log == l.id })
		at := positionOf(corruption[max(i, 0)]) // one corrupt range can span frames of several logs
		l.mu.Lock()
		lost, err := r.lostOffsets(l)
		for _, x := range lost {
			h, found := r.corruptFrameIn(x)
			if !found {
				h = hole{file: at.File(), pos: at.Offset()}
			}
			h.first = x.first
			h.last = x.last
			l.addHole(h)
			change.set(indexkey.OfOffset(nil, indexkey.Hole, l.id, h.last), h.encode())
		}
		l.mu.Unlock()
		if err != nil {
			return err
		}
	}
	if len(change.sets) == 0 {
		return nil
	}
	return r.e.index.ingest(change.write())
}

// lostOffsets returns the offsets of a log that no entry, hole or claim accounts for. The log's lock is held.
func (r *replay) lostOffsets(l *Log) (lost []extent, err error) {
	known := []extent{{l.id, 0, l.start - 1}}
	wasLinked := false
	add := func(e *entry) (bool, error) {
		linked := r.e.linked.has(e.file) // Kafka's cleaner leaves gaps around its segments
		last := &known[len(known)-1]
		_, corrupt := r.corruptFrameIn(extent{l.id, last.last + 1, e.base - 1})
		if e.base <= last.last+1 || ((linked || wasLinked) && !corrupt) {
			last.last = max(last.last, e.last)
		} else {
			known = append(known, extent{l.id, e.base, e.last})
		}
		wasLinked = linked
		return true, nil
	}
	if err := r.e.index.entries(l.id, l.start, l.sealed, add); err != nil {
		return nil, err
	}
	for _, h := range l.rare().holes {
		known = append(known, extent{l.id, h.first, h.last})
	}
	known = append(known, r.claims[l.id]...)
	known = append(known, extent{l.id, l.written, l.written})
	slices.SortFunc(known, func(a, b extent) int { return cmp.Compare(a.first, b.first) })
	next := l.start
	for _, x := range known {
		if next < x.first && x.first <= l.written {
			lost = append(lost, extent{l.id, next, x.first - 1})
		}
		next = max(next, x.last+1)
	}
	return lost, nil
}
