package log

import (
	"errors"
	"io/fs"

	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

// A sorted file holds records that a rewrite has copied from several files. The records of each log are contiguous, in
// frames like those of the WAL. The file starts with a table of its runs. See docs/format/sorted.md for the format, and
// sorted_commit.go for how the file enters the index.

// sortedFrameBytes is the largest size to which batches are joined into one frame, which has one entry in the index.
const sortedFrameBytes = 64 << 10

// sortedFile describes the contents of a sorted file. entries[i] holds the entries of table[i].
type sortedFile struct {
	id      uint32
	end     int64
	table   []datafile.SortedRun
	entries [][]stored.Entry
	file    *file
	tasks   []copyTask        // from which the table was built; set from writing until checkCopies
	sort    catalog.SortState // zero after a recovery
	holes   []logHole         // records lost to accepted corruption
	// Set by loadSorted: the size of the erased frames, and the runs whose last frames may be among them.
	erased      int64
	erasedTails map[int]bool // only if its frames were read
	hasTrailer  bool         // they were not
	corrupt     bool         // see corrupt_files.go
}

// sourceWAL returns the newest source WAL file of the file's runs.
func (f *sortedFile) sourceWAL() uint32 { return newestSource(f.table) }

func newestSource(table []datafile.SortedRun) (newest uint32) {
	for i := range table {
		newest = max(newest, table[i].SourceWAL)
	}
	return newest
}

// entryOf returns the index entry of a data frame.
func entryOf(h *format.FrameHeader) stored.Entry {
	return stored.Entry{
		Base: h.First, Last: h.Last, MaxTime: h.MaxTime, File: h.At.File(),
		Pos: uint32(h.At.Offset() + format.FrameHeaderLen), Length: h.Length, Epoch: h.Epoch,
	}
}

// loadSorted reads a sorted file's table and builds the entries of its frames. It returns corruption as a
// *CorruptionError. If accept is not nil, it is called for each corrupt frame instead, and the records of that frame
// are added to the file's holes.
//
// Otherwise it reads no frames if the file has a trailer. Their corruption is then left to reads and the scrubber, as with an intact index.
//
// derived replaces a table that is lost (replay_table.go). It requires accept, and may be nil.
func loadSorted(e *Engine, listed format.FileEnd, derived []datafile.SortedRun, accept func(*CorruptionError)) (*sortedFile, error) {
	path := e.filePath(format.FileSorted, listed.ID)
	s, err := datafile.Open(e.openForRecovery, path, e.opts.Directory.ID())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &CorruptionError{File: path, Detail: errFileGone.Error()}
	}
	if err != nil {
		return nil, err
	}
	defer s.Close()
	f := &sortedFile{id: listed.ID, end: int64(listed.End), corrupt: s.StartErr() != nil || s.ErasedErr != nil}
	if err := s.RestoreTable(f.end); err != nil {
		return nil, err
	}
	switch {
	case s.Table == nil && derived != nil:
		s.Table = derived
		s.FirstEnd = format.FileHeaderLen // so that readFrames reports the first frame
	case s.Table == nil && s.FirstErr != nil:
		return nil, s.CorruptionAt(0, s.FirstErr)
	case s.Size < f.end && accept == nil:
		return nil, s.CorruptionAt(s.Size, errFileShort)
	}
	f.table = s.Table
	if accept == nil {
		f.entries, err = s.ReadTrailer(f.end)
	}
	if f.entries != nil {
		f.erased = s.Erased.Ranges.Bytes()
		f.hasTrailer = true
	} else if err == nil {
		err = f.readFrames(s, accept)
	}
	if err == nil && len(f.holes) > 0 && derived == nil {
		err = f.narrowHoles(s)
	}
	if err != nil {
		return nil, err
	}
	return f, nil
}

