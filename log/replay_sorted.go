package log

import (
	"cmp"
	"errors"
	"slices"
)

// How recovery finds the records that a rewrite has copied to sorted files. A sorted file is valid if a durable record
// in the WAL names it.
//
// An intact index already has most sorted files. The others are named by unsealed WAL files, and applySorted adds them
// when the replay reaches their records.
//
// If the index is rebuilt, the newest WAL file lists the valid sorted files. Each run is inserted right after the
// replay of the newest WAL file that it was copied from (its source WAL file), and replaces the entries that the log
// has at those offsets by then.
//
// The order matters. Suppose that offsets 0-99 of WAL file 3 were compacted into sorted file 7, and that WAL file 9
// truncates the log to 50 and appends new records. If the run were inserted first, file 3 would replace it with the
// uncompacted records. If it were inserted last, it would replace the new records of file 9.

// runGroup holds the runs of a sorted file that have the same source WAL file.
type runGroup struct {
	sourceWAL uint32 // the runs are inserted after this WAL file
	file      *sortedFile
	runs      []int
}

// openSorted registers the sorted files that are in the index. If the index is rebuilt, it registers all valid ones and
// prepares toLoad.
func (r *replay) openSorted() error {
	r.e.emptyIndex = r.state.sealed == 0
	if !r.e.emptyIndex {
		for _, id := range r.sortedIDs {
			if info := r.e.seal.catalog.infos[id]; info != nil {
				r.e.files.add(id, fileSorted)
				r.e.files.list(id, uint32(info.end))
			}
		}
		return nil
	}
	listed, err := r.listedSorted()
	if err != nil {
		return err
	}
	for _, c := range listed {
		if err := r.progress.interrupted(); err != nil {
			return err
		}
		if _, exists := slices.BinarySearch(r.sortedIDs, c.id); !exists {
			if unlinking, err := r.isUnlinking(c.id); unlinking || err != nil {
				if err != nil {
					return err
				}
				continue
			}
		}
		r.e.files.add(c.id, fileSorted)
		r.e.files.list(c.id, c.end)
		r.toLoad = append(r.toLoad, unloadedFile{c, r.oldestSourceWAL(c.id)})
	}
	slices.SortStableFunc(r.toLoad, func(a, b unloadedFile) int { return cmp.Compare(a.sourceWAL, b.sourceWAL) })
	if len(r.toLoad) > 0 {
		r.rebuild, r.sealEach = true, true
	}
	return nil
}

// unloadedFile is a sorted file that a rebuild has not reached yet. The entries of all files together would not fit into memory.
type unloadedFile struct {
	fileEnd
	sourceWAL uint32 // the oldest source WAL file of its runs
}

// oldestSourceWAL returns the oldest source WAL file in the table of a sorted file. If the table is unreadable it
// returns 0, so that the file is loaded first, which reports the error.
func (r *replay) oldestSourceWAL(id uint32) uint32 {
	s, err := openScanner(r.e.fs.Open, r.e.filePath(fileSorted, id), r.e.opts.Directory.ID())
	if err != nil {
		return 0
	}
	defer s.close()
	if len(s.table) == 0 {
		return 0
	}
	return slices.MinFunc(s.table, func(a, b sortedRun) int { return cmp.Compare(a.sourceWAL, b.sourceWAL) }).sourceWAL
}

// loadNext loads the sorted files that may contain the next runs to insert before the WAL file before.
func (r *replay) loadNext(before uint32) error {
	for len(r.toLoad) > 0 && r.toLoad[0].sourceWAL < before && (len(r.toInsert) == 0 || r.toLoad[0].sourceWAL <= r.toInsert[0].sourceWAL) {
		if err := r.progress.interrupted(); err != nil {
			return err
		}
		next := r.toLoad[0]
		r.toLoad = r.toLoad[1:]
		r.e.files.forget(next.id) // addSorted registers it again if it is readable
		f, err := r.addSorted(r.loading.next())
		r.countFile()
		if err != nil {
			return err
		}
		if f != nil {
			r.groupRuns(f)
		}
	}
	return nil
}

