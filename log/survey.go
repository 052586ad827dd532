package log

// The survey compares the index with the file system's layout of each file, once after a startup. It finds two things:
//
//   - Filled holes, as after a move with plain tar. The file is erased again.
//   - Scattered files, which keep the free space fragmented: those with small holes, which release 0.6.0 punched, and those that were
//     written into such holes. They are copied when there is nothing else to do.
//
// The first copies may be scattered themselves, if only small extents are free. So the survey is repeated for as long as that helps.

import (
	"errors"
	"io/fs"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/format"
)

const (
	// surveyStepFiles is how many files are examined between two rounds of the rewriter.
	surveyStepFiles = 256
	// minMeanExtentBytes is half of the smallest hole, so that files which were written into large holes are not scattered.
	minMeanExtentBytes = minHoleBlocks * env.BlockSize / 2
	// targetExtentBytes replaces it once the disk is known to be fragmented. Cloud disks count this much as one operation.
	targetExtentBytes = 256 << 10
	// freeExtents is the number of extents that a file of any size may have.
	freeExtents = 16
)

// survey belongs to the rewriter's goroutine.
type survey struct {
	e         *Engine
	started   bool
	remaining []catalog.File
	found     bool // this survey has found a scattered file
	// The extents of all files, in this survey and the previous one.
	extents, previous int64
}

// step examines the next files, if there are any.
func (s *survey) step() error {
	if len(s.remaining) == 0 {
		s.remaining = nil
		if !s.isDue() {
			return nil
		}
		s.started = true
		s.remaining = s.e.seal.sealedFiles(false)
		s.previous = s.extents
		s.extents = 0
		s.found = false
	}
	files := s.remaining[:min(len(s.remaining), surveyStepFiles)]
	var filled, scattered []uint32
	var failed error
	for i := 0; i < len(files) && s.e.usable() == nil; i++ {
		isFilled, isScattered, err := s.examine(&files[i])
		switch {
		case errors.Is(err, errors.ErrUnsupported):
			s.remaining = nil
			return nil
		case err != nil && !errors.Is(err, fs.ErrNotExist):
			failed = err
		case isFilled:
			filled = append(filled, files[i].ID)
		case isScattered:
			scattered = append(scattered, files[i].ID)
		}
	}
	s.remaining = s.remaining[len(files):]
	return errors.Join(failed, s.mark(filled, scattered))
}

func (s *survey) isDue() bool {
	scattered := 0
	s.e.seal.withCatalog(func(files *catalog.Catalog) { scattered = files.NumScattered() })
	helped := s.found && (s.previous == 0 || s.extents < s.previous*7/8)
	return !s.started || helped && scattered == 0
}

func (s *survey) examine(f *catalog.File) (filled, scattered bool, err error) {
	path := s.e.filePath(f.Kind, f.ID)
	layout, err := env.LayoutOf(s.e.fs, path)
	if err != nil {
		return false, false, err
	}
	holes := max(f.End-layout.Allocated, 0)
	scattered = layout.Extents > freeExtents+f.End/minMeanExtentBytes || s.previous > 0 && layout.Extents > freeExtents+f.End/targetExtentBytes
	if holes > 0 || f.Erasure.Freed > 0 {
		list, err := datafile.ReadErasureList(s.e.fs.Open, path, format.SaltOf(s.e.files.directory, f.ID))
		if err != nil || list.Ranges.Bytes() < f.Erasure.Listed {
			return false, false, err // the scrubber has such a file rewritten
		}
		filled = f.Erasure.Freed-holes >= s.e.opts.CompactDeadBytes
		smallHoles := min(holes, list.Ranges.Bytes()) - largeHoles(list.Ranges, env.BlockSize).Bytes()
		scattered = scattered || smallHoles*catalog.MaxCopyPerFreed >= f.Live
	}
	s.extents += layout.Extents
	s.found = s.found || scattered
	return filled, scattered, nil
}

// mark changes only the catalog, so that it works on a full disk.
func (s *survey) mark(filled, scattered []uint32) error {
	if len(filled)+len(scattered) == 0 {
		return nil
	}
	seal := &s.e.seal
	return seal.runJob(func() error {
		seal.withCatalog(func(files *catalog.Catalog) {
			files.Modify(filled, func(f *catalog.File) { f.Erasure = catalog.ErasureStats{} })
			files.Modify(scattered, func(f *catalog.File) { f.Scattered = true })
		})
		return nil
	})
}
