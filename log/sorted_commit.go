package log

import (
	"iter"
	"slices"

	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/stored"
)

// How a rewrite atomically replaces records with their copies
//
// A job writes a sorted file and makes it durable while the logs keep changing. The file is then installed:
//
//  1. The sealer checks the file against the index (copy_check.go), and writes a record that names it to the WAL
//     (install). That record is the commit point: once it is durable, the file is valid.
//  2. One atomic change of the index points the entries to the sorted file instead of the files that they were copied
//     from (commit). Offsets do not change, and readers may use either location meanwhile.
//  3. That change lowers the live bytes of the old files. Files without live bytes are unlinked (unlink.go).
//
// After a crash before the commit point, recovery removes the sorted file, and the originals are untouched. After a
// crash between steps 1 and 2, recovery finds the record and performs step 2 (replay_sorted.go).
//
// Invariants:
//
//   - Step 2 precedes the seal of the WAL file with the record (commitPending), because no replay would see the record
//     afterwards.
//   - commit must not simply insert all entries of the new file. Since the copy was made, the log may have been
//     truncated or deleted, or its start offset may have advanced. So commit looks up which originals the index still
//     has, and replaces only those.
//   - That does not work during an index rebuild, because the originals may have been unlinked. The sorted file is then
//     authoritative, and replaces all runs that are older than its own (rebuilding).
//
// For example, a job copies offsets 0-99 from WAL file 3. Meanwhile the log start offset advances to 20, the log is
// truncated to 80, and new records 80-89 are sealed in WAL file 6. The commit inserts only 20-79 from the sorted file.
// The run in file 6 stays, because its source WAL file is newer than the copy's.

// betweenInstallations calls change while no sorted file is being installed. It fails if a valid one is not in the index yet.
func (s *sealer) betweenInstallations(change func()) error {
	s.installing.Lock()
	defer s.installing.Unlock()
	if s.hasPending.Load() {
		return errInstallPending
	}
	change()
	return nil
}

// install makes durable sorted files valid. It runs on the sealer's goroutine. valid reports whether the files may be
// valid now, in which case they must not be removed, even if there is an error.
func (s *sealer) install(files []*sortedFile) (valid bool, err error) {
	s.installing.Lock()
	defer s.installing.Unlock()
	if err := s.commitPending(); err != nil {
		return false, err
	}
	if err := s.completeRemovalsOfCleaned(files); err != nil {
		return false, s.e.handleIndexError(err)
	}
	if err := s.checkCopies(files); err != nil {
		return false, err
	}
	var body []byte
	for _, f := range files {
		body = format.AppendSorted(body, format.FileEnd{ID: f.id, End: uint32(f.end)})
	}
	if err := s.e.waitWritten(item{data: body}); err != nil {
		return false, err
	}
	s.pending = append(s.pending, files...)
	s.hasPending.Store(true)
	if err := s.e.sync.wait(position(s.e.write.publishedEnd.Load())); err != nil {
		return true, err
	}
	return true, s.commitPending()
}

// commitPending adds the valid sorted files that are not in the index yet. It must succeed before the next WAL file is
// sealed.
func (s *sealer) commitPending() error {
	for len(s.pending) > 0 {
		f := s.pending[0]
		if err := s.commit(f); err != nil {
			return err
		}
		s.pending[0] = nil // its tasks may be large
		s.pending = s.pending[1:]
	}
	s.hasPending.Store(false)
	return nil
}

// retryPending retries a failed commit. Jobs call it before they plan, or they would copy the same runs again.
func (s *sealer) retryPending() error {
	if !s.hasPending.Load() {
		return nil
	}
	return s.runJob(s.commitPending)
}

// commit replaces the originals of a sorted file's runs in the index with those runs.
func (s *sealer) commit(f *sortedFile) error {
	s.worker.Resume()
	b := s.newChange()
	b.addSortedFile(f)
	all := make([]int, len(f.table))
	for i := range all {
		all[i] = i
	}
	for runs := range f.byLog(all) {
		if err := b.replace(f, runs, false); err != nil {
			return err
		}
		s.worker.Yield()
	}
	b.markSkipped(f.id)
	if err := b.commit(); err != nil {
		return err
	}
	s.checkLive(nil)
	return nil
}

