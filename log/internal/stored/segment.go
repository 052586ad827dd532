package stored

import (
	"encoding/binary"
	"hash/fnv"
	"math"

	"github.com/streambus/streambus/log/internal/indexkey"
)

// Segment is a part of a log that Kafka would store in one segment file.
type Segment struct {
	Base    offset // of its first batch
	Bytes   int64  // of all its batches, 0: there is no segment yet
	First   int64  // the first batch's time, see WrittenAt
	MaxTime int64  // the largest time of its batches
}

// Hash identifies a segment of a log by its base offset. It must not change between releases, because segment.jitter.ms derives the
// boundaries of segments from it.
func (s *Segment) Hash(log tp) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(indexkey.OfOffset(nil, indexkey.Entry, log, s.Base))
	return h.Sum64()
}

// WrittenAt encodes the write time of records without a timestamp, for use in every field called MaxTime. Kafka uses
// the segment file's modification time for such records. The encoding is below all timestamps, so the maximum of two
// values is a timestamp if either is one. The value -1 comes from releases that did not store the write time.
func WrittenAt(ms int64) int64 { return math.MinInt64 + max(ms, 0) }

// Millis returns the time in ms since 1970 for a timestamp or a result of WrittenAt.
func Millis(t int64) int64 {
	if t >= -1 {
		return t
	}
	return t - math.MinInt64
}

// SegmentLen is the length of an encoded segment.
const SegmentLen = 4 * 8

func (s *Segment) Encode(b []byte) []byte {
	for _, v := range [...]int64{int64(s.Base), s.Bytes, s.First, s.MaxTime} {
		b = binary.BigEndian.AppendUint64(b, uint64(v))
	}
	return b
}

// DecodeSegment reads a segment; nil if there is none.
func DecodeSegment(b []byte) *Segment {
	if len(b) < SegmentLen {
		return nil
	}
	number := func(i int) int64 { return int64(binary.BigEndian.Uint64(b[8*i:])) }
	return &Segment{Base: offset(number(0)), Bytes: number(1), First: number(2), MaxTime: number(3)}
}