// listedSorted returns the sorted files that are valid according to the newest WAL file, except those that were about
// to be unlinked.
func (r *replay) listedSorted() (files []fileEnd, err error) {
	if r.neverSorted() {
		return nil, nil
	}
	for _, s := range r.chain[max(0, len(r.chain)-2):] {
		_, err := r.controls(s, func(h *frameHeader, c *control) error {
			noteUnlink(c, r.unlinking)
			switch c.kind {
			case ctlEnd:
				files = nil // the following records list all valid sorted files
			case ctlSorted:
				files = append(files, c.sorted())
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(files, func(f fileEnd) bool { return r.unlinking[f.id] }), nil
}

// neverSorted reports whether this directory has never had a sorted file. WAL files and sorted files share one sequence
// of numbers, so that is the case if the WAL files have all numbers from 1 on and no sorted file exists. Then no WAL
// file was ever unlinked either, and there is no need to read ahead.
func (r *replay) neverSorted() bool {
	for i, s := range r.chain {
		if s.id != uint32(i+1) {
			return false
		}
	}
	return len(r.sortedIDs) == 0
}

// readSortedFile is the result of readSorted.
type readSortedFile struct {
	file    *sortedFile
	skipped []*CorruptionError
	err     error
}

// readSorted reads a valid sorted file. Any goroutine may call it.
func readSorted(e *Engine, c fileEnd) (read readSortedFile) {
	var accept func(*CorruptionError)
	if e.opts.AcceptCorruption {
		accept = func(c *CorruptionError) { read.skipped = append(read.skipped, c) }
	}
	read.file, read.err = loadSorted(e, c, accept)
	return read
}

// addSorted registers a sorted file and records any corruption in it. It returns nil if that makes the file unusable.
func (r *replay) addSorted(read readSortedFile) (*sortedFile, error) {
	f, err := read.file, read.err
	r.invalid = append(r.invalid, read.skipped...)
	var corrupt *CorruptionError
	if errors.As(err, &corrupt) {
		r.invalid = append(r.invalid, corrupt)
		if r.e.opts.AcceptCorruption {
			return nil, r.loss.accept(corrupt)
		}
		r.stopped = true
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	for _, lost := range f.holes { // the file's table identifies their logs
		c := &CorruptionError{
			File: r.e.filePath(fileSorted, f.id), Position: lost.hole.pos, Known: true, Log: lost.log, First: lost.hole.first, Last: lost.hole.last,
			Detail: errFrameChecksum.Error(),
		}
		if err := r.loss.accept(c); err != nil {
			return nil, err
		}
	}
	if f.erased > 0 {
		r.e.seal.noteSkipped(f.id)
	}
	r.e.files.add(f.id, fileSorted)
	r.e.files.list(f.id, uint32(f.end))
	return f, nil
}

// groupRuns adds the runs of a file to toInsert.
func (r *replay) groupRuns(f *sortedFile) {
	bySourceWAL := map[uint32][]int{}
	for i := range f.table {
		p := f.table[i].sourceWAL
		bySourceWAL[p] = append(bySourceWAL[p], i)
	}
	for sourceWAL, runs := range bySourceWAL {
		r.toInsert = append(r.toInsert, runGroup{sourceWAL, f, runs})
	}
	slices.SortFunc(r.toInsert, func(a, b runGroup) int {
		return cmp.Or(cmp.Compare(a.sourceWAL, b.sourceWAL), cmp.Compare(a.file.id, b.file.id))
	})
}

// applySorted applies the record that makes a sorted file valid.
func (r *replay) applySorted(c fileEnd) error {
	if r.e.emptyIndex || r.e.seal.catalog.infos[c.id] != nil {
		return nil
	}
	// The file may be absent from the index because it has been unlinked since, while the WAL file with this record was
	// still unsealed. The chain then has an unlink record for it.
	if unlinking, err := r.isUnlinking(c.id); unlinking || err != nil {
		return err
	}
	// A write that fails on a full disk can leave this record intact, while the job removes the file. The index never
	// had this copy, so it still points to the originals.
	if _, exists := slices.BinarySearch(r.sortedIDs, c.id); !exists {
		return nil
	}
	f, err := r.addSorted(readSorted(r.e, c))
	if err != nil || f == nil {
		return err
	}
	return r.e.seal.commit(f, nil, false)
}

// insertRuns inserts the runs whose source WAL file is older than before, the WAL file that is replayed next. All older
// files are sealed. A torn tail cannot leave a run uninserted, because runs are copied only from sealed files, which
// precede it.
func (r *replay) insertRuns(before uint32) error {
	for {
		if err := r.loadNext(before); err != nil || r.stopped || len(r.toInsert) == 0 || r.toInsert[0].sourceWAL >= before {
			return err
		}
		if err := r.progress.interrupted(); err != nil {
			return err
		}
		p := r.toInsert[0]
		r.toInsert[0] = runGroup{} // frees the file's entries after its last group
		r.toInsert = r.toInsert[1:]
		runs := slices.DeleteFunc(p.runs, func(i int) bool {
			t := &p.file.table[i]
			return t.incarnation < r.incarnations[t.log]
		})
		if len(runs) < len(p.runs) {
			r.e.seal.noteSkipped(p.file.id)
		}
		for _, i := range runs {
			t := &p.file.table[i]
			if err := r.extendLog(p.file, t, before); err != nil {
				return err
			}
			r.noteClaim(p.file.claim(i))
			if t.cleaned {
				r.cleaned = append(r.cleaned, extent{t.log, t.first, t.last})
			}
		}
		if err := r.e.seal.commit(p.file, runs, true); err != nil {
			return err
		}
	}
}

// dropRevivedAborted removes the aborted transactions whose markers compaction by key has removed from a rebuilt index.
// sealer.commit has done that already, but a checkpoint that is older than the compaction may have added them again. So
// this runs after all replayed files are sealed.
func (r *replay) dropRevivedAborted() error {
	b := r.e.seal.newChange()
	for _, x := range r.cleaned {
		err := r.e.index.scan(offsetKey(nil, keyAborted, x.log, x.first), offsetKey(nil, keyAborted, x.log, x.last+1), func(k, v []byte) (bool, error) {
			_, marker, err := decodeOffsetKey(k)
			if err != nil {
				return false, err
			}
			a, err := decodeAborted(marker, v)
			if err != nil {
				return false, err
			}
			// After a truncation the offsets may belong to a new transaction. If corruption has destroyed its marker,
			// its records must stay aborted. So the entry is dropped only if the whole transaction lies in cleaned
			// runs, which have no aborted records.
			cleaned := true
			err = r.e.index.runs(x.log, a.First, marker+1, func(o *run) (bool, error) {
				cleaned = o.cleaned
				return cleaned, nil
			})
			if err != nil || !cleaned {
				return true, err
			}
			return true, b.dropAbortedWithoutMarker(x.log, marker, marker+1)
		})
		if err != nil {
			return err
		}
	}
	if len(b.sets) == 0 {
		return nil
	}
	return r.e.index.ingest(b.write())
}

// extendLog raises the log end offset to the end of a sorted run, if it is lower. The log's other state, such as
// producers and leader epochs, comes from the WAL files that the run was copied from, or from the checkpoint that was
// written before they were unlinked.
func (r *replay) extendLog(f *sortedFile, t *sortedRun, before uint32) error {
	l := r.e.lookup(t.log)
	if l == nil {
		l = r.e.addLog(t.log)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.load(); err != nil {
		return err
	}
	l.touch(before)
	l.written = max(l.written, t.last+1)
	l.next, l.sealed = l.written, l.written
	for _, lost := range f.holes {
		if lost.log == t.log && lost.hole.first >= t.first && lost.hole.last <= t.last {
			l.addHole(lost.hole)
			r.e.seal.noteHole(before, l.id, lost.hole)
		}
	}
	return nil
}
