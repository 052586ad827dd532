package log

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/streambus/streambus/internal/pebbledb"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/stored"
	"github.com/streambus/streambus/log/internal/varint"
)

// The index keys that serve background jobs: the statistics and the contents of each file. Releases up to 0.2.0 neither write nor
// read them, so both may be missing.

// fileStats supplements fileInfo.
type fileStats struct {
	frames, payload int64  // at the seal of a WAL file: its data frames (only those that stay, if any do), and the bytes of all batches
	deletedAt       uint32 // since when the file contains removed records, in seconds since 1970; 0: it has none
	// expiredTopics has the topics of those records while all of them have merely expired (expiry.go). Release 0.4.0 ignores it, and so
	// applies its own, stricter rule.
	expiredTopics topicSet
	untieredAt    uint32 // when the first of those expired records also left an object store; 0: none has
	unerasedAt    uint32 // when the first of those expired since the last erasure; 0: none has
	erasure       erasureStats
	sort          sortState
	corrupt       bool // see corrupt_files.go

	// The remaining fields are not stored.
	scattered bool  // see survey.go
	staying   int64 // the part of payload that sorting leaves in place
	sealedAt  int64 // counters.writtenBytes when this process sealed the file, or 0
}

// erasureStats describes the last complete erasure of a file (erase.go). It is zero if there was none.
type erasureStats struct {
	live        int64 // the file's live bytes at that time
	listed      int64 // size of the ranges in its erasure list
	freed       int64 // size of the holes in them
	hasRemnants bool  // the other bytes in them may not be cleared
	smallHoles  bool  // see step.smallHoles; not stored
}

func (s *fileStats) encode() []byte {
	b := binary.AppendUvarint(nil, uint64(s.frames))
	b = binary.AppendUvarint(b, uint64(s.payload))
	b = binary.AppendUvarint(b, uint64(s.deletedAt))
	if !s.onlyExpired() && s.erasure.live == 0 && s.sort == (sortState{}) && !s.corrupt {
		return b
	}
	b = binary.AppendUvarint(b, uint64(s.expiredTopics))
	for _, v := range [...]int64{int64(s.untieredAt), int64(s.unerasedAt), s.erasure.live, s.erasure.listed, s.erasure.freed} {
		b = binary.AppendUvarint(b, uint64(v))
	}
	b = append(b, varint.Flag(s.erasure.hasRemnants), varint.Flag(s.sort.settled), s.sort.level, byte(s.sort.class))
	b = binary.AppendUvarint(b, uint64(s.sort.logs))
	if s.corrupt {
		b = append(b, 1)
	}
	return b
}

func (s *fileStats) decode(v []byte) error {
	r := varint.Reader{Rest: v}
	*s = fileStats{frames: int64(r.Uint()), payload: int64(r.Uint()), deletedAt: uint32(r.Uint())}
	if len(r.Rest) > 0 {
		s.expiredTopics = topicSet(r.Uint())
	}
	if len(r.Rest) > 0 {
		s.untieredAt = uint32(r.Uint())
	}
	if len(r.Rest) > 0 {
		s.unerasedAt = uint32(r.Uint())
		s.erasure = erasureStats{live: int64(r.Uint()), listed: int64(r.Uint()), freed: int64(r.Uint()), hasRemnants: r.Byte() == 1}
	}
	if len(r.Rest) > 0 {
		s.sort = sortState{settled: r.Byte() == 1, level: r.Byte(), class: retentionClass(r.Byte()), logs: int(r.Uint())}
	}
	s.corrupt = len(r.Rest) > 0 && r.Byte() == 1
	if r.Bad {
		return indexkey.ErrMalformed
	}
	return nil
}

// extents returns ranges that cover all runs of some files, ordered by log and offset.
func (x *index) extents(files map[uint32]*fileInfo) (all []stored.Extent, err error) {
	for _, id := range slices.Sorted(maps.Keys(files)) {
		v, err := x.get(indexkey.OfFile(indexkey.Contents, id))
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
func (x *index) searchExtents(files map[uint32]*fileInfo) (all []stored.Extent, err error) {
	err = x.allRuns(func(id tp, r *stored.Run) (bool, error) {
		if files[r.File] != nil {
			all = append(all, stored.Extent{Log: id, First: r.Base, Last: r.Last})
		}
		return true, nil
	})
	return all, err
}

// sourceRun is a run of a file that is to be copied.
type sourceRun struct {
	stored.Run
	log   tp
	after offset // where the previous run of the log ends, 0 if there is none

	// Set by planning.
	class     retentionClass
	remaining float64 // milliseconds until it expires
	long      bool
	to        destination
}

// runsIn returns the runs of some files, ordered by log and offset, from one snapshot of the index.
func (x *index) runsIn(files map[uint32]*fileInfo) (runs []sourceRun, err error) {
	extents, err := x.extents(files)
	if err != nil {
		return nil, err
	}
	err = pebbledb.Iterate(x.db, nil, func(it *pebble.Iterator) (err error) {
		for _, e := range extents {
			if n := len(runs); n > 0 && runs[n-1].log == e.Log {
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
func appendRuns(runs []sourceRun, it *pebble.Iterator, e stored.Extent, files map[uint32]*fileInfo) (_ []sourceRun, err error) {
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
		r := sourceRun{log: e.Log, after: last + 1}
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