// addSortedFile adds a file without its runs, unless the index has it.
func (b *indexChange) addSortedFile(f *sortedFile) {
	if b.Info(f.id) != nil {
		return
	}
	var contents []byte
	for _, r := range f.table {
		contents = stored.Extent{Log: r.Log, First: r.First, Last: r.Last}.Append(contents)
	}
	b.SetContents(f.id, contents)
	if len(f.holes) == 0 {
		b.SetFrames(f.id, f.frameMap())
	}
	b.Infos[f.id] = &catalog.File{ID: f.id, Kind: format.FileSorted, End: f.end, SourceWAL: f.sourceWAL(), Total: f.bytes() + f.erased}
	b.Infos[f.id].Sort = f.sort
	b.Infos[f.id].Corrupt = f.corrupt
}

// byLog divides indexes of the file's table into those of each log.
func (f *sortedFile) byLog(runs []int) iter.Seq[[]int] {
	return func(yield func([]int) bool) {
		for rest := runs; len(rest) > 0; {
			n := 1
			for n < len(rest) && f.table[rest[n]].Log == f.table[rest[0]].Log {
				n++
			}
			if !yield(rest[:n]) {
				return
			}
			rest = rest[n:]
		}
	}
}

// replacement replaces index entries of one log with runs of a sorted file.
type replacement struct {
	b        *indexChange
	f        *sortedFile
	id       tp
	runs     []int        // indexes of the log's runs in the file's table, in order
	replaced []stored.Run // the runs that they were copied from
	// end is the offset after the last replaced entry, or -1 if the index has none of the originals left. Copied
	// records at or above it have been truncated since.
	end offset
	// rebuilding is set during an index rebuild. The index may then have records that were already obsolete when the
	// runs were copied.
	rebuilding bool
}

func (b *indexChange) replace(f *sortedFile, runs []int, rebuilding bool) error {
	p := replacement{b: b, f: f, id: f.table[runs[0]].Log, runs: runs, end: -1, rebuilding: rebuilding}
	if err := p.findReplaced(); err != nil {
		return err
	}
	if err := p.removeReplaced(); err != nil {
		return err
	}
	start, err := b.s.e.index.LogStart(p.id)
	if err != nil {
		return err
	}
	for _, i := range runs {
		end := p.end
		if rebuilding {
			end = f.table[i].Last + 1
		}
		if err := p.insertRun(i, start, end); err != nil {
			return err
		}
		if err := b.dropCleanedAborted(f, i, end); err != nil {
			return err
		}
	}
	if rebuilding || p.end < 0 || !slices.ContainsFunc(runs, func(i int) bool { return f.table[i].Cleaned }) {
		return nil
	}
	return b.extendChecked(p.id, f.id)
}

// dropCleanedAborted removes the aborted transactions whose markers compaction by key has removed. This must be part of
// the same index change: without the marker, a consumer would treat all later records of the producer as aborted.
func (b *indexChange) dropCleanedAborted(f *sortedFile, i int, end offset) error {
	r := &f.table[i]
	if !r.Cleaned {
		return nil
	}
	return b.dropAborted(r.Log, r.First, min(r.Last+1, end), f.entries[i])
}

