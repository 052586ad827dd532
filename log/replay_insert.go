package log

// How a rebuild inserts sorted runs into the index. replay_sorted.go decides their order.
//
// A directory of 8 TB has some 30,000 sorted files and 20 million runs. A change of the index for each group, or a lookup for each run, would
// take hours. So groups are collected into a batch. Nearly every run begins at or above the end of its log, where the index has nothing
// that it could replace, and is simply appended. The others take the path of a normal commit (replacement), which reads the index. The batch
// is ingested first if it has changed their log.

import (
	"maps"
	"slices"

	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/stored"
)

// maxBatchEntries limits the memory of a batch to about 40 MB.
const maxBatchEntries = 1 << 19

// runBatch collects groups of sorted runs for one change of the index.
type runBatch struct {
	change *indexChange // nil if the batch is empty
	// appended has a key for each log that the batch changes, and the entries of the runs that replace nothing.
	appended map[tp][][]stored.Entry
	entries  int
}

// insertGroup adds some runs of a file to the batch. before is the WAL file that is replayed next.
func (r *replay) insertGroup(f *sortedFile, runs []int, before uint32) error {
	conflicts := slices.ContainsFunc(runs, func(i int) bool {
		_, changed := r.batch.appended[f.table[i].Log]
		return changed && !r.isAppend(&f.table[i])
	})
	if conflicts || r.batch.entries >= maxBatchEntries { // never within a group, which a resumed rebuild would insert again
		if err := r.ingestBatch(); err != nil {
			return err
		}
	}
	if r.batch.change == nil {
		r.batch = runBatch{change: r.e.seal.newChange(), appended: map[tp][][]stored.Entry{}}
	}
	b := r.batch.change
	b.addSortedFile(f)
	for ofLog := range f.byLog(runs) {
		if r.isAppend(&f.table[ofLog[0]]) {
			r.batch.appendRuns(f, ofLog)
		} else if err := r.batch.replaceRuns(f, ofLog); err != nil {
			return err
		}
		for _, i := range ofLog {
			if err := r.extendLog(&f.table[i], before); err != nil {
				return err
			}
			r.noteRun(f, i)
			r.batch.entries += 1 + len(f.entries[i])
		}
	}
	b.markSkipped(f.id)
	return nil
}

// isAppend reports whether a run begins at or above the end of its log. All replayed files are sealed, so the index has no keys there.
func (r *replay) isAppend(t *datafile.SortedRun) bool {
	l := r.e.lookup(t.Log)
	if l == nil {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return t.First >= max(l.written, l.start)
}

func (x *runBatch) appendRuns(f *sortedFile, runs []int) {
	for _, i := range runs {
		t := &f.table[i]
		var sum stored.Run
		for k := range f.entries[i] {
			sum.Add(&f.entries[i][k])
		}
		sum.RunOrigin = t.RunOrigin
		x.change.AddRun(t.Log, &sum)
		x.appended[t.Log] = append(x.appended[t.Log], f.entries[i])
	}
}

// replaceRuns requires that the batch has not changed the log yet.
func (x *runBatch) replaceRuns(f *sortedFile, runs []int) error {
	x.appended[f.table[runs[0]].Log] = nil
	return x.change.replace(f, runs, true)
}

// ingestBatch applies the batch to the index, together with the new ends of its logs and the progress of the rebuild.
func (r *replay) ingestBatch() error {
	batch, b := r.batch, r.batch.change
	if b == nil {
		return nil
	}
	r.batch = runBatch{}
	for _, id := range slices.SortedFunc(maps.Keys(batch.appended), tp.Compare) {
		for _, entries := range batch.appended[id] {
			b.AddEntries(id, entries)
		}
		l := r.e.lookup(id)
		l.mu.Lock()
		m := l.meta()
		l.mu.Unlock()
		b.SetMeta(id, m.Encode())
	}
	if !r.e.opts.AcceptCorruption {
		b.SetRebuildProgress(r.inserted.sourceWAL, r.inserted.file)
	}
	r.e.seal.worker.Resume()
	if err := b.commit(); err != nil {
		return err
	}
	r.e.seal.checkLive(nil)
	return nil
}
