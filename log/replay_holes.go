package log

import (
	"cmp"
	"slices"

	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/stored"
)

// How recovery turns accepted corruption of sealed files into holes. Without holes, consumers would skip the lost
// records, and a follower would rejoin the ISR without fetching them again.
//
// An intact index knows which offsets a missing or truncated file held. During a rebuild an offset gap proves nothing,
// because the records may have been deleted, or may follow in a sorted file. But at the end, every offset of a log must
// have an entry, or be claimed as unused by a frame or a sorted run. All other offsets are lost.

// incompleteRun is a run that extends beyond the end of its truncated or missing file.
type incompleteRun struct {
	index.LogRun
	intact stored.Run // the entries that are still in the file
	lost   stored.Hole
}

func (c *incompleteRun) corruption(e *Engine) *CorruptionError {
	cause := errFileShort
	if c.lost.Pos == 0 {
		cause = errFileGone
	}
	return &CorruptionError{
		File: e.filePath(c.lost.Kind, c.File), Position: c.lost.Pos, Known: true, Log: c.Log, First: c.lost.First, Last: c.lost.Last,
		Detail: cause.Error(),
	}
}

// findIncompleteRuns returns the runs that have lost entries, given the sizes of the files that are too short. A
// missing file has size 0.
func (r *replay) findIncompleteRuns(sizes map[uint32]int64) (incomplete []incompleteRun, err error) {
	files := map[uint32]*catalog.File{}
	for id := range sizes {
		files[id] = r.e.seal.catalog.Infos[id]
	}
	runs, err := r.e.index.RunsIn(files)
	if err != nil {
		return nil, err
	}
	for _, x := range runs {
		size := sizes[x.File]
		c := incompleteRun{LogRun: x}
		err := r.e.index.Entries(x.Log, x.Base, x.Last+1, func(e *stored.Entry) (bool, error) {
			if int64(e.Pos)+int64(e.Length) <= size {
				c.intact.Add(e)
				return true, nil
			}
			c.intact.RunOrigin = x.RunOrigin
			c.lost = stored.Hole{First: e.Base, Last: x.Last, File: x.File, Pos: size, Kind: files[x.File].Kind}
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
		change.SetHole(c.Log, &c.lost)
		change.RemoveRun(c.Log, &c.Run)
		change.DeleteEntries(c.Log, c.lost.First, c.Last)
		change.AddRun(c.Log, &c.intact)
		if l := r.e.lookup(c.Log); l != nil {
			l.addHole(c.lost)
		}
	}
	change.SetFiles()
	if err := change.Apply(); err != nil {
		return err
	}
	change.updateCatalog()
	return nil
}

// noteClaim records that an intact file accounts for some offsets.
func (r *replay) noteClaim(x stored.Extent) {
	if !r.e.opts.AcceptCorruption || x.First > x.Last {
		return
	}
	if r.claims == nil {
		r.claims = map[tp][]stored.Extent{}
	}
	claims := r.claims[x.Log]
	if n := len(claims); n > 0 && claims[n-1].Last+1 == x.First { // or there would be one for each run of the directory
		claims[n-1].Last = x.Last
		return
	}
	r.claims[x.Log] = append(claims, x)
}

// noteRun records what an inserted run accounts for. Its corrupt frames become holes only at the end, because they may be dead: a later
// file may have the same offsets.
func (r *replay) noteRun(f *sortedFile, run int) {
	r.noteClaim(f.claim(run))
	t := &f.table[run]
	for _, lost := range f.holes {
		h := lost.hole
		if lost.log != t.Log || h.First < t.First || h.Last > t.Last {
			continue
		}
		h.Kind = format.FileSorted
		r.corruptFrames[t.Log] = append(r.corruptFrames[t.Log], h)
		var rest []stored.Extent
		for _, x := range r.claims[t.Log] {
			rest = append(rest, stored.Extent{Log: t.Log, First: x.First, Last: min(x.Last, h.First-1)}, stored.Extent{Log: t.Log, First: max(x.First, h.Last+1), Last: x.Last})
		}
		if rest != nil {
			r.claims[t.Log] = slices.DeleteFunc(rest, func(x stored.Extent) bool { return x.First > x.Last })
		}
	}
}

// corruptFrameIn returns a corrupt range of a sorted file that has some of the offsets.
func (r *replay) corruptFrameIn(x stored.Extent) (stored.Hole, bool) {
	for _, h := range r.corruptFrames[x.Log] {
		if h.First <= x.Last && h.Last >= x.First {
			return h, true
		}
	}
	return stored.Hole{}, false
}

// truncateClaims drops the claims at or above an offset. They would hide the loss of records that reuse these offsets.
func (r *replay) truncateClaims(id tp, to offset) {
	claims := r.claims[id]
	if len(claims) == 0 {
		return
	}
	for i := range claims {
		claims[i].Last = min(claims[i].Last, to-1)
	}
	r.claims[id] = slices.DeleteFunc(claims, func(x stored.Extent) bool { return x.First > x.Last })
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
				h = stored.Hole{File: at.File(), Pos: at.Offset()}
			}
			h.First = x.First
			h.Last = x.Last
			l.addHole(h)
			change.SetHole(l.id, &h)
		}
		l.mu.Unlock()
		if err != nil {
			return err
		}
	}
	if !change.HasKeys() {
		return nil
	}
	return change.Apply()
}

// lostOffsets returns the offsets of a log that no entry, hole or claim accounts for. The log's lock is held.
func (r *replay) lostOffsets(l *Log) (lost []stored.Extent, err error) {
	known := []stored.Extent{{Log: l.id, First: 0, Last: l.start - 1}}
	wasLinked := false
	add := func(e *stored.Entry) (bool, error) {
		linked := r.e.linked.has(e.File) // Kafka's cleaner leaves gaps around its segments
		last := &known[len(known)-1]
		_, corrupt := r.corruptFrameIn(stored.Extent{Log: l.id, First: last.Last + 1, Last: e.Base - 1})
		if e.Base <= last.Last+1 || ((linked || wasLinked) && !corrupt) {
			last.Last = max(last.Last, e.Last)
		} else {
			known = append(known, stored.Extent{Log: l.id, First: e.Base, Last: e.Last})
		}
		wasLinked = linked
		return true, nil
	}
	if err := r.e.index.Entries(l.id, l.start, l.sealed, add); err != nil {
		return nil, err
	}
	for _, h := range l.rare().holes {
		known = append(known, stored.Extent{Log: l.id, First: h.First, Last: h.Last})
	}
	known = append(known, r.claims[l.id]...)
	known = append(known, stored.Extent{Log: l.id, First: l.written, Last: l.written})
	slices.SortFunc(known, func(a, b stored.Extent) int { return cmp.Compare(a.First, b.First) })
	next := l.start
	for _, x := range known {
		if next < x.First && x.First <= l.written {
			lost = append(lost, stored.Extent{Log: l.id, First: next, Last: x.First - 1})
		}
		next = max(next, x.Last+1)
	}
	return lost, nil
}
