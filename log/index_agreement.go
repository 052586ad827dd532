package log

// Whether the index describes the data files
//
// The data files are the truth, but most of the engine believes the index: it decides which files are needed, where they end, and which
// may be removed. An index can be intact and still wrong. It may be an older copy, come from a clone of the directory, or have lost its last
// changes with a record of Pebble's MANIFEST. So before recovery acts on it, the index is compared with the WAL's own account of the files:
// the list in the newest WAL file, and the later records that add sorted files and unlink files. Any disagreement causes a rebuild.
// A file is therefore reported as lost only if the WAL needs it too, and removed only if the WAL has given it up.
//
// After a crash the index lags, which is no disagreement. These rules hold however far it lags:
//
//   - A file is changed or unlinked, and its records are copied, only after it was sealed. So the unsealed WAL files are complete, have no
//     erasures, are the source of no sorted file, and continue exactly where the index ends.
//   - A file is unlinked only after the index has stored that it is dead. So a file that the index needs has no unlink record.
//   - A file leaves the index only after its unlink record is durable. So the index has each other file that the WAL has listed up to
//     the last seal, with the same end.
//
// The index knows one thing that the files cannot: that newer WAL files have existed. A rebuild would destroy that evidence, so their loss
// must be accepted first (disagreement.lost).
//
// The comparison reads the first frames of the newest and the unsealed files. It reads more only for a file that one side lacks.

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

var errIndexOutdated = errors.New("the index is outdated or does not belong to these data files")

// disagreement is the result of comparing the index with the files. It is zero if they agree.
type disagreement struct {
	reason error
	lost   *CorruptionError // with a reason: the end of the WAL that the index knows, if that is missing
}

// indexComparison compares an index with the files of its directory. It changes nothing.
type indexComparison struct {
	openFile    func(string) (env.File, error)
	dir         string // of the WAL
	directory   [16]byte
	wal, sorted []uint32 // the files that exist
	state       stored.EngineState
	infos       map[uint32]*catalog.File
	// skippedFrames is set after accepted corruption. The index may then end a file before its corrupt part.
	skippedFrames bool

	newest   *datafile.Scanner     // the newest WAL file with an intact first frame, or nil; it is closed
	listed   map[uint32]listedFile // by its first frame
	unsealed []*datafile.Scanner   // the unsealed files that belong to the WAL; all are suspended
	unread   []uint32              // the WAL files whose records are not in the next field
	records  map[fileRecord]uint32 // with the end of a sorted file
}

type listedFile struct {
	kind format.FileKind
	end  int64
}

// fileRecord is a control record that makes a sorted file valid, or unlinks a file.
type fileRecord struct {
	kind format.ControlType
	file uint32
}

// run returns an error only if a file could not be read.
func (c *indexComparison) run() (d disagreement, err error) {
	if c.state.Sealed == 0 && c.state.Newest == 0 {
		return d, nil // the index is empty
	}
	if err := c.readFirstFrames(); err != nil || c.newest == nil {
		return d, err
	}
	checks := []func() (string, error){c.checkUnsealed, c.checkNeeded, c.checkListed, c.checkSources, c.checkLastSealed}
	for _, check := range checks {
		detail, err := check()
		if err != nil {
			return d, err
		}
		if detail != "" {
			d.reason = fmt.Errorf("%w: %s", errIndexOutdated, detail)
			d.lost, err = c.lostEnd()
			return d, err
		}
	}
	return d, nil
}

func (c *indexComparison) open(kind format.FileKind, id uint32) (*datafile.Scanner, error) {
	return datafile.Open(c.openFile, filepath.Join(c.dir, kind.Name(id)), c.directory)
}

func (c *indexComparison) exists(kind format.FileKind, id uint32) bool {
	return (&catalog.File{ID: id, Kind: kind}).ExistsIn(c.wal, c.sorted)
}

// readFirstFrames sets newest, listed and unsealed.
func (c *indexComparison) readFirstFrames() error {
	c.listed = map[uint32]listedFile{}
	c.records = map[fileRecord]uint32{}
	c.unread = c.wal
	for _, id := range slices.Backward(c.wal) {
		sealed := id <= c.state.Sealed
		if c.newest != nil && sealed {
			break
		}
		if _, listed := c.listed[id]; c.newest != nil && !listed {
			continue
		}
		s, err := c.open(format.FileWAL, id)
		if sealed && diskio.IsDataLoss(err) {
			continue // left to the scrubber, because the startup does not need this file
		}
		if err != nil {
			return err
		}
		if s.First != nil && c.newest == nil {
			c.setNewest(s)
		}
		if s.First != nil {
			s.First.Files = nil
		}
		s.Suspend()
		if c.newest != nil && !sealed {
			c.unsealed = append(c.unsealed, s)
		}
	}
	return nil
}

