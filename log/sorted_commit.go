package log

import (
	"slices"
)

// How the copies that compaction made replace the originals.
//
// Compaction writes a sorted file while the logs go on changing. The file is then installed:
//
//  1. The sealer checks it against the index (copy_check.go), and writes a record to the WAL that names it (install). When that record is
//     durable, the file is valid.
//  2. One change of the index points the entries to the sorted file in place of the files that they were copied from (commit). The
//     offsets and records of the logs stay the same, so readers find either place.
//  3. The live bytes of the old files fall. Files without live bytes are unlinked (unlink.go).
//
// A crash between 1 and 2 loses nothing: the start finds the record and does step 2 (replay_sorted.go).
//
// Invariants:
//   - Step 2 comes before the WAL file with the record is sealed (commitPending). After that no replay would see the record.
//   - commit must not simply write the entries of the new file. Since the copy was made, the log may have been truncated, deleted, or
//     given a new start. So it looks up which of the originals the index still has, and replaces only those.
//   - While the index is rebuilt this does not work, because originals may have been unlinked. Then the sorted file alone says what the
//     log has, and it wins over all runs that are older than its own (rebuilding).

// install makes sorted files valid that are written and durable. It runs on the sealer's goroutine. valid tells whether the files may
// be valid now, which is possible even if there is an error: then they must not be removed.
func (s *sealer) install(files []*sortedFile) (valid bool, err error) {
	s.e.compact.installing.lock()
	defer s.e.compact.installing.unlock()
	if err := s.commitPending(); err != nil {
		return false, err
	}
	if err := s.checkCopies(files); err != nil {
		return false, err
	}
	var body []byte
	for _, f := range files {
		body = appendSorted(body, fileEnd{f.id, uint32(f.end)})
	}
	if err := s.e.waitWritten(item{data: body}); err != nil {
		return false, err
	}
	s.pending = append(s.pending, files...)
	s.hasPending.Store(true)
	if err := s.e.sync.wait(position(s.e.write.at.Load())); err != nil {
		return true, err
	}
	return true, s.commitPending()
}

// commitPending adds the sorted files to the index that are valid and not in it yet. No WAL file may be sealed before.
func (s *sealer) commitPending() error {
	for len(s.pending) > 0 {
		f := s.pending[0]
		if err := s.commit(f, nil, false); err != nil {
			return err
		}
		s.pending = s.pending[1:]
	}
	s.hasPending.Store(false)
	return nil
}

// retryPending repeats a commit that has failed. Jobs call it before they plan: they would copy the same runs again, in vain.
func (s *sealer) retryPending() error {
	if !s.hasPending.Load() {
		return nil
	}
	return s.runJob(s.commitPending)
}

// commit replaces the originals of a sorted file's runs in the index by the runs. only lists runs by their place in the table; nil
// means all. See the top of this file for rebuilding.
func (s *sealer) commit(f *sortedFile, only []int, rebuilding bool) error {
	b := s.newChange()
	if b.info(f.id) == nil {
		var contents []byte
		for _, r := range f.table {
			contents = extent{r.log, r.first, r.last}.append(contents)
		}
		b.set(fileKey(keyContents, f.id), contents)
		b.infos[f.id] = &fileInfo{id: f.id, kind: fileSorted, end: f.end, place: f.place(), total: f.bytes()}
	}
	if only == nil {
		for i := range f.table {
			only = append(only, i)
		}
	}
	for len(only) > 0 {
		n := 1
		for n < len(only) && f.table[only[n]].log == f.table[only[0]].log {
			n++
		}
		if err := b.replace(f, only[:n], rebuilding); err != nil {
			return err
		}
		only = only[n:]
	}
	b.markSkipped(f.id)
	b.setFiles()
	if err := s.e.index.ingest(b.write()); err != nil {
		return err
	}
	s.mu.Lock()
	b.updateCatalog()
	s.mu.Unlock()
	s.checkLive(nil)
	return nil
}

// replacement replaces entries of one log in the index by runs of a sorted file.
type replacement struct {
	b        *indexChange
	f        *sortedFile
	id       tp
	runs     []int // of the file's table, all of the log, in order
	replaced []run // that they were copied from
	// end is the offset after the last entry that is replaced, -1 if the index has none of the originals any more.
	end offset
	// rebuilding is set while the index is rebuilt. Then it may have records that were void already when the runs were copied.
	rebuilding bool
}

func (b *indexChange) replace(f *sortedFile, runs []int, rebuilding bool) error {
	p := replacement{b: b, f: f, id: f.table[runs[0]].log, runs: runs, end: -1, rebuilding: rebuilding}
	if err := p.findReplaced(); err != nil {
		return err
	}
	if err := p.removeReplaced(); err != nil {
		return err
	}
	start, err := b.s.e.index.logStart(p.id)
	if err != nil {
		return err
	}
	for _, i := range runs {
		end := p.end
		if rebuilding {
			end = f.table[i].last + 1
		}
		if err := p.insertRun(i, start, end); err != nil {
			return err
		}
		if err := b.dropCleanedAborted(f, i, end); err != nil {
			return err
		}
	}
	if rebuilding || p.end < 0 || !slices.ContainsFunc(runs, func(i int) bool { return f.table[i].cleaned }) {
		return nil
	}
	return b.extendChecked(p.id, f.id)
}