// readFrames builds the entries by verifying every frame.
func (f *sortedFile) readFrames(s *datafile.Scanner, accept func(*CorruptionError)) error {
	f.entries = make([][]stored.Entry, len(f.table))
	f.erasedTails = map[int]bool{}
	at, corruptFrom := 0, int64(-1) // the run of the last frame with an intact header, and where the corruption after it starts
	erased := false                 // frames were erased since that frame
	skipTo := func(run int, next offset) {
		if corruptFrom >= 0 {
			f.addHoles(at, run, next, corruptFrom)
		}
		for i := at; erased && i < run; i++ {
			f.erasedTails[i] = true
		}
		at, corruptFrom, erased = run, -1, false
	}
	for off := s.FirstEnd; off < f.end; {
		h, _, err := s.Frame(off)
		if err == nil && h.Kind == format.FrameErased {
			f.erased += h.Span()
			off, erased = off+h.Span(), true
			continue
		}
		// Beside an erased range, the table cannot tell which offsets were lost. The frame's header can, if it is intact.
		_, headerIntact := errors.AsType[*format.BadBatchError](err)
		headerIntact = headerIntact && s.HasErasures
		i := at
		if err == nil || headerIntact {
			for i < len(f.table) && (f.table[i].Log != h.Log || f.table[i].Last < h.First) {
				i++
			}
			if i == len(f.table) || h.First < f.table[i].First || h.Last > f.table[i].Last {
				err, headerIntact = errTable, false
			}
		}
		switch {
		case diskio.IsIO(err):
			return err
		case err != nil && accept == nil:
			return s.CorruptionAt(off, err)
		case headerIntact:
			accept(s.CorruptionAt(off, err))
			skipTo(i, h.First)
			f.holes = append(f.holes, logHole{h.Log, stored.Hole{First: h.First, Last: h.Last, File: f.id, Pos: off}})
		case err != nil:
			accept(s.CorruptionAt(off, err))
			if corruptFrom < 0 {
				corruptFrom = off
			}
			if off, err = s.Resync(off, min(f.end, s.Size)); err != nil {
				return err
			}
			if off >= s.Size {
				off = f.end
			}
			continue
		default:
			skipTo(i, h.First)
			f.entries[i] = append(f.entries[i], entryOf(&h))
		}
		off += h.Span()
	}
	skipTo(len(f.table), 0)
	return nil
}

// claim returns the offsets that the file accounts for in a run. Those of an erased tail were truncated or copied, so a later file must
// account for them, or they are lost with that file.
func (f *sortedFile) claim(run int) stored.Extent {
	r, entries := &f.table[run], f.entries[run]
	switch {
	case !f.erasedTails[run]:
		return stored.Extent{Log: r.Log, First: r.First, Last: r.Last}
	case len(entries) == 0:
		return stored.Extent{Log: r.Log, First: r.First, Last: r.First - 1}
	}
	return stored.Extent{Log: r.Log, First: r.First, Last: entries[len(entries)-1].Last}
}

// addHoles records the offsets that were lost between two intact frames: the last one of the run from, and the one that
// starts at next in the run to.
func (f *sortedFile) addHoles(from, to int, next offset, pos int64) {
	for i := from; i <= to && i < len(f.table); i++ {
		r := &f.table[i]
		h := stored.Hole{First: r.First, Last: r.Last, File: f.id, Pos: pos}
		if n := len(f.entries[i]); n > 0 {
			h.First = f.entries[i][n-1].Last + 1
		}
		if i == to {
			h.Last = next - 1
		}
		if h.First <= h.Last {
			f.holes = append(f.holes, logHole{r.Log, h})
		}
	}
}

var errTable = errors.New("frame is missing from the file's table")

// narrowHoles limits the holes that readFrames has found to the offsets of the corrupt frames, if the trailer has those.
func (f *sortedFile) narrowHoles(s *datafile.Scanner) error {
	listed, err := s.ReadTrailer(f.end)
	if listed == nil {
		return err
	}
	f.holes = nil
	for i, entries := range listed {
		intact := f.entries[i]
		for _, e := range entries {
			if len(intact) > 0 && intact[0].Pos == e.Pos {
				intact = intact[1:]
				continue
			}
			f.holes = append(f.holes, logHole{f.table[i].Log, stored.Hole{First: e.Base, Last: e.Last, File: f.id, Pos: int64(e.Pos) - format.FrameHeaderLen}})
		}
	}
	return nil
}
