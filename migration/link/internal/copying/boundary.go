package copying

import (
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// OpenTransaction is a transaction that has begun at an offset, and has not ended.
type OpenTransaction struct {
	Producer int64 `json:"producer"`
	First    int64 `json:"first"`
}

// Boundary separates the records of a source partition that this cluster has from late writes.
type Boundary struct {
	End  int64             `json:"end,omitempty"`
	Open []OpenTransaction `json:"open,omitempty"`
}

// First returns the lowest offset that a late write can have.
func (b Boundary) First() int64 {
	first := b.End
	for _, open := range b.Open {
		first = min(first, open.First)
	}
	return first
}

// Precedes reports whether a batch is a late write, provided that it is committed.
func (b Boundary) Precedes(batch kafkaproto.Batch) bool {
	return int64(batch.BaseOffset()) >= b.End || slices.ContainsFunc(b.Open, func(open OpenTransaction) bool {
		return open.Producer == int64(batch.ProducerID()) && open.First <= int64(batch.BaseOffset())
	})
}

// Advance returns the boundary after the late writes below an offset are saved.
func (b Boundary) Advance(to int64) Boundary {
	next := Boundary{End: max(b.End, to)}
	if to < b.End {
		for _, open := range b.Open {
			next.Open = append(next.Open, OpenTransaction{open.Producer, max(open.First, to)})
		}
	}
	return next
}
