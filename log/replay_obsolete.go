package log

// The files that a recovery does not register
//
// Such a file is removed only if the WAL proves that nothing needs it:
//
//   - It has an unlink record.
//   - It is a WAL file that a newer one does not list, or that lies in the torn tail.
//   - It is a sorted file that no record names, and the WAL has lost no frame that could have been that record.
//
// Every file that a crash leaves behind has one of these proofs. The others are moved to setAsideDir, where only the operator removes them.

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
)

const setAsideDir = "set-aside"

var errRecordLost = errors.New("the WAL file that made this file valid is missing")

// unregistered returns the existing files of a kind that the replay has not registered.
func (r *replay) unregistered(existing []uint32) []uint32 {
	known := r.e.files.ids()
	return slices.DeleteFunc(slices.Clone(existing), func(id uint32) bool {
		_, found := slices.BinarySearch(known, id)
		return found
	})
}

// isDead reports whether the WAL proves that an unregistered file is not needed.
func (r *replay) isDead(kind format.FileKind, id uint32) bool {
	switch {
	case r.unlinking[id]:
		return true
	case kind == format.FileSorted:
		return !r.unusable[id] && r.loss.lastUnknown == 0
	case id <= r.state.Sealed && !r.e.emptyIndex: // indexComparison has found the proof
		return true
	}
	_, listed := r.ends[id]
	return (!listed && id < r.newestIntact) || format.At(id, 0) >= r.durable
}

// sortOutFiles sets aside the unregistered files that are not provably dead, and returns the paths of the others. It must precede the new
// WAL file, whose list would make all of them obsolete.
func (r *replay) sortOutFiles(ids []uint32) (dead []string, err error) {
	for kind, existing := range [...][]uint32{format.FileWAL: ids, format.FileSorted: r.sortedIDs} {
		for _, id := range r.unregistered(existing) {
			path := r.e.filePath(format.FileKind(kind), id)
			if r.isDead(format.FileKind(kind), id) {
				dead = append(dead, path)
			} else if err := r.e.setAside(path); err != nil {
				return nil, fmt.Errorf("set aside %s: %w", path, err)
			}
		}
	}
	return dead, nil
}

// checkUnlisted looks for sorted files whose source is the newest WAL file or a later one. Only sealed files are copied, so such a file proves
// that the end of the WAL is missing, which nothing else shows without an index.
func (r *replay) checkUnlisted() error {
	newest := uint32(0)
	for _, s := range r.chain {
		newest = s.ID
	}
	for _, id := range r.unregistered(r.sortedIDs) {
		table := r.readTable(format.FileEnd{ID: id})
		if table == nil || newestSource(table) < newest {
			continue
		}
		c := &CorruptionError{File: r.e.filePath(format.FileSorted, id), Detail: errRecordLost.Error()}
		r.noteInvalid(c)
		if !r.e.opts.AcceptCorruption {
			continue
		}
		r.loss.skipUnknown(format.At(newest+1, 0))
		if err := r.loss.accept(c); err != nil {
			return err
		}
	}
	return nil
}

// setAside durably moves a data file and its erasure list to setAsideDir. It never replaces a file there.
func (e *Engine) setAside(path string) error {
	dir := filepath.Join(e.dir, setAsideDir)
	if err := e.fs.MkdirAll(dir); err != nil {
		return err
	}
	if err := e.fs.SyncDir(e.dir); err != nil {
		return err
	}
	taken, err := e.fs.List(dir)
	if err != nil {
		return err
	}
	name := filepath.Base(path)
	for n := 2; slices.Contains(taken, name); n++ {
		name = fmt.Sprintf("%s.%d", filepath.Base(path), n)
	}
	target := filepath.Join(dir, name)
	if err := e.fs.Rename(path, target); err != nil {
		return err
	}
	e.reportRetriable("a data file was set aside", fmt.Errorf("%w: %s is unusable, and may hold records", ErrCorrupt, target))
	return errors.Join(diskio.IgnoreMissing(e.fs.Rename(path+datafile.ErasedSuffix, target+datafile.ErasedSuffix)), e.fs.SyncDir(dir), e.fs.SyncDir(filepath.Dir(path)))
}

// listSetAside returns the names of the files that were set aside in a data directory.
func listSetAside(list func(string) ([]string, error), dir string) ([]string, error) {
	names, err := list(filepath.Join(dir, setAsideDir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return names, err
}
