package log

import (
	"errors"
	"slices"

	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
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

const (
	// maxHeldEntries limits the memory for the files that wait for their next group to 40 MB. Beyond it, they are loaded again then.
	maxHeldEntries = 1 << 20
	// nearSourceFiles exempts a file whose next group has a source WAL file at most this many numbers ahead, as after a step of sorting.
	nearSourceFiles = 64
)

// pendingFile is a sorted file with runs that a rebuild has not inserted yet.
type pendingFile struct {
	next groupID
	end  uint32
	file *sortedFile // nil unless it is loaded; the entries of all files together would not fit into memory
}

func (p pendingFile) listed() format.FileEnd        { return format.FileEnd{ID: p.next.file, End: p.end} }
func (p pendingFile) compare(other pendingFile) int { return p.next.compare(other.next) }

// nextGroup returns the first group of a file that follows the last inserted one, and false if there is none.
func (r *replay) nextGroup(file uint32, table []datafile.SortedRun) (next groupID, found bool) {
	for i := range table {
		g := groupID{table[i].SourceWAL, file}
		if g.compare(r.inserted) > 0 && (!found || g.compare(next) < 0) {
			next = g
			found = true
		}
	}
	return next, found
}

// openSorted registers the sorted files that are in the index. If the index is rebuilt, it registers all valid ones and
// prepares toLoad.
func (r *replay) openSorted() error {
	r.e.emptyIndex = r.state.Sealed == 0
	r.cleaned = map[tp]stored.Extent{}
	if !r.e.emptyIndex {
		for _, id := range r.sortedIDs {
			if info := r.e.seal.catalog.Infos[id]; info != nil {
				r.e.files.add(id, format.FileSorted)
				r.e.files.list(id, uint32(info.End))
			}
		}
		return nil
	}
	listed, err := r.listedSorted()
	if err != nil {
		return err
	}
	var withoutTable []format.FileEnd
	tables := prefetch(r.e, listed, r.readTable)
	defer tables.close()
	for _, c := range listed {
		if err := r.progress.interrupted(); err != nil {
			return err
		}
		table := tables.next()
		if _, exists := slices.BinarySearch(r.sortedIDs, c.ID); !exists {
			if unlinking, err := r.isUnlinking(c.ID); unlinking || err != nil {
				if err != nil {
					return err
				}
				continue
			}
		}
		r.e.files.add(c.ID, format.FileSorted)
		r.e.files.list(c.ID, c.End)
		r.rebuild = true
		r.sealEach = true
		if table == nil {
			withoutTable = append(withoutTable, c)
		} else {
			r.planLoad(c, table)
		}
	}
	if r.e.opts.AcceptCorruption {
		if err := r.deriveTables(listed, withoutTable); err != nil {
			return err
		}
	}
	for _, c := range withoutTable {
		r.planLoad(c, r.derived[c.ID])
	}
	slices.SortFunc(r.toLoad, pendingFile.compare)
	return r.checkUnlisted()
}

// planLoad adds a valid sorted file to toLoad, unless the index has all its runs.
func (r *replay) planLoad(c format.FileEnd, table []datafile.SortedRun) {
	r.noteCleaned(table)
	next, found := r.nextGroup(c.ID, table)
	switch {
	case found:
		r.toLoad = append(r.toLoad, pendingFile{next: next, end: c.End})
	case table == nil: // it is loaded first, which reports the error
		r.toLoad = append(r.toLoad, pendingFile{next: groupID{file: c.ID}, end: c.End})
	default:
		r.progress.done++
	}
}

// readTable returns the table of a sorted file, or nil if it is unreadable. Any goroutine may call it.
func (r *replay) readTable(c format.FileEnd) []datafile.SortedRun {
	s, err := datafile.Open(r.e.openForRecovery, r.e.filePath(format.FileSorted, c.ID), r.e.opts.Directory.ID())
	if err != nil {
		return nil
	}
	defer s.Close()
	if s.RestoreTable(int64(c.End)) != nil {
		return nil
	}
	return s.Table
}

// noteCleaned extends replay.cleaned over the runs of a table.
func (r *replay) noteCleaned(table []datafile.SortedRun) {
	for _, t := range table {
		if !t.Cleaned {
			continue
		}
		if x, ok := r.cleaned[t.Log]; ok {
			t.First = min(t.First, x.First)
			t.Last = max(t.Last, x.Last)
		}
		r.cleaned[t.Log] = stored.Extent{Log: t.Log, First: t.First, Last: t.Last}
	}
}

// loadNext loads the sorted files that may contain the next runs to insert before the WAL file before.
func (r *replay) loadNext(before uint32) error {
	for len(r.toLoad) > 0 && r.toLoad[0].next.sourceWAL < before && (len(r.toInsert) == 0 || r.toLoad[0].compare(r.toInsert[0]) < 0) {
		r.e.files.forget(r.toLoad[0].next.file) // addSorted registers it again if it is readable
		r.toLoad = r.toLoad[1:]
		f, err := r.addSorted(r.loading.next())
		r.countFile()
		if err != nil {
			return err
		}
		if f != nil {
			r.noteCleaned(f.table)
			r.enqueue(f)
		}
	}
	return nil
}

// listedSorted returns the sorted files that are valid according to the newest WAL file, except those that were about
// to be unlinked.
func (r *replay) listedSorted() (files []format.FileEnd, err error) {
	if r.neverSorted() {
		return nil, nil
	}
	for _, s := range r.chain[max(0, len(r.chain)-2):] {
		_, err := r.controls(s, func(h *format.FrameHeader, c *format.Control) error {
			noteUnlink(c, r.unlinking)
			switch c.Kind {
			case format.CtlEnd:
				files = nil // the following records list all valid sorted files
			case format.CtlSorted:
				files = append(files, c.Sorted())
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(files, func(f format.FileEnd) bool { return r.unlinking[f.ID] }), nil
}

// neverSorted reports whether this directory has never had a sorted file. WAL files and sorted files share one sequence
// of numbers, so that is the case if the WAL files have all numbers from 1 on and no sorted file exists. Then no WAL
// file was ever unlinked either, and there is no need to read ahead.
func (r *replay) neverSorted() bool {
	for i, s := range r.chain {
		if s.ID != uint32(i+1) {
			return false
		}
	}
	return len(r.sortedIDs) == 0
}

// readSortedFile is the result of readSorted.
type readSortedFile struct {
	id      uint32
	file    *sortedFile
	skipped []*CorruptionError
	err     error
}

// readSorted reads a valid sorted file. Any goroutine may call it.
func (r *replay) readSorted(c format.FileEnd) readSortedFile {
	read := readSortedFile{id: c.ID}
	var accept func(*CorruptionError)
	if r.e.opts.AcceptCorruption {
		accept = func(c *CorruptionError) { read.skipped = append(read.skipped, c) }
	}
	read.file, read.err = loadSorted(r.e, c, r.derived[c.ID], accept)
	return read
}

// addSorted registers a sorted file and records any corruption in it. It returns nil if that makes the file unusable.
func (r *replay) addSorted(read readSortedFile) (*sortedFile, error) {
	f, err := read.file, read.err
	r.invalid = append(r.invalid, read.skipped...)
	var corrupt *CorruptionError
	if errors.As(err, &corrupt) {
		r.invalid = append(r.invalid, corrupt)
		r.unusable[read.id] = true
		if r.e.opts.AcceptCorruption {
			return nil, r.loss.accept(corrupt)
		}
		r.stopped = true
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if r.derived[f.id] != nil && len(read.skipped) > 0 { // the lost frames may belong to any log
		if err := r.loss.accept(&CorruptionError{File: read.skipped[0].File, Detail: read.skipped[0].Detail}); err != nil {
			return nil, err
		}
	}
	f.corrupt = f.corrupt || len(read.skipped) > 0
	for _, lost := range f.holes { // the file's table identifies their logs
		c := &CorruptionError{
			File: r.e.filePath(format.FileSorted, f.id), Position: lost.hole.Pos, Known: true, Log: lost.log, First: lost.hole.First, Last: lost.hole.Last,
			Detail: format.ErrFrameChecksum.Error(),
		}
		if err := r.loss.accept(c); err != nil {
			return nil, err
		}
	}
	if f.erased > 0 {
		r.e.seal.noteSkipped(f.id)
	}
	r.e.files.add(f.id, format.FileSorted)
	r.e.files.list(f.id, uint32(f.end))
	return f, nil
}

// enqueue adds a loaded file to toInsert, if it has another group.
func (r *replay) enqueue(f *sortedFile) {
	next, found := r.nextGroup(f.id, f.table)
	if !found {
		return
	}
	p := pendingFile{next: next, end: uint32(f.end)}
	near := next.sourceWAL < r.inserted.sourceWAL+nearSourceFiles
	if r.heldEntries < maxHeldEntries || near || !f.hasTrailer {
		p.file = f
		r.heldEntries += f.countEntries()
	}
	i, _ := slices.BinarySearchFunc(r.toInsert, p, pendingFile.compare)
	r.toInsert = slices.Insert(r.toInsert, i, p)
}

// dequeue removes the first file from toInsert, and loads it again if necessary.
func (r *replay) dequeue() (*sortedFile, error) {
	p := r.toInsert[0]
	r.toInsert[0] = pendingFile{}
	r.toInsert = r.toInsert[1:]
	if p.file == nil {
		return loadSorted(r.e, p.listed(), nil, nil)
	}
	r.heldEntries -= p.file.countEntries()
	return p.file, nil
}

// countEntries counts each run as an entry too.
func (f *sortedFile) countEntries() int {
	n := len(f.table)
	for _, entries := range f.entries {
		n += len(entries)
	}
	return n
}

// applySorted applies the record that makes a sorted file valid.
func (r *replay) applySorted(c format.FileEnd) error {
	if r.e.emptyIndex || r.e.seal.catalog.Infos[c.ID] != nil {
		return nil
	}
	// The file may be absent from the index because it has been unlinked since, while the WAL file with this record was
	// still unsealed. The chain then has an unlink record for it.
	if unlinking, err := r.isUnlinking(c.ID); unlinking || err != nil {
		return err
	}
	// A write that fails on a full disk can leave this record intact, while the job removes the file. The index never
	// had this copy, so it still points to the originals.
	if _, exists := slices.BinarySearch(r.sortedIDs, c.ID); !exists {
		return nil
	}
	read := r.readSorted(c)
	if errors.Is(read.err, ErrCorrupt) || len(read.skipped) > 0 { // the index still has the originals, so nothing is lost without the copy
		r.unusable[c.ID] = true
		return nil
	}
	f, err := r.addSorted(read)
	if err != nil {
		return err
	}
	return r.e.seal.commit(f)
}

// insertRuns inserts the runs whose source WAL file is older than before, the WAL file that is replayed next. All older
// files are sealed. A torn tail cannot leave a run uninserted, because runs are copied only from sealed files, which
// precede it.
func (r *replay) insertRuns(before uint32) error {
	for {
		if err := r.progress.interrupted(); err != nil {
			return errors.Join(err, r.ingestBatch())
		}
		if err := r.loadNext(before); err != nil {
			return err
		}
		if r.stopped || len(r.toInsert) == 0 || r.toInsert[0].next.sourceWAL >= before {
			return r.ingestBatch()
		}
		group := r.toInsert[0].next
		f, err := r.dequeue()
		if err != nil {
			return err
		}
		if err := r.insertGroup(f, r.currentRuns(f, group.sourceWAL), before); err != nil {
			return err
		}
		r.inserted = group
		r.enqueue(f)
	}
}

// currentRuns returns the runs of a group, except those of earlier incarnations.
func (r *replay) currentRuns(f *sortedFile, sourceWAL uint32) (runs []int) {
	for i := range f.table {
		switch t := &f.table[i]; {
		case t.SourceWAL != sourceWAL:
		case t.Incarnation < r.incarnations[t.Log]:
			r.e.seal.noteSkipped(f.id)
		default:
			runs = append(runs, i)
		}
	}
	return runs
}

// dropRevivedAborted removes the aborted transactions whose markers compaction by key has removed from a rebuilt index.
// sealer.commit has done that already, but a checkpoint that is older than the compaction may have added them again. So
// this runs after all replayed files are sealed.
func (r *replay) dropRevivedAborted() error {
	b := r.e.seal.newChange()
	for _, x := range r.cleaned {
		err := r.e.index.EachAborted(x.Log, x.First, x.Last+1, func(a AbortedTxn) (bool, error) {
			marker := a.Last
			// After a truncation the offsets may belong to a new transaction. If corruption has destroyed its marker,
			// its records must stay aborted. So the entry is dropped only if the whole transaction lies in cleaned
			// runs, which have no aborted records.
			cleaned := true
			err := r.e.index.Runs(x.Log, a.First, marker+1, func(o *stored.Run) (bool, error) {
				cleaned = o.Cleaned
				return cleaned, nil
			})
			if err != nil || !cleaned {
				return true, err
			}
			return true, b.dropAbortedWithoutMarker(x.Log, marker, marker+1)
		})
		if err != nil {
			return err
		}
	}
	if !b.HasKeys() {
		return nil
	}
	return b.Apply()
}

// extendLog raises the log end offset to the end of a sorted run, if it is lower. The log's other state, such as
// producers and leader epochs, comes from the WAL files that the run was copied from, or from the checkpoint that was
// written before they were unlinked.
func (r *replay) extendLog(t *datafile.SortedRun, before uint32) error {
	l := r.e.lookup(t.Log)
	if l == nil {
		l = r.e.addLog(t.Log)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.load(); err != nil {
		return err
	}
	l.touch(before)
	l.written = max(l.written, t.Last+1)
	l.next, l.sealed = l.written, l.written
	return nil
}
