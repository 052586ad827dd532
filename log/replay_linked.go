package log

import (
	"cmp"
	"errors"
	"slices"

	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

// Recovery of linked files. Their table acts as the oldest WAL file and is never unlinked. An index rebuild starts from
// it, and the WAL's records, claims and checkpoints then remove obsolete entries.

// openLinked registers the linked files. If the index is empty, it fills it from the table first.
func (r *replay) openLinked() error {
	if r.table == nil {
		return nil
	}
	e, k := r.e, &r.e.linked
	names, err := e.fs.List(k.dir)
	if err != nil {
		return err
	}
	exists := func(id uint32) bool {
		_, ok := slices.BinarySearch(names, format.FileLinked.Name(id))
		return ok
	}
	if e.emptyIndex && e.resumed == nil {
		if err := r.insertTable(exists); err != nil {
			return err
		}
	}
	for i := range k.files {
		f := &k.files[i]
		info, present := e.seal.catalog.Infos[f.File], exists(f.File)
		if info == nil && (present || k.state(f.File) != linkDead) {
			info = f.info() // without live bytes, so it will be unlinked
			e.seal.catalog.Put(info)
		}
		if info != nil {
			e.files.add(f.File, format.FileLinked)
		}
		if info != nil && info.Live > 0 && !present {
			lost := linkedChunk{Entry: f.Entry, corruption: corruptionMissing}
			k.remember(f.File, []linkedChunk{lost})
			r.missingLinks = append(r.missingLinks, lost)
		}
	}
	return nil
}

func (f *linkedFile) info() *catalog.File {
	return &catalog.File{ID: f.File, Kind: format.FileLinked, End: int64(f.Length), Total: int64(f.Length)}
}

// insertTable inserts the logs into the empty index as they were imported, except for dead files.
func (r *replay) insertTable(exists func(id uint32) bool) error {
	e, b, rest := r.e, r.e.seal.newChange(), r.table.files
	for i := range r.table.logs {
		l := &r.table.logs[i]
		files := rest[:l.files]
		if rest = rest[l.files:]; r.incarnations[l.id] > importedIncarnation {
			continue
		}
		e.logs[l.id] = e.logOf(l.id, &l.meta)
		e.sorted.invalidate()
		b.SetMeta(l.id, l.meta.Encode())
		b.SetState(l.id, l.state, false)
		aborted := l.aborted
		for _, f := range files {
			dead := e.linked.state(f.File) == linkDead
			if !dead {
				b.Infos[f.File] = f.info()
				b.SetEntry(l.id, &f.Entry)
				b.AddRun(l.id, &stored.Run{Base: f.Base, Last: f.Last, File: f.File, Bytes: int64(f.Length), MaxTime: f.MaxTime, RunOrigin: stored.RunOrigin{Cleaned: f.cleaned}})
			}
			// A file is unlinked only after a checkpoint has recorded which of its markers still count.
			needed := !dead || exists(f.File)
			for ; len(aborted) > 0 && aborted[0].Last <= f.Last; aborted = aborted[1:] {
				if needed {
					b.SetAborted(l.id, &aborted[0])
				}
			}
		}
	}
	b.SetFiles()
	b.storeEngineState(stored.EngineState{})
	b.updateCatalog()
	return b.Apply()
}

// checkMissingLinks reports the missing linked files in which a log still has records, and turns those records into
// holes.
func (r *replay) checkMissingLinks() error {
	c := linkCheck{r.e, unpaced}
	corrupt, err := c.makeHoles(r.missingLinks)
	if c.report(corrupt); r.e.opts.AcceptCorruption {
		for _, d := range corrupt {
			err = cmp.Or(err, r.loss.accept(d))
		}
		return err
	}
	for _, d := range corrupt[:min(len(corrupt), maxReportedCorruptions)] {
		err = errors.Join(err, d)
	}
	return err
}
