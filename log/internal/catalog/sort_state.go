package catalog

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

// SortState is a file's place in the tree. The zero value is level 0.
type SortState struct {
	Settled bool
	Level   uint8
	Class   RetentionClass // of the file's logs, above level 0
	// Logs is the number of logs among which a step divides its bytes; 0: unknown. Above level 0, it includes the other files of the same step.
	Logs int
}

// rank identifies the files that one step may take.
func (s SortState) rank() uint32 { return uint32(s.Level)<<8 | uint32(s.Class) }

// LongBytes is the mean size of the contiguous parts of a long run. By default it is just above the smallest hole.
func (m Limits) LongBytes() int64 { return m.RunBytes / 8 * 5 }

// targetBytes is the mean size of the runs for which a step waits. Logs with a third of the average traffic then get long runs too.
func (m Limits) targetBytes() int64 { return 2 * m.RunBytes }

// sufficientBytes replaces targetBytes where memory is scarce. Nearly all bytes then still end in long runs.
func (m Limits) sufficientBytes() int64 { return m.targetBytes() / 4 * 3 }

// TolerableBytes replaces LongBytes in a step that lacks memory even for that. Another copy would cost more than the shorter reads do.
func (m Limits) TolerableBytes() int64 { return m.RunBytes / 8 * 3 }

// RunShape measures the contiguous parts of a run.
type RunShape struct{ Bytes, Parts, end int64 }

func (s *RunShape) Add(e *stored.Entry) {
	gap := int64(e.Pos) - s.end
	if s.Parts == 0 || gap > max(2*format.FrameHeaderLen+format.FrameAlign, int64(e.Length)/frameBytesPerGap) {
		s.Parts++
	}
	s.Bytes += int64(e.Length)
	s.end = int64(e.Pos) + int64(e.Length)
}

func (m Limits) IsLong(s RunShape) bool { return s.Bytes >= s.Parts*m.LongBytes() }

// KeepsLongRuns reports whether a file with that many bytes in long runs stays. Small frames do not: their headers and index entries take
// much space, and erasure cannot separate them.
func (m Limits) KeepsLongRuns(f *File, long int64) bool {
	return (f.Live-long)*bytesPerShortByte < f.Live && (f.Runs == 1 || !m.SmallFrames(f))
}

// unsortedBytes estimates how much of a file sorting has to copy.
func (f *File) unsortedBytes() int64 {
	return min(f.Live, max(f.Payload, f.Total, f.Live)-f.Staying)
}

// RetentionClass groups logs whose records have a similar lifetime. A sorted file holds one class, so its records
// usually become dead together.
type RetentionClass int

const (
	ClassInternal RetentionClass = iota
	ClassCompacted
	ClassUnlimited
	ClassBySize
	ClassByTime // and above: one class for each factor of four in retention time
)
