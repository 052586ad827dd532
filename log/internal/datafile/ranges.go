package datafile

import (
	"cmp"
	"math"
	"slices"
	"sort"
)

// Range is a range of bytes in a file.
type Range struct{ Begin, End int64 }

// Ranges is ordered, and no two of its ranges touch.
type Ranges []Range

// Add adds a range that begins no earlier than the last one.
func (x *Ranges) Add(begin, end int64) {
	if n := len(*x); n > 0 && (*x)[n-1].End >= begin {
		(*x)[n-1].End = max((*x)[n-1].End, end)
	} else if begin < end {
		*x = append(*x, Range{begin, end})
	}
}

func (x Ranges) Union(other Ranges) (all Ranges) {
	both := slices.Concat(x, other)
	slices.SortFunc(both, func(a, b Range) int { return cmp.Compare(a.Begin, b.Begin) })
	for _, r := range both {
		all.Add(r.Begin, r.End)
	}
	return all
}

// firstAfter returns the index of the first range that begins after off.
func (x Ranges) firstAfter(off int64) int {
	return sort.Search(len(x), func(i int) bool { return x[i].Begin > off })
}

func (x Ranges) Find(off int64) (Range, bool) {
	if i := x.firstAfter(off); i > 0 && off < x[i-1].End {
		return x[i-1], true
	}
	return Range{}, false
}

func (x Ranges) Contains(off int64) bool {
	_, found := x.Find(off)
	return found
}

// NextBegin returns where the first range after off begins, or math.MaxInt64.
func (x Ranges) NextBegin(off int64) int64 {
	if i := x.firstAfter(off); i < len(x) {
		return x[i].Begin
	}
	return math.MaxInt64
}

func (x Ranges) Bytes() (n int64) {
	for _, r := range x {
		n += r.End - r.Begin
	}
	return n
}

// WholeBlocks returns the blocks that lie entirely within the ranges.
func (x Ranges) WholeBlocks(block int64) (out Ranges) {
	for _, r := range x {
		out.Add((r.Begin+block-1)/block*block, r.End/block*block)
	}
	return out
}

// Minus returns the bytes that are in none of the other ranges.
func (x Ranges) Minus(other Ranges) (out Ranges) {
	for _, r := range x {
		for i := max(other.firstAfter(r.Begin)-1, 0); i < len(other) && other[i].Begin < r.End; i++ {
			if other[i].Begin > r.Begin {
				out.Add(r.Begin, other[i].Begin)
			}
			r.Begin = max(r.Begin, other[i].End)
		}
		if r.Begin < r.End {
			out.Add(r.Begin, r.End)
		}
	}
	return out
}
