package shares

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/streambus/streambus/kafkaproto"
)

// merge adds batches to a list. Where two of them tell of the same record, the later state counts: that with more deliveries, or else the one that is
// further on. What is below start is left out. Kafka: PersisterStateBatchCombiner.
func merge(list, more []Batch, start kafkaproto.Offset) []Batch {
	out := make([]Batch, 0, len(list)+len(more))
	for _, b := range list {
		if b.First = max(b.First, start); b.First <= b.Last {
			out = append(out, b)
		}
	}
	for _, b := range more {
		if b.First = max(b.First, start); b.First <= b.Last {
			out = overlay(out, b)
		}
	}
	return out
}

// overlay adds one batch to a list, which it changes.
func overlay(list []Batch, b Batch) []Batch {
	from := sort.Search(len(list), func(i int) bool { return list[i].Last >= b.First-1 }) // with the neighbour, with which b may be one
	to := from
	var parts []Batch
	add := func(first, last kafkaproto.Offset, of Batch) {
		n := len(parts)
		switch {
		case first > last:
		case n > 0 && parts[n-1].Last == first-1 && later(parts[n-1], of) == 0:
			parts[n-1].Last = last
		default:
			parts = append(parts, Batch{First: first, Last: last, State: of.State, Count: of.Count})
		}
	}
	next := b.First // what is before it of b is in parts
	for ; to < len(list) && list[to].First <= b.Last+1; to++ {
		old := list[to]
		first, last := max(old.First, b.First), min(old.Last, b.Last)
		add(old.First, min(old.Last, b.First-1), old)
		if old.First > next {
			add(next, min(old.First-1, b.Last), b)
			next = min(old.First-1, b.Last) + 1
		}
		if first <= last {
			both := old
			if later(b, old) > 0 {
				both = b
			}
			add(first, last, both)
			next = last + 1
		}
		add(max(old.First, b.Last+1), old.Last, old)
	}
	add(next, b.Last, b)
	return slices.Replace(list, from, to, parts...)
}

// countDone counts the records that the group does not need any more.
func countDone(list []Batch) int32 {
	n := int64(0)
	for _, b := range list {
		if b.State.Done() {
			n += int64(b.Last-b.First) + 1
		}
	}
	return int32(min(n, math.MaxInt32))
}

// later compares what two batches say of a record that is in both.
func later(a, b Batch) int {
	return cmp.Or(cmp.Compare(a.Count, b.Count), cmp.Compare(a.State, b.State))
}
