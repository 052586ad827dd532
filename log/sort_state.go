package log

import (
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

// retentionClass groups logs whose records have a similar lifetime. A sorted file holds one class, so its records
// usually become dead together.
type retentionClass int

const (
	classInternal retentionClass = iota
	classCompacted
	classUnlimited
	classBySize
	classByTime // and above: one class for each factor of four in retention time
)
