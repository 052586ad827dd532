package iosched

import (
	"os"

	"github.com/streambus/streambus/internal/system/env"
)

// Runner is a Task or a Worker.
type Runner interface {
	PieceBytes() int
	Do(piece func())
}

// File is a file whose reads are background work.
type File struct {
	env.File
	Runner Runner
}

// minPrefetchBytes is the size from which a read is worth the system calls of a prefetch.
const minPrefetchBytes = 16 << 10

// ReadAt reads in pieces. It prefetches exactly the bytes of each, because a miss in the page cache would start the
// kernel's read-ahead, which may queue megabytes at the device.
func (f File) ReadAt(p []byte, off int64) (n int, err error) {
	for n < len(p) && err == nil {
		piece := p[n:]
		if len(piece) > MinPieceBytes {
			piece = piece[:min(len(piece), f.Runner.PieceBytes())]
		}
		read := 0
		f.Runner.Do(func() {
			if len(piece) >= minPrefetchBytes {
				env.Prefetch(f.File, off+int64(n), int64(len(piece)))
			}
			read, err = f.File.ReadAt(piece, off+int64(n))
		})
		n += read
	}
	return n, err
}

// shrinkPieces is how many pieces' worth of a file are freed at a time. That writes only metadata, or discards blocks.
const shrinkPieces = 16

// shrinkAlignment is the size of a huge page, which is the largest unit of the page cache: 2 MiB with pages of 4 KiB.
// Truncating inside such a unit would clear bytes that a socket may still refer to.
var shrinkAlignment = int64(os.Getpagesize() * os.Getpagesize() / 8)

// Shrink shortens a file from size to end in steps. Freeing hundreds of megabytes at once would occupy a processor with
// dropping their pages, and the device with discarding their blocks. truncate is called at least once.
func Shrink(r Runner, size, end int64, truncate func(size int64) error) (err error) {
	for {
		size = max((size-int64(shrinkPieces*r.PieceBytes()))&^(shrinkAlignment-1), end)
		r.Do(func() { err = truncate(size) })
		if err != nil || size == end {
			return err
		}
	}
}
