package log

// The files that hold the erasure lists (datafile.ErasureList). erase.go has the invariants.

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

func (t *fileTable) writeErasureList(f *file, l datafile.ErasureList) error {
	f.hasErasures.Store(true)
	return t.fs.WriteFileAtomic(f.path+datafile.ErasedSuffix, l.Encode(format.SaltOf(t.directory, f.id)))
}

// removeErasureList removes the list of a file if that file is gone.
func (t *fileTable) removeErasureList(path string) error {
	if _, err := t.fs.Size(path + datafile.ErasedSuffix); err != nil {
		return diskio.IgnoreMissing(err)
	}
	if _, err := t.fs.Size(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := t.fs.SyncDir(t.dir); err != nil {
		return err
	}
	return t.removePaths(path + datafile.ErasedSuffix)
}

// findErasureLists reports whether the directory has lists, given the names in it. It removes those that a crash has left behind.
func (t *fileTable) findErasureLists(names []string) (found bool, err error) {
	for _, name := range names {
		file, rest, isList := strings.Cut(name, datafile.ErasedSuffix)
		_, exists := slices.BinarySearch(names, file)
		switch {
		case !isList:
		case rest == ".tmp":
			err = errors.Join(err, t.removePaths(filepath.Join(t.dir, name)))
		case !exists:
			err = errors.Join(err, t.removeErasureList(filepath.Join(t.dir, file)))
		default:
			found = true
		}
	}
	return found, err
}

// checkNotErased fails with diskio.ErrUnlinked if this process has erased an entry since the caller looked it up. The caller has a reference.
//
// The ranges of all files would not fit into memory, so they are kept only while the file is open.
func (f *file) checkNotErased(e *stored.Entry) error {
	if !f.hasErasures.Load() {
		return nil
	}
	ranges := f.erased.Load()
	if ranges == nil {
		l, err := datafile.ReadErasureList(f.table.fs.Open, f.path, format.SaltOf(f.table.directory, f.id))
		if err != nil && !diskio.IsDataLoss(err) { // the loss of a list must not make the file's live records unreadable
			return err
		}
		f.erased.CompareAndSwap(nil, &l.Ranges)
		ranges = &l.Ranges
	}
	if ranges.Contains(int64(e.Pos)) {
		return unlinkedError(f.id)
	}
	return nil
}
