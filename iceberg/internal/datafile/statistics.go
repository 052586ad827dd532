package datafile

import (
	"bytes"
	"cmp"
	"math"
	"unicode/utf8"

	"github.com/parquet-go/parquet-go/format"

	"github.com/streambus/streambus/iceberg/internal/spec"
)

// boundBytes is the length at which the bounds of strings and binary values are truncated.
const boundBytes = 32

// statistics describe one column of a page, a row group or a file.
type statistics struct {
	values, nulls, nans      int64
	uncompressed, compressed int64
	// lowest and highest are PLAIN values, or nil. They keep one byte more than boundBytes, which shows that a bound needs truncation.
	lowest, highest []byte
}

func (n *Node) isFloat() bool { return n.physical == format.Float || n.physical == format.Double }

func (n *Node) comparator() func(a, b []byte) int {
	switch {
	case n.physical == format.Int32 || n.physical == format.Int64:
		return func(a, b []byte) int { return cmp.Compare(readInt(a), readInt(b)) }
	case n.isFloat():
		return func(a, b []byte) int { return cmp.Compare(readFloat(a), readFloat(b)) }
	case n.Type.Kind == spec.Decimal:
		return func(a, b []byte) int { return cmp.Or(cmp.Compare(int8(a[0]), int8(b[0])), bytes.Compare(a, b)) }
	}
	return bytes.Compare
}

// measure returns statistics that point into the page.
func measure(n *Node, p *page) statistics {
	s := statistics{values: int64(len(p.definitions))}
	s.nulls = s.values - int64(count(p.definitions, n.defined))
	// Java compares UUIDs as signed numbers and other readers as bytes, so any bounds would make one of them skip matching rows.
	if n.Repeat > 0 || n.width > boundBytes || n.Type.Kind == spec.UUID {
		return s
	}
	compare := n.comparator()
	for value, rest, ok := cutValue(p.values, n.width); ok; value, rest, ok = cutValue(rest, n.width) {
		if n.isFloat() && math.IsNaN(readFloat(value)) {
			s.nans++
		} else {
			s.include(value[:min(len(value), boundBytes+1)], compare)
		}
	}
	return s
}

func (s *statistics) include(value []byte, compare func(a, b []byte) int) {
	switch {
	case s.lowest == nil:
		s.lowest = value
		s.highest = value
	case compare(value, s.highest) > 0:
		s.highest = value
	case compare(value, s.lowest) < 0:
		s.lowest = value
	}
}

func (s *statistics) add(n *Node, other statistics) {
	s.values += other.values
	s.nulls += other.nulls
	s.nans += other.nans
	s.uncompressed += other.uncompressed
	s.compressed += other.compressed
	if other.lowest != nil {
		s.include(bytes.Clone(other.lowest), n.comparator())
		s.include(bytes.Clone(other.highest), n.comparator())
	}
}

// bounds returns PLAIN values that enclose all values but NaN, or nil.
func (s *statistics) bounds(n *Node) (lower, upper []byte) {
	lower = s.lowest
	upper = s.highest
	if lower != nil && n.isFloat() { // readers differ on whether -0 is less than 0
		if readFloat(lower) == 0 {
			lower = appendFloat(nil, n.width, math.Copysign(0, -1))
		}
		if readFloat(upper) == 0 {
			upper = appendFloat(nil, n.width, 0)
		}
	}
	isText := n.Type.Kind == spec.String
	if len(lower) > boundBytes {
		lower = truncateBound(lower, isText)
	}
	if len(upper) > boundBytes {
		upper = increment(truncateBound(upper, isText), isText)
	}
	return lower, upper
}

func truncateBound(value []byte, isText bool) []byte {
	end := boundBytes
	for isText && end > 0 && !utf8.RuneStart(value[end]) {
		end--
	}
	return value[:end]
}

// increment returns a value above all that start with prefix, or nil if there is none.
func increment(prefix []byte, isText bool) []byte {
	for end := len(prefix); end > 0; {
		if isText {
			last, size := utf8.DecodeLastRune(prefix[:end])
			if end -= size; utf8.ValidRune(last + 1) {
				return utf8.AppendRune(prefix[:end:end], last+1)
			}
		} else if end--; prefix[end] < math.MaxUint8 {
			return append(prefix[:end:end], prefix[end]+1)
		}
	}
	return nil
}

func (s *statistics) parquet(n *Node) format.Statistics {
	lower, upper := s.bounds(n)
	if upper == nil || s.nans > 0 { // Parquet has no count of NaNs, and some engines sort NaN above the upper bound
		return format.Statistics{NullCount: s.nulls}
	}
	return format.Statistics{NullCount: s.nulls, MinValue: lower, MaxValue: upper}
}

func (s *statistics) iceberg(n *Node) spec.ColumnStats {
	stats := spec.ColumnStats{ID: n.ID, Bytes: s.compressed, Values: s.values, Nulls: s.nulls}
	stats.Lower, stats.Upper = s.bounds(n)
	if n.isFloat() {
		stats.NaNs = new(s.nans)
	}
	if n.Type.Kind == spec.Decimal && stats.Lower != nil {
		stats.Lower = trimSign(new(readDecimal(stats.Lower))[:])
		stats.Upper = trimSign(new(readDecimal(stats.Upper))[:])
	}
	return stats
}