// dropCleanedAborted removes the aborted transactions whose markers compaction by key has removed. This must be in the same change of the
// index: without the marker, a reader would take everything that the producer wrote later for aborted.
func (b *indexChange) dropCleanedAborted(f *sortedFile, i int, end offset) error {
	r := &f.table[i]
	if !r.cleaned {
		return nil
	}
	return b.dropAborted(r.log, r.first, min(r.last+1, end), f.entries[i])
}

// findReplaced finds the runs that are replaced: older ones with the same offsets.
func (p *replacement) findReplaced() error {
	for _, i := range p.runs {
		r := &p.f.table[i]
		upTo := r.last + 1
		if p.rebuilding {
			upTo = 1 << 62
		}
		err := p.b.s.e.index.runs(p.id, r.first, upTo, func(o *run) (bool, error) {
			if o.file != p.f.id && o.place <= r.place && !slices.Contains(p.replaced, *o) {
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

// replaces tells whether an entry of an old run is replaced. In a rebuild a run also replaces everything older at higher offsets: that
// was truncated before the run was written, but the file with the record of the truncation may have been unlinked.
func (p *replacement) replaces(o *run, e *entry) bool {
	return slices.ContainsFunc(p.runs, func(i int) bool {
		r := &p.f.table[i]
		return e.base >= r.first && (e.base <= r.last && o.place <= r.place || p.rebuilding && o.place < r.place)
	})
}

// cutOffset returns where one of the runs begins inside an entry of an old run. The entry was truncated there. It returns -1 if no run
// does.
func (p *replacement) cutOffset(o *run, e *entry) offset {
	for _, i := range p.runs {
		if r := &p.f.table[i]; p.rebuilding && e.base < r.first && e.last >= r.first && o.place <= r.place {
			return r.first
		}
	}
	return -1
}

// removeReplaced removes the entries that are replaced. Parts of an old run may stay, before and after them.
func (p *replacement) removeReplaced() error {
	b := p.b
	for i := range p.replaced {
		o := &p.replaced[i]
		b.countRun(p.id, o, -1)
		b.markDeleted(p.id, o.file) // a later deletion would not find the original any more
		b.set(offsetKey(nil, keyRun, p.id, o.last), nil)
		var left run
		first := offset(-1) // from first to last are neighbouring entries to remove
		flush := func() {
			left.runOrigin = o.runOrigin
			b.addRun(p.id, &left)
			left = run{}
		}
		last := offset(-1)
		err := b.s.e.index.entries(p.id, o.base, o.last+1, func(e *entry) (bool, error) {
			switch {
			case e.file != o.file:
			case p.replaces(o, e):
				flush()
				if first < 0 {
					first = e.base // no key is between the two; the ranges of adjacent runs can then be joined
				}
				last = e.last
				p.end = max(p.end, e.last+1)
			default:
				p.removeEntries(first, last)
				first = -1
				if to := p.cutOffset(o, e); to >= 0 {
					p.removeEntries(e.last, e.last)
					k, err := b.s.e.shorten(e, to)
					if err != nil || k.length == 0 {
						return err == nil, err
					}
					e = &k.entry
					b.setEntry(p.id, e)
				}
				left.add(e)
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
		p.b.del(offsetKey(nil, keyEntry, p.id, first), offsetKey(nil, keyEntry, p.id, last+1))
	}
}

// insertRun adds a run of the file, without what is below the log's start or was truncated.
func (p *replacement) insertRun(i int, start, end offset) error {
	var r run
	for k := range p.f.entries[i] {
		e := p.f.entries[i][k]
		if e.last < start {
			continue
		}
		if e.base >= end {
			break
		}
		if e.last >= end {
			left, err := p.b.s.e.shorten(&e, end)
			if err != nil {
				return err
			}
			if left.length == 0 || left.last < start {
				break
			}
			e = left.entry
		}
		p.b.setEntry(p.id, &e)
		r.add(&e)
	}
	r.runOrigin = p.f.table[i].runOrigin
	p.b.addRun(p.id, &r)
	// Records may have been deleted since they were copied, also within the first frame.
	entries := p.f.entries[i]
	deleted := r.bytes < payloadBytes(entries)
	if !deleted && len(entries) > 0 && entries[0].base < start {
		below, err := p.b.s.e.shorten(&entries[0], start)
		deleted = err != nil || below.length > 0
	}
	if deleted {
		p.b.markDeleted(p.id, p.f.id)
	}
	return nil
}

// logStart returns the log start offset that the index has.
func (x *index) logStart(id tp) (offset, error) {
	v, err := x.get(logKey(nil, keyMeta, id))
	if err != nil || v == nil {
		return 0, err
	}
	var m meta
	err = m.decode(v)
	return m.start, err
}

// bytes returns the size of all records in the file.
func (f *sortedFile) bytes() (n int64) {
	for _, entries := range f.entries {
		n += payloadBytes(entries)
	}
	return n
}
