// Package offsetmap translates the offsets of a partition into those of a copy, which omits markers, aborted records and compacted ones.
//
// A map has a few points. Between two of them it knows only a lower bound, so a group may reread records, but never skips one. That holds
// whichever points are removed. The caller can make a result exact by counting records, and inserting a point.
package offsetmap

import (
	"encoding/json"
	"errors"
	"slices"
	"sort"
)

// Point states that the copy has no record at or above Local below its own offset Copy.
type Point struct {
	Local, Copy int64
	Records     int64 // copied from the offsets below Local, or fewer
}

// shift grows by the offsets of the copy that others have written.
func (p Point) shift() int64 { return p.Copy - p.Records }

// Map is sorted by all fields, and never empty. Two points have the same Local if others have written to the copy there.
type Map []Point

func (m Map) last() Point { return m[len(m)-1] }

// Append records that the offsets from the last point up to local have a number of records, which the copy has from its offset at on.
func (m Map) Append(local, at, records int64) Map {
	last := m.last()
	if records > 0 && at != last.Copy {
		last.Copy = at
		m = append(m, last)
	}
	return append(m, Point{max(local, last.Local), last.Copy + records, last.Records + records})
}

// after returns the index of the first point at or above an offset.
func (m Map) after(local int64) int {
	return sort.Search(len(m), func(i int) bool { return m[i].Local >= local })
}

// Locate returns the point for an offset. It is zero below the first one. Unless it is exact, counting from local up to next improves it.
func (m Map) Locate(local int64) (at, next Point, exact bool) {
	i := m.after(local)
	switch {
	case i == len(m):
		return m.last(), Point{}, true
	case m[i].Local == local:
		return m[i], Point{}, true
	case i == 0:
		return Point{}, Point{}, true
	}
	before, next := m[i-1], m[i]
	at = before.upTo(local, next.Records-(next.Local-local))
	return at, next, at.Records >= min(next.Records, before.Records+local-before.Local)
}

// upTo returns a later point, without any writes of others in between.
func (p Point) upTo(local, records int64) Point {
	records = max(records, p.Records)
	return Point{local, p.shift() + records, records}
}

// Insert records that at most a number of records were copied from the offsets between local and a later point.
func (m Map) Insert(local int64, next Point, records int64) Map {
	i := m.after(local)
	if i == 0 || i == len(m) || m[i].Local == local {
		return m
	}
	return slices.Insert(m, i, m[i-1].upTo(local, min(next.Records-records, m[i].Records)))
}

// Truncate forgets the offsets from local on, which the partition has lost. Their copies then count as the writes of others.
func (m Map) Truncate(local int64) Map {
	at, _, _ := m.Locate(local)
	i := m.after(local)
	if i == 0 {
		return Map{{local, m[0].Copy, m[0].Records}}
	}
	at.Local = local
	return append(m[:i], at)
}

const (
	// spanRatio limits the distance of two points, relative to their distance from a reader or from the end.
	spanRatio = 3
	// maxShifts is the number of points from which the writes of others are forgotten too.
	maxShifts = 256
)

// Thin removes points, so that their number is logarithmic in the length of the log. They stay dense at the end, and ahead of the sorted
// offsets of readers.
func (m Map) Thin(readers []int64) Map {
	end := m.last().Local
	kept := m[:1]
	for i := 1; i < len(m)-1; i++ {
		before, next := kept.last(), m[i+1]
		span, records := next.Local-before.Local, next.Records-before.Records
		distance := end - next.Local
		if n, _ := slices.BinarySearch(readers, next.Local+1); n > 0 {
			distance = min(distance, before.Local-readers[n-1])
		}
		sameShift := before.shift() == next.shift()
		redundant := sameShift && (records == span || records == 0)
		distant := span <= spanRatio*distance && (sameShift || len(m) > maxShifts)
		if !redundant && !distant {
			kept = append(kept, m[i])
		}
	}
	if len(m) > 1 {
		kept = append(kept, m.last())
	}
	return kept
}

// MarshalJSON writes each field of each point as its difference from the previous point.
func (m Map) MarshalJSON() ([]byte, error) {
	deltas := make([]int64, 0, 3*len(m))
	var before Point
	for _, p := range m {
		deltas = append(deltas, p.Local-before.Local, p.Copy-before.Copy, p.Records-before.Records)
		before = p
	}
	return json.Marshal(deltas)
}

// UnmarshalJSON is the inverse of MarshalJSON.
func (m *Map) UnmarshalJSON(text []byte) error {
	var deltas []int64
	err := json.Unmarshal(text, &deltas)
	if err != nil {
		return err
	}
	if len(deltas)%3 != 0 || slices.ContainsFunc(deltas, func(delta int64) bool { return delta < 0 }) {
		return errors.New("the offset map is malformed")
	}
	*m = nil
	var p Point
	for delta := range slices.Chunk(deltas, 3) {
		p = Point{p.Local + delta[0], p.Copy + delta[1], p.Records + delta[2]}
		*m = append(*m, p)
	}
	return nil
}