func (c *indexComparison) setNewest(s *datafile.Scanner) {
	c.newest = s
	for _, f := range s.First.Files {
		c.listed[f.ID] = listedFile{format.FileWAL, int64(f.End)}
	}
	for _, f := range s.Sorted {
		c.listed[f.ID] = listedFile{format.FileSorted, int64(f.End)}
	}
}

// hasRecord searches the WAL files from the newest down to oldest. Each file is read at most once.
func (c *indexComparison) hasRecord(r fileRecord, oldest uint32) (bool, error) {
	for {
		_, found := c.records[r]
		n := len(c.unread)
		if found || n == 0 || c.unread[n-1] < oldest {
			return found, nil
		}
		if err := c.readRecords(c.unread[n-1]); err != nil {
			return false, err
		}
		c.unread = c.unread[:n-1]
	}
}

func (c *indexComparison) readRecords(id uint32) error {
	s, err := c.open(format.FileWAL, id)
	if err != nil {
		return err
	}
	defer s.Close()
	return s.EachIntact(format.FileHeaderLen, s.Size, func(h *format.FrameHeader, payload []byte) error {
		return visitControls(h, payload, func(_ *format.FrameHeader, r *format.Control) error {
			switch {
			case r.Kind == format.CtlUnlink:
				c.records[fileRecord{r.Kind, r.Unlinked()}] = 0
			case r.Kind == format.CtlSorted && id >= c.newest.ID:
				c.records[fileRecord{r.Kind, r.Sorted().ID}] = r.Sorted().End
			}
			return nil
		})
	})
}

// isGivenUp reports whether a file is missing, and the WAL does not need it. If it does, the replay reports the loss.
func (c *indexComparison) isGivenUp(kind format.FileKind, id uint32) (_ bool, err error) {
	if c.exists(kind, id) || (kind == format.FileWAL && id > c.newest.ID) {
		return false, nil
	}
	f, named := c.listed[id]
	named = named && f.kind == kind
	if !named && kind == format.FileSorted {
		named, err = c.hasRecord(fileRecord{format.CtlSorted, id}, c.newest.ID)
	}
	if !named || err != nil {
		return !named, err
	}
	return c.hasRecord(fileRecord{format.CtlUnlink, id}, c.state.Sealed+1)
}

// checkUnsealed checks that the unsealed files are complete and unchanged, and continue where the index ends.
func (c *indexComparison) checkUnsealed() (string, error) {
	var predecessors []uint32
	if c.state.Newest > 0 {
		predecessors = append(predecessors, c.state.Newest)
	}
	for _, s := range c.unsealed {
		if s.HasErasures {
			return fileName(s.ID) + " has erased frames, but is not in the index", nil
		}
		if s.First == nil {
			continue
		}
		switch previous := s.First.Prev.File(); {
		case previous > c.state.Sealed:
			predecessors = append(predecessors, previous)
		case c.skippedFrames:
		case previous < c.state.Sealed, previous > 0 && s.First.Sequence != c.state.Sequence:
			return fileName(s.ID) + " does not continue where the index ends", nil
		}
	}
	for _, id := range predecessors {
		givenUp, err := c.isGivenUp(format.FileWAL, id)
		if givenUp || err != nil {
			return fileName(id) + " was removed, but is not in the index", err
		}
	}
	return "", nil
}

// checkNeeded checks that the WAL also needs the missing files in which the index has records.
func (c *indexComparison) checkNeeded() (string, error) {
	var missing []uint32
	for id, f := range c.infos {
		if f.Live > 0 && f.Kind != format.FileLinked && !c.exists(f.Kind, id) {
			missing = append(missing, id)
		}
	}
	slices.Sort(missing)
	for _, id := range missing {
		f := c.infos[id]
		givenUp, err := c.isGivenUp(f.Kind, id)
		if givenUp || err != nil {
			return "it has records in " + f.Name() + ", which is no longer part of the WAL", err
		}
	}
	return "", nil
}

// checkListed checks that the index has the files that the WAL lists. A sorted file may be missing if its record can be in an unsealed file.
func (c *indexComparison) checkListed() (string, error) {
	hasAllSorted := c.newest.First.Prev.File() <= c.state.Sealed
	for _, id := range slices.Sorted(maps.Keys(c.listed)) {
		f, info := c.listed[id], c.infos[id]
		indexed := id <= c.state.Sealed
		if f.kind == format.FileSorted {
			indexed = hasAllSorted
		}
		if info != nil && (info.Kind != f.kind || (info.End != f.end && !c.skippedFrames)) {
			return "it describes another " + f.kind.Name(id), nil
		}
		if info != nil || !indexed || !c.exists(f.kind, id) {
			continue
		}
		unlinked, err := c.hasRecord(fileRecord{format.CtlUnlink, id}, 0) // a crash may have undone its removal
		if !unlinked || err != nil {
			return "it lacks " + f.kind.Name(id), err
		}
	}
	return "", nil
}

