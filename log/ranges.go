package log

import (
	"cmp"
	"math"
	"slices"
	"sort"
)

// erasedRange is a range of bytes in a file.
type erasedRange struct{ begin, end int64 }

// erasedRanges is ordered, and no two of its ranges touch.
type erasedRanges []erasedRange

// add adds a range that begins no earlier than the last one.
func (x *erasedRanges) add(begin, end int64) {
	if n := len(*x); n > 0 && (*x)[n-1].end >= begin {
		(*x)[n-1].end = max((*x)[n-1].end, end)
	} else if begin < end {
		*x = append(*x, erasedRange{begin, end})
	}
}

func (x erasedRanges) union(other erasedRanges) (all erasedRanges) {
	both := slices.Concat(x, other)
	slices.SortFunc(both, func(a, b erasedRange) int { return cmp.Compare(a.begin, b.begin) })
	for _, r := range both {
		all.add(r.begin, r.end)
	}
	return all
}

// firstAfter returns the index of the first range that begins after off.
func (x erasedRanges) firstAfter(off int64) int {
	return sort.Search(len(x), func(i int) bool { return x[i].begin > off })
}

func (x erasedRanges) find(off int64) (erasedRange, bool) {
	if i := x.firstAfter(off); i > 0 && off < x[i-1].end {
		return x[i-1], true
	}
	return erasedRange{}, false
}

func (x erasedRanges) contains(off int64) bool {
	_, found := x.find(off)
	return found
}

// nextBegin returns where the first range after off begins, or math.MaxInt64.
func (x erasedRanges) nextBegin(off int64) int64 {
	if i := x.firstAfter(off); i < len(x) {
		return x[i].begin
	}
	return math.MaxInt64
}

func (x erasedRanges) bytes() (n int64) {
	for _, r := range x {
		n += r.end - r.begin
	}
	return n
}

// wholeBlocks returns the blocks that lie entirely within the ranges.
func (x erasedRanges) wholeBlocks(block int64) (out erasedRanges) {
	for _, r := range x {
		out.add((r.begin+block-1)/block*block, r.end/block*block)
	}
	return out
}

// minus returns the bytes that are in none of the other ranges.
func (x erasedRanges) minus(other erasedRanges) (out erasedRanges) {
	for _, r := range x {
		for i := max(other.firstAfter(r.begin)-1, 0); i < len(other) && other[i].begin < r.end; i++ {
			if other[i].begin > r.begin {
				out.add(r.begin, other[i].begin)
			}
			r.begin = max(r.begin, other[i].end)
		}
		if r.begin < r.end {
			out.add(r.begin, r.end)
		}
	}
	return out
}
