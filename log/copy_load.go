package log

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/iosched"
)

// How the frames of a window (copy_read.go) are loaded from their files.
//
// A window holds the frames of a few logs, which are spread over all source files. Two obvious ways to read them fail:
//
//   - Large reads that span the gaps between the frames. The gaps are the frames of the other windows, so every window
//     reads most of the input again: 24 times for a sorting step of 3,000 logs.
//   - One read for each frame. After direct writes the files are not in the page cache, so the disk's IOPS would limit
//     the job.
//
// So the two concerns are separated. Reads span only as many gaps as a budget allows, the smallest first, which bounds
// the bytes read. And where the job is going to make many small reads, it first has the kernel prefetch that block of
// the file, once for all windows. The disk then sees each block once, as a large read, provided that the page cache can
// hold the input (catalog.SortInputs).

const (
	// maxReadGap is the largest gap between two frames that is read over instead of starting another read.
	maxReadGap = 32 << 10
	// maxReadBytes is the largest read that spans several frames.
	maxReadBytes = 1 << 20
	// Gaps below freeReadGap are sync marks or padding, and are too small for a batch. No other window reads them.
	freeReadGap = 128
	// A job's budget for reading other gaps is initialGapBudget plus one byte for each bytesPerGapByte bytes of its frames.
	initialGapBudget = 1 << 20
	bytesPerGapByte  = 8
	// prefetchBytes is the size of a block. Cloud disks count up to this much as one operation.
	prefetchBytes = 256 << 10
)

// frameLoader has the state that outlasts a window.
type frameLoader struct {
	gapBudget  int64
	planned    map[uint32]int64  // by source file, the bytes of all windows
	prefetched map[position]bool // by the start of the block
	scratch    []byte
}

// begin prepares for the windows of some tasks.
func (l *frameLoader) begin(tasks []copyTask) {
	l.planned = map[uint32]int64{}
	clear(l.prefetched)
	for i := range tasks {
		for _, s := range tasks[i].sources {
			l.planned[s.File] += s.Bytes
		}
	}
}

// load loads the frames of the job's window.
func (j *job) load() error {
	w := &j.window
	slices.SortFunc(w.order, func(a, b frameLocation) int { return cmp.Compare(a.at, b.at) })
	gapLimit := j.loader.chooseGapLimit(w)
	for rest := w.order; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].at.File() == rest[0].at.File() {
			n++
		}
		if err := j.loadFile(rest[:n], gapLimit); err != nil {
			return err
		}
		rest = rest[n:]
	}
	return nil
}

// chooseGapLimit returns the size below which the window's gaps are read over, and charges these gaps to the budget.
func (l *frameLoader) chooseGapLimit(w *readWindow) position {
	var byLength [64]int64 // total size of the gaps, by the bit length of their size
	for i := 1; i < len(w.order); i++ {
		previous, p := w.order[i-1], w.order[i]
		if end := w.end(previous); p.at.File() == end.File() && p.at > end {
			byLength[bits.Len64(uint64(p.at-end))] += int64(p.at - end)
		}
	}
	l.gapBudget += int64(w.bytes) / bytesPerGapByte
	limit := position(freeReadGap)
	for ; limit < maxReadGap; limit *= 2 {
		cost := byLength[bits.Len64(uint64(limit))]
		if cost > l.gapBudget {
			break
		}
		l.gapBudget -= cost
	}
	return limit
}

// loadFile loads the frames of one file. Those that cannot be read stay unloaded, and job.verified finds the frame at fault.
func (j *job) loadFile(locations []frameLocation, gapLimit position) error {
	source, err := j.e.files.acquire(locations[0].at.File())
	if err != nil {
		return nil // job.verified reports it
	}
	defer j.e.files.release(source)
	scattered := j.isScattered(locations, gapLimit)
	scheduled := env.File(iosched.File{File: source.handle, Runner: j.worker})
	for len(locations) > 0 {
		r := j.window.nextRead(locations, gapLimit)
		locations = locations[len(r.locations):]
		file := scheduled
		if scattered {
			j.loader.prefetch(source.handle, &r, j.worker)
			if r.end-r.begin <= iosched.MinPieceBytes {
				file = source.handle // it only copies from memory, which pace accounts for
			}
		}
		j.loader.read(file, &r, &j.window)
		if err := j.pace(r.bytes / 2); err != nil {
			return err
		}
	}
	return nil
}

// isScattered reports whether the job needs so many small reads of a file that reading all of it is cheaper for the
// disk. It extrapolates from the frames of one window.
func (j *job) isScattered(locations []frameLocation, gapLimit position) bool {
	id := locations[0].at.File()
	var reads, bytes int64
	for len(locations) > 0 {
		r := j.window.nextRead(locations, gapLimit)
		locations = locations[len(r.locations):]
		reads++
		bytes += r.bytes
	}
	reads = max(reads, reads*j.loader.planned[id]/bytes)
	info := j.e.seal.fileInfo(id)
	if j.kind == catalog.JobClean { // each compacted log in the file may read it again
		return info != nil && info.End/reads <= maxReadGap
	}
	return info != nil && info.End/reads <= prefetchBytes/2
}

// frameRead is one read of a file.
type frameRead struct {
	locations  []frameLocation
	begin, end position
	bytes      int64 // of the frames, without the gaps
}

// nextRead returns the read that starts with the first of the locations, which are all in one file.
func (w *readWindow) nextRead(locations []frameLocation, gapLimit position) frameRead {
	r := frameRead{begin: locations[0].at, end: locations[0].at}
	for i, p := range locations {
		end := w.end(p)
		if i > 0 && (p.at >= r.end+gapLimit || end > r.begin+maxReadBytes) {
			break
		}
		r.locations = locations[:i+1]
		r.end = max(r.end, end)
		r.bytes += int64(end - p.at)
	}
	return r
}

func (w *readWindow) end(p frameLocation) position { return p.at + position(w.frames[p.index].size()) }

// prefetch loads the blocks of a read into the page cache, piece by piece. A piece that is larger than a block takes the following
// blocks too, because a job in a hurry must not wait for the disk once for each.
func (l *frameLoader) prefetch(file env.File, r *frameRead, w *iosched.Worker) {
	for block := r.begin &^ (prefetchBytes - 1); block < r.end; block += prefetchBytes {
		if l.prefetched[block] {
			continue
		}
		piece := position(w.PieceBytes())
		end := block
		for ; end < block+piece && !l.prefetched[end]; end += prefetchBytes {
			l.prefetched[end] = true
		}
		for from := block; from < end; from += piece {
			w.Do(func() { env.Prefetch(file, from.Offset(), int64(min(piece, end-from))) })
		}
	}
}

func (l *frameLoader) read(file env.File, r *frameRead, w *readWindow) {
	if len(r.locations) == 1 {
		f := &w.frames[r.locations[0].index]
		f.loaded = diskio.ReadFull(file, w.data[f.at:][:f.size()], r.begin.Offset()) == nil
		return
	}
	l.scratch = slices.Grow(l.scratch[:0], int(r.end-r.begin))[:r.end-r.begin]
	if diskio.ReadFull(file, l.scratch, r.begin.Offset()) != nil {
		return
	}
	for _, p := range r.locations {
		f := &w.frames[p.index]
		copy(w.data[f.at:][:f.size()], l.scratch[p.at-r.begin:])
		f.loaded = true
	}
}
