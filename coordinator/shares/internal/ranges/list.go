// Package ranges is a sorted list of offset ranges that is cheap to edit at any position. The state of a share
// partition with a redelivery backoff has up to millions of ranges, and each acknowledgement changes a few of them.
package ranges

import (
	"iter"
	"slices"
	"sort"

	"github.com/streambus/streambus/kafkaproto"
)

// Traits describes a range type T, and the summary S of a chunk of ranges. An implementation has no state.
type Traits[T, S any] interface {
	Last(T) kafkaproto.Offset
	Summarize([]T) S
}

// The sizes of a chunk. Only the last one may be smaller than minChunk.
const (
	minChunk = 48
	maxChunk = 192
)

// List holds ranges that do not overlap, in chunks. An edit costs the size of a chunk, and a search by summary costs
// the number of chunks. The zero value is an empty list.
type List[T, S any, R Traits[T, S]] struct {
	chunks []Chunk[T, S]
	len    int
}

// Chunk is a non-empty part of a List.
type Chunk[T, S any] struct {
	Ranges  []T
	Summary S
}

// Len returns the number of ranges.
func (l *List[T, S, R]) Len() int { return l.len }

// Chunks returns the chunks that have ranges at or after an offset. They are valid until the next Edit. A caller that
// changes a range must keep its offsets, and update the summary.
func (l *List[T, S, R]) Chunks(from kafkaproto.Offset) []Chunk[T, S] { return l.chunks[l.find(from):] }

// From iterates over the ranges that end at or after an offset.
func (l *List[T, S, R]) From(from kafkaproto.Offset) iter.Seq[T] {
	return func(yield func(T) bool) {
		var traits R
		for _, c := range l.Chunks(from) {
			for _, r := range c.Ranges {
				if traits.Last(r) >= from && !yield(r) {
					return
				}
			}
		}
	}
}

// find returns the index of the first chunk that ends at or after an offset, or the number of chunks.
func (l *List[T, S, R]) find(at kafkaproto.Offset) int {
	var traits R
	return sort.Search(len(l.chunks), func(i int) bool {
		ranges := l.chunks[i].Ranges
		return traits.Last(ranges[len(ranges)-1]) >= at
	})
}

// Edit replaces a part of the list with the result of edit. The part includes all ranges that overlap first to last.
// edit may modify its argument, must keep it sorted, and may add only offsets from first to last.
func (l *List[T, S, R]) Edit(first, last kafkaproto.Offset, edit func([]T) []T) {
	from := min(l.find(first), max(len(l.chunks)-1, 0))
	to := min(l.find(last)+1, len(l.chunks))
	var part []T
	for i, c := range l.chunks[from:to] {
		if i == 0 {
			part = c.Ranges
		} else {
			part = append(part, c.Ranges...)
		}
	}
	l.len -= len(part)
	part = edit(part)
	l.len += len(part)
	if len(part) < minChunk && to < len(l.chunks) {
		part = append(part, l.chunks[to].Ranges...)
		to++
	}

	var traits R
	var buf [2]Chunk[T, S]
	chunks := buf[:0]
	n := (len(part) + maxChunk - 1) / maxChunk
	for i := range n {
		ranges := part[len(part)*i/n : len(part)*(i+1)/n]
		if n > 1 || cap(ranges) > 2*max(len(ranges), minChunk) {
			ranges = slices.Clone(ranges)
		}
		chunks = append(chunks, Chunk[T, S]{Ranges: ranges, Summary: traits.Summarize(ranges)})
	}
	l.chunks = slices.Replace(l.chunks, from, to, chunks...)
}
