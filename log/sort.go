package log

// Sorting: the levels of the LSM tree
//
// A run is long if the disk can read it, and punch it out, in large parts. That depends on how its frames lie in the file, and not on the
// size of its batches. Sorting joins short runs until they are long. A file is settled once it has no further work for sorting.
//
//	level 0     WAL files with short runs, and all files that an earlier release or an index rebuild has left
//	level 1...  sorted files with the runs of quiet logs, which are still short after that many steps
//
// A step takes as many files of one level as give the average log a run of the target size (internal/catalog/sort_picker.go), and writes:
//
//   - the logs that have enough records to settled files. For most bytes, this is the only copy. Its source is still in memory, and is then
//     recycled, so the WAL is only a journal;
//   - the other logs to files of the next level. A step takes up to maxStepFiles files, so the number of a quiet log's runs grows with the
//     logarithm of the directory's size.
//
// If nearly all of a file is in long runs, those stay in place, and only the short ones are copied. Files that will soon expire are left
// alone (sort_plan.go), and steps use only the bandwidth that producers leave (sort_pace.go).
//
// The state of a file is only a hint. If it is lost, the file is examined again by its index entries, and copied only if it has short runs.

import (
	"slices"

	"github.com/streambus/streambus/log/internal/catalog"
	"github.com/streambus/streambus/log/internal/format"
)

// setSortState classifies the WAL file that is sealed.
func (b *indexChange) setSortState() {
	f, limits := b.Infos[b.f.id], b.s.e.opts.fileLimits()
	var long, longFrames int64
	var sizes []int64
	for entries := range b.AddedEntries() {
		var shape catalog.RunShape
		for i := range entries {
			shape.Add(&entries[i])
		}
		if limits.IsLong(shape) {
			long += shape.Bytes
			longFrames += int64(len(entries))
		}
		sizes = append(sizes, shape.Bytes)
	}
	remainder := *f // as it would be without the short runs, whose headers are then dead too
	remainder.Frames = longFrames
	if limits.KeepsLongRuns(&remainder, long-(f.Frames-longFrames)*format.FrameHeaderLen) {
		f.Frames = longFrames
		f.Staying = long
		f.Sort.Settled = long == f.Live
		b.s.e.files.limitSpares(0)
	} else if f.Live > 0 {
		f.Sort.Logs = min(f.Runs, significantLogs(sizes, f.Live))
	}
	f.SealedAt = b.s.e.counts.writtenBytes.Load()
	b.s.lastStays.Store(f.Staying > 0)
}

// significantLogs returns the number of logs for which a step must wait, so that all but the quietest twentieth of the bytes reach half of
// the target size. Waiting for the others would take much memory and space.
func significantLogs(sizes []int64, total int64) int {
	slices.Sort(sizes)
	sum := int64(0)
	for _, size := range sizes {
		sum += size
		if 20*sum > total {
			return int(total/size/2) + 1
		}
	}
	return len(sizes)
}

// settle ends the sorting of files whose short runs have been copied.
func (s *sealer) settle(ids []uint32) error {
	if len(ids) == 0 {
		return nil
	}
	return s.runJob(func() error {
		b := s.newChange()
		for _, id := range ids {
			if info := b.Info(id); info != nil {
				info.Sort = catalog.SortState{Settled: true}
			}
		}
		return b.commit()
	})
}