// checkSources checks that the sorted files which the index lacks, valid or not, were copied from files that it has sealed.
func (c *indexComparison) checkSources() (string, error) {
	if c.state.Sealed == 0 {
		return "", nil // the replay builds the whole index
	}
	for _, id := range c.sorted {
		if c.infos[id] != nil {
			continue
		}
		s, err := c.open(format.FileSorted, id)
		if diskio.IsDataLoss(err) {
			continue
		}
		if err != nil {
			return "", err
		}
		s.Close()
		if newestSource(s.Table) > c.state.Sealed {
			return "it lacks the sources of " + format.FileSorted.Name(id), nil
		}
	}
	return "", nil
}

// checkLastSealed checks the end of the newest WAL file if that is sealed, as after a clean shutdown. No later file lists that end.
func (c *indexComparison) checkLastSealed() (string, error) {
	end := format.AlignUp(c.state.End)
	if c.newest.ID != c.state.Sealed || c.newest.Size == end {
		return "", nil
	}
	differs, err := c.endsEarly()
	if c.newest.Size > end {
		differs, err = c.hasFrameFrom(end)
	}
	if differs {
		return "it has another end of " + fileName(c.newest.ID), err
	}
	return "", err
}

// endsEarly reports whether the newest WAL file is shorter than the index says, but ends with a sync mark like a complete one. A file that
// is cut off anywhere else is corrupt, and the index has the best account of what it held.
func (c *indexComparison) endsEarly() (bool, error) {
	if c.newest.ID != c.state.Sealed || c.newest.Size >= c.state.End {
		return false, nil
	}
	return c.hasFrameFrom(c.newest.Size - format.FrameHeaderLen)
}

func (c *indexComparison) hasFrameFrom(off int64) (bool, error) {
	s, err := c.newest.Reopen()
	if err != nil {
		return false, err
	}
	defer s.Close()
	next, err := s.Resync(off-1, s.Size)
	if diskio.IsDataLoss(err) {
		return false, nil
	}
	return next < s.Size, err
}

// lostEnd returns the last part of the WAL that the index knows, if no file has it.
func (c *indexComparison) lostEnd() (*CorruptionError, error) {
	last := max(c.state.Sealed, c.state.Newest)
	if last > c.newest.ID && !c.exists(format.FileWAL, last) {
		return &CorruptionError{File: filepath.Join(c.dir, fileName(last)), Detail: errFileGone.Error()}, nil
	}
	short, err := c.endsEarly()
	if !short {
		return nil, err
	}
	return &CorruptionError{File: c.newest.Path, Position: c.newest.Size, Detail: errFileShort.Error()}, err
}

// validSorted returns the sorted files that the WAL needs. It does not use the index.
func (c *indexComparison) validSorted() (files []format.FileEnd, err error) {
	if err := c.readFirstFrames(); err != nil || c.newest == nil {
		return nil, err
	}
	if _, err := c.hasRecord(fileRecord{}, c.newest.ID); err != nil { // reads all that follows the list, and the list itself
		return nil, err
	}
	for r, end := range maps.Clone(c.records) {
		if r.kind != format.CtlSorted {
			continue
		}
		oldest := c.newest.ID
		if !c.exists(format.FileSorted, r.file) {
			oldest = 0
		}
		unlinked, err := c.hasRecord(fileRecord{format.CtlUnlink, r.file}, oldest)
		if err != nil {
			return nil, err
		}
		if !unlinked {
			files = append(files, format.FileEnd{ID: r.file, End: end})
		}
	}
	return files, nil
}

// missesStartup reports whether a process has written to the WAL without leaving a trace in the index. No crash explains that, because a
// startup stores the number of its first WAL file before it writes more. If run has found no disagreement, the replay still suffices.
func (c *indexComparison) missesStartup() (bool, error) {
	for i, s := range c.unsealed { // newest first
		if s.ID <= c.state.Newest || s.First == nil || s.First.Reason != format.EndRecovered {
			continue
		}
		if i == 0 {
			written, err := c.hasFrameFrom(s.FirstEnd)
			if written || err != nil {
				return written, err
			}
		} else if next := c.unsealed[i-1].First; next != nil && (next.Reason != format.EndRecovered || next.Prev.Offset() > s.FirstEnd) {
			return true, nil
		}
	}
	return false, nil
}
