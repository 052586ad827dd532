package log

// Sorting: the levels of the LSM tree
//
// A run is long if the disk can read it, and punch it out, in large parts. That depends on how its frames lie in the file, and not on the
// size of its batches. Sorting joins short runs until they are long. A file is settled once it has no further work for sorting.
//
//	level 0     WAL files with short runs, and all files that an earlier release or an index rebuild has left
//	level 1...  sorted files with the runs of quiet logs, which are still short after that many steps
//
// A step takes as many files of one level as give the average log a run of the target size (sort_picker.go), and writes:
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

	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/stored"
)

const (
	// A run's frames are adjacent if the bytes between them are at most a header and a sync mark, or this fraction of the frame.
	frameBytesPerGap = 8
	// If one in bytesPerShortByte of a file's bytes is in a short run, all of it is copied, because the gaps would waste too much space.
	bytesPerShortByte = 10
)

// sortState is a file's place in the tree. The zero value is level 0.
type sortState struct {
	settled bool
	level   uint8
	class   retentionClass // of the file's logs, above level 0
	// logs is the number of logs among which a step divides its bytes; 0: unknown. Above level 0, it includes the other files of the same step.
	logs int
}

// rank identifies the files that one step may take.
func (s sortState) rank() uint32 { return uint32(s.level)<<8 | uint32(s.class) }

// longBytes is the mean size of the contiguous parts of a long run. By default it is just above the smallest hole.
func (m fileLimits) longBytes() int64 { return m.runBytes / 8 * 5 }

// targetBytes is the mean size of the runs for which a step waits. Logs with a third of the average traffic then get long runs too.
func (m fileLimits) targetBytes() int64 { return 2 * m.runBytes }

// sufficientBytes replaces targetBytes where memory is scarce. Nearly all bytes then still end in long runs.
func (m fileLimits) sufficientBytes() int64 { return m.targetBytes() / 4 * 3 }

// tolerableBytes replaces longBytes in a step that lacks memory even for that. Another copy would cost more than the shorter reads do.
func (m fileLimits) tolerableBytes() int64 { return m.runBytes / 8 * 3 }

// runShape measures the contiguous parts of a run.
type runShape struct{ bytes, parts, end int64 }

func (s *runShape) add(e *stored.Entry) {
	gap := int64(e.Pos) - s.end
	if s.parts == 0 || gap > max(2*format.FrameHeaderLen+format.FrameAlign, int64(e.Length)/frameBytesPerGap) {
		s.parts++
	}
	s.bytes += int64(e.Length)
	s.end = int64(e.Pos) + int64(e.Length)
}

func (m fileLimits) isLong(s runShape) bool { return s.bytes >= s.parts*m.longBytes() }

// keepsLongRuns reports whether a file with that many bytes in long runs stays. Small frames do not: their headers and index entries take
// much space, and erasure cannot separate them.
func (m fileLimits) keepsLongRuns(f *fileInfo, long int64) bool {
	return (f.live-long)*bytesPerShortByte < f.live && (f.runs == 1 || !m.smallFrames(f))
}

// unsortedBytes estimates how much of a file sorting has to copy.
func (f *fileInfo) unsortedBytes() int64 {
	return min(f.live, max(f.payload, f.total, f.live)-f.staying)
}

// setSortState classifies the WAL file that is sealed.
func (b *indexChange) setSortState() {
	f, limits := b.infos[b.f.id], b.s.e.opts.fileLimits()
	var long, longFrames int64
	var sizes []int64
	for _, l := range b.entries {
		var shape runShape
		for i := range l.entries {
			shape.add(&l.entries[i])
		}
		if limits.isLong(shape) {
			long += shape.bytes
			longFrames += int64(len(l.entries))
		}
		sizes = append(sizes, shape.bytes)
	}
	remainder := *f // as it would be without the short runs, whose headers are then dead too
	remainder.frames = longFrames
	if limits.keepsLongRuns(&remainder, long-(f.frames-longFrames)*format.FrameHeaderLen) {
		f.frames = longFrames
		f.staying = long
		f.sort.settled = long == f.live
		b.s.e.files.limitSpares(0)
	} else if f.live > 0 {
		f.sort.logs = min(f.runs, significantLogs(sizes, f.live))
	}
	f.sealedAt = b.s.e.counts.writtenBytes.Load()
	b.s.lastStays.Store(f.staying > 0)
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
			if info := b.info(id); info != nil {
				info.sort = sortState{settled: true}
			}
		}
		return b.commit()
	})
}
