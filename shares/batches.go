package shares

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/streambus/streambus/kafkaproto"
)

// merge returns a new list that combines list and more, without the offsets below start. Where batches overlap, the
// more advanced state wins (see compareProgress), so the result does not depend on the order in which writes arrive.
// Kafka: PersisterStateBatchCombiner.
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

// overlay merges one batch into a sorted list without overlaps, in place. It splits the batches that b overlaps, and
// joins adjacent batches with the same state and count.
func overlay(list []Batch, b Batch) []Batch {
	// Include an adjacent preceding batch, which b may extend.
	from := sort.Search(len(list), func(i int) bool { return list[i].Last >= b.First-1 })
	to := from
	var parts []Batch
	add := func(first, last kafkaproto.Offset, source Batch) {
		n := len(parts)
		switch {
		case first > last:
		case n > 0 && parts[n-1].Last == first-1 && compareProgress(parts[n-1], source) == 0:
			parts[n-1].Last = last
		default:
			parts = append(parts, Batch{First: first, Last: last, State: source.State, Count: source.Count})
		}
	}
	next := b.First // first offset of b that is not in parts yet
	for ; to < len(list) && list[to].First <= b.Last+1; to++ {
		old := list[to]
		first, last := max(old.First, b.First), min(old.Last, b.Last)
		add(old.First, min(old.Last, b.First-1), old)
		if old.First > next {
			add(next, min(old.First-1, b.Last), b)
			next = min(old.First-1, b.Last) + 1
		}
		if first <= last {
			winner := old
			if compareProgress(b, old) > 0 {
				winner = b
			}
			add(first, last, winner)
			next = last + 1
		}
		add(max(old.First, b.Last+1), old.Last, old)
	}
	add(next, b.Last, b)
	return slices.Replace(list, from, to, parts...)
}

// countDone returns the number of records in a terminal state.
func countDone(list []Batch) int32 {
	n := int64(0)
	for _, b := range list {
		if b.State.Done() {
			n += int64(b.Last-b.First) + 1
		}
	}
	return int32(min(n, math.MaxInt32))
}

// compareProgress orders two batches by delivery count, and then by state.
func compareProgress(a, b Batch) int {
	return cmp.Or(cmp.Compare(a.Count, b.Count), cmp.Compare(a.State, b.State))
}
