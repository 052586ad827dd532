package log

import (
	"encoding/binary"
	"math"
)

// segment is a part of a log that Kafka would store in one segment file.
type segment struct {
	base    offset // of its first batch
	bytes   int64  // of all its batches, 0: there is no segment yet
	first   int64  // the first batch's time, see writtenAt
	maxTime int64  // the largest time of its batches
}

// writtenAt encodes the write time of records without a timestamp, for use in every field called maxTime. Kafka uses
// the segment file's modification time for such records. The encoding is below all timestamps, so the maximum of two
// values is a timestamp if either is one. The value -1 comes from releases that did not store the write time.
func writtenAt(ms int64) int64 { return math.MinInt64 + max(ms, 0) }

// millis returns the time in ms since 1970 for a timestamp or a result of writtenAt.
func millis(t int64) int64 {
	if t >= -1 {
		return t
	}
	return t - math.MinInt64
}

// segmentLen is the length of an encoded segment.
const segmentLen = 4 * 8

func (s *segment) encode(b []byte) []byte {
	for _, v := range [...]int64{int64(s.base), s.bytes, s.first, s.maxTime} {
		b = binary.BigEndian.AppendUint64(b, uint64(v))
	}
	return b
}

// decodeSegment reads a segment; nil if there is none.
func decodeSegment(b []byte) *segment {
	if len(b) < segmentLen {
		return nil
	}
	number := func(i int) int64 { return int64(binary.BigEndian.Uint64(b[8*i:])) }
	return &segment{base: offset(number(0)), bytes: number(1), first: number(2), maxTime: number(3)}
}