// findReplaced finds the runs to replace: those in other files that overlap the copy, and whose source WAL file is not
// newer than the copy's. A newer one was written after a truncation.
func (p *replacement) findReplaced() error {
	found := map[offset]bool{} // by last offset; a run may overlap several copied ones
	for _, i := range p.runs {
		r := &p.f.table[i]
		upTo := r.Last + 1
		if p.rebuilding {
			upTo = 1 << 62
		}
		err := p.b.s.e.index.Runs(p.id, r.First, upTo, func(o *stored.Run) (bool, error) {
			if o.File != p.f.id && o.SourceWAL <= r.SourceWAL && !found[o.Last] {
				found[o.Last] = true
				p.replaced = append(p.replaced, *o)
			}
			return true, nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// replaces reports whether the copy replaces the entry e of the old run o. That is the case if e starts within the
// offsets of a copied run and is not newer than it.
//
// In a rebuild, a run also replaces strictly older entries at higher offsets. Those were truncated before the run's
// records were written, but the file with the truncation record may have been unlinked. An entry with the same source
// WAL file is exempt, because it may simply continue the run.
func (p *replacement) replaces(o *stored.Run, e *stored.Entry) bool {
	return slices.ContainsFunc(p.runs, func(i int) bool {
		r := &p.f.table[i]
		return e.Base >= r.First && (e.Base <= r.Last && o.SourceWAL <= r.SourceWAL || p.rebuilding && o.SourceWAL < r.SourceWAL)
	})
}

// replacesAll reports whether one copied run replaces all entries of the old run o. It is false in a rebuild.
func (p *replacement) replacesAll(o *stored.Run) bool {
	return !p.rebuilding && slices.ContainsFunc(p.runs, func(i int) bool {
		r := &p.f.table[i]
		return o.Base >= r.First && o.Last <= r.Last && o.SourceWAL <= r.SourceWAL
	})
}

// truncationOffset returns the offset at which a copied run starts inside an entry of an old run, or -1 if none does.
// This occurs only in a rebuild, and implies that the entry was truncated there.
func (p *replacement) truncationOffset(o *stored.Run, e *stored.Entry) offset {
	for _, i := range p.runs {
		if r := &p.f.table[i]; p.rebuilding && e.Base < r.First && e.Last >= r.First && o.SourceWAL <= r.SourceWAL {
			return r.First
		}
	}
	return -1
}

// removeReplaced removes the replaced entries. Parts of an old run may remain before and after them.
func (p *replacement) removeReplaced() error {
	b := p.b
	for i := range p.replaced {
		o := &p.replaced[i]
		b.RemoveRun(p.id, o)
		b.markDeleted(p.id, o.File) // a later deletion would not find the original any more
		if p.replacesAll(o) {       // the usual case, which must not cost the sealer a lookup for each frame
			p.removeEntries(o.Base, o.Last)
			p.end = max(p.end, o.Last+1)
			continue
		}
		var left stored.Run
		first := offset(-1) // first and last delimit adjacent entries to remove
		flush := func() {
			left.RunOrigin = o.RunOrigin
			b.AddRun(p.id, &left)
			left = stored.Run{}
		}
		last, seen := offset(-1), 0
		err := b.s.e.index.Entries(p.id, o.Base, o.Last+1, func(e *stored.Entry) (bool, error) {
			if seen++; seen%index.EntriesPerYield == 0 {
				b.s.worker.Yield()
			}
			switch {
			case e.File != o.File:
			case p.replaces(o, e):
				flush()
				if first < 0 {
					first = e.Base // no key lies between base and last, and ranges of adjacent runs can then be merged
				}
				last = e.Last
				p.end = max(p.end, e.Last+1)
			default:
				p.removeEntries(first, last)
				first = -1
				if to := p.truncationOffset(o, e); to >= 0 {
					p.removeEntries(e.Last, e.Last)
					k, err := b.s.e.truncateEntry(p.id, e, to)
					if err != nil || k.Length == 0 {
						return err == nil, err
					}
					e = &k.Entry
					b.SetEntry(p.id, e)
				}
				left.Add(e)
			}
			return true, nil
		})
		if err != nil {
			return err
		}
		p.removeEntries(first, last)
		flush()
	}
	return nil
}

func (p *replacement) removeEntries(first, last offset) {
	if first >= 0 {
		p.b.DeleteEntries(p.id, first, last)
	}
}

// insertRun inserts the part of a copied run in [start, end), which excludes deleted and truncated records.
func (p *replacement) insertRun(i int, start, end offset) error {
	var r stored.Run
	for k := range p.f.entries[i] {
		e := p.f.entries[i][k]
		if e.Last < start {
			continue
		}
		if e.Base >= end {
			break
		}
		if e.Last >= end {
			left, err := p.b.s.e.shorten(&e, end)
			if err != nil {
				return err
			}
			if left.Length == 0 || left.Last < start {
				break
			}
			e = left.Entry
		}
		p.b.SetEntry(p.id, &e)
		r.Add(&e)
	}
	r.RunOrigin = p.f.table[i].RunOrigin
	p.b.AddRun(p.id, &r)
	// Records may have been deleted since they were copied, also within the first frame.
	entries := p.f.entries[i]
	deleted := r.Bytes < payloadBytes(entries)
	if !deleted && len(entries) > 0 && entries[0].Base < start {
		below, err := p.b.s.e.shorten(&entries[0], start)
		deleted = err != nil || below.Length > 0
	}
	if deleted {
		p.b.markDeleted(p.id, p.f.id)
		if p.b.s.e.lookup(p.id) == nil {
			p.b.holdsDeleted[p.f.id] = true
		}
	}
	return nil
}

// bytes returns the size of all records in the file.
func (f *sortedFile) bytes() (n int64) {
	for _, entries := range f.entries {
		n += payloadBytes(entries)
	}
	return n
}
