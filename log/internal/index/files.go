package index

import (
	"errors"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/streambus/streambus/internal/disk/pebbledb"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/stored"
)

// The index keys that serve background jobs: the statistics and the contents of each file. Releases up to 0.2.0 neither write nor
// read them, so both may be missing.

// extents returns ranges that cover all runs of some files, ordered by log and offset.
func (x *Index) extents(files map[uint32]*catalog.File) (all []stored.Extent, err error) {
	for _, id := range slices.Sorted(maps.Keys(files)) {
		v, err := x.Contents(id)
		if err != nil {
			return nil, err
		}
		if v == nil {
			return x.searchExtents(files)
		}
		if err := stored.DecodeExtents(v, func(e stored.Extent) { all = append(all, e) }); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(all, func(a, b stored.Extent) int {
		if a.Log != b.Log {
			return a.Log.Compare(b.Log)
		}
		return int(a.First - b.First)
	})
	return all, nil
}

// searchExtents is extents for files of older releases. It scans all runs.
func (x *Index) searchExtents(files map[uint32]*catalog.File) (all []stored.Extent, err error) {
	err = x.AllRuns(func(id tp, r *stored.Run) (bool, error) {
		if files[r.File] != nil {
			all = append(all, stored.Extent{Log: id, First: r.Base, Last: r.Last})
		}
		return true, nil
	})
	return all, err
}

// LogRun is a run together with its place in its log.
type LogRun struct {
	stored.Run
	Log   tp
	After offset // where the previous run of the log ends, 0 if there is none
}

// RunsIn returns the runs of some files, ordered by log and offset, from one snapshot of the index.
func (x *Index) RunsIn(files map[uint32]*catalog.File) (runs []LogRun, err error) {
	extents, err := x.extents(files)
	if err != nil {
		return nil, err
	}
	err = pebbledb.Iterate(x.db, nil, func(it *pebble.Iterator) (err error) {
		for _, e := range extents {
			if n := len(runs); n > 0 && runs[n-1].Log == e.Log {
				e.First = max(e.First, runs[n-1].Last+1) // extents may overlap
			}
			if runs, err = appendRuns(runs, it, e, files); err != nil {
				break
			}
		}
		return err
	})
	return runs, err
}

// appendRuns appends the runs that end within an extent and belong to one of the files.
func appendRuns(runs []LogRun, it *pebble.Iterator, e stored.Extent, files map[uint32]*catalog.File) (_ []LogRun, err error) {
	it.SetBounds(indexkey.OfLog(nil, indexkey.Run, e.Log), indexkey.OfOffset(nil, indexkey.Run, e.Log, e.Last+1))
	from := indexkey.OfOffset(nil, indexkey.Run, e.Log, e.First)
	last := offset(-1)
	if it.SeekLT(from) {
		_, last, err = indexkey.DecodeOffset(it.Key())
	}
	if err := errors.Join(err, it.Error()); err != nil {
		return nil, err
	}
	for ok := it.SeekGE(from); ok; ok = it.Next() {
		r := LogRun{Log: e.Log, After: last + 1}
		if _, last, err = indexkey.DecodeOffset(it.Key()); err != nil {
			return nil, err
		}
		v, err := it.ValueAndErr()
		if err != nil {
			return nil, err
		}
		if err := r.Decode(last, v); err != nil {
			return nil, err
		}
		if files[r.File] != nil {
			runs = append(runs, r)
		}
	}
	return runs, it.Error()
}

// Contents returns the encoded extents of a file, nil if an older release has written it.
func (x *Index) Contents(file uint32) ([]byte, error) {
	return x.get(indexkey.OfFile(indexkey.Contents, file))
}

// Frames returns the frame map of a file, if the index has one.
func (x *Index) Frames(file uint32) (frames stored.FrameMap, found bool, err error) {
	v, err := x.get(indexkey.OfFile(indexkey.Frames, file))
	if v == nil {
		return nil, false, err
	}
	frames, err = stored.DecodeFrameMap(v)
	return frames, true, err
}
