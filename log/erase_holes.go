package log

// How erasure changes the bytes of a file. erase.go has the invariants.

import (
	"bytes"
	"errors"
	"slices"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/datafile"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/iosched"
)

const (
	// minHoleBlocks is the size of the smallest hole: 128 KiB. The file system hands each hole out again, so new files would otherwise
	// consist of small extents, each of which takes a disk operation. XFS cannot create files once only such extents are free.
	minHoleBlocks = 32
	// changesPerPiece is how many holes or remnants make one piece of background I/O.
	changesPerPiece = 4
)

// largeHoles returns the holes that may be punched into the ranges.
func largeHoles(ranges datafile.Ranges, block int64) datafile.Ranges {
	minBytes := minHoleBlocks * min(block, env.BlockSize)
	return slices.DeleteFunc(ranges.WholeBlocks(block), func(r datafile.Range) bool { return r.End-r.Begin < minBytes })
}

// fileEraser changes ranges that no Read refers to. It skips those whose pages a socket still has.
type fileEraser struct {
	file    *file
	handle  env.File
	runner  iosched.Runner
	usable  func() error
	skipped datafile.Ranges
	buf     []byte
}

// apply calls change for each range, as background work.
func (w *fileEraser) apply(ranges datafile.Ranges, change func(datafile.Range) error) (err error) {
	var skipped datafile.Ranges
	for piece := range slices.Chunk(ranges, changesPerPiece) {
		w.runner.Do(func() {
			for _, r := range piece {
				err = change(r)
				if errors.Is(err, env.ErrPagesInUse) {
					skipped.Add(r.Begin, r.End)
				} else if err != nil {
					return
				}
			}
			err = env.WriteOut(w.handle) // see sorted_output.go
		})
		if err := errors.Join(err, w.usable()); err != nil {
			return err
		}
	}
	w.skipped = w.skipped.Union(skipped)
	return nil
}

// prepare checks that the bytes of a range belong neither to a socket nor to a copy of the directory.
func (w *fileEraser) prepare(begin, end int64) error {
	if env.IsHardLinked(w.handle) {
		return env.ErrHardLinked
	}
	if !w.file.mayBeLent() {
		return nil
	}
	w.file.unmap()
	return env.SparseOf(w.handle).Evict(begin, end-begin)
}

func (w *fileEraser) punch(r datafile.Range) error {
	if err := errors.Join(w.prepare(r.Begin, r.Begin+1), w.prepare(r.End-1, r.End)); err != nil {
		return err
	}
	return env.SparseOf(w.handle).PunchHole(r.Begin, r.End-r.Begin)
}

// clear overwrites a remnant with zeros. It leaves out the blocks that read as zeros, because those may be holes.
func (w *fileEraser) clear(r datafile.Range) error {
	if err := w.prepare(r.Begin, r.End); err != nil {
		return err
	}
	w.buf = slices.Grow(w.buf[:0], int(r.End-r.Begin))[:r.End-r.Begin]
	env.Prefetch(w.handle, r.Begin, r.End-r.Begin) // instead of the kernel's read-ahead
	if err := diskio.ReadFull(w.handle, w.buf, r.Begin); err != nil {
		return err
	}
	for off := r.Begin; off < r.End; {
		n := min(env.BlockSize-off%env.BlockSize, r.End-off)
		if !bytes.Equal(w.buf[off-r.Begin:][:n], zeros[:n]) {
			if _, err := w.handle.WriteVAt([][]byte{zeros[:n]}, off); err != nil {
				return err
			}
			w.file.table.background.e.counts.written[causeErase].Add(env.BlockSize)
		}
		off += n
	}
	return nil
}
