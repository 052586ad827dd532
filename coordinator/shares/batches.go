package shares

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/streambus/streambus/coordinator/shares/internal/ranges"
	"github.com/streambus/streambus/kafkaproto"
)

// batchList holds the batches of a share partition. With a redelivery backoff, there can be millions.
type batchList struct {
	ranges.List[Batch, int64, batchTraits]
}

type batchTraits struct{}

var _ ranges.Traits[Batch, int64] = batchTraits{}

func (batchTraits) Last(b Batch) kafkaproto.Offset { return b.Last }

// Summarize returns the number of records in a terminal state.
func (batchTraits) Summarize(list []Batch) (done int64) {
	for _, b := range list {
		if b.State.Done() {
			done += int64(b.Last-b.First) + 1
		}
	}
	return done
}

func newBatchList(sorted []Batch) (l batchList) {
	l.Edit(math.MinInt64, math.MaxInt64, func([]Batch) []Batch { return sorted })
	return l
}

// merge is like the function merge, but its cost does not depend on the length of the list.
func (l *batchList) merge(more []Batch, start kafkaproto.Offset) {
	if chunks := l.Chunks(math.MinInt64); len(chunks) > 0 && chunks[0].Ranges[0].First < start {
		l.Edit(math.MinInt64, start, func(list []Batch) []Batch { return merge(list, nil, start) })
	}
	for _, b := range more {
		if b.First = max(b.First, start); b.First <= b.Last {
			l.Edit(b.First-1, max(b.Last, b.Last+1), func(list []Batch) []Batch { return overlay(list, b) })
		}
	}
}

// all returns a copy of the batches.
func (l *batchList) all() []Batch {
	return slices.AppendSeq(slices.Grow([]Batch(nil), l.Len()), l.From(math.MinInt64))
}

// countDone returns the number of records in a terminal state.
func (l *batchList) countDone() int32 {
	n := int64(0)
	for _, c := range l.Chunks(math.MinInt64) {
		n += c.Summary
	}
	return int32(min(n, math.MaxInt32))
}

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

// compareProgress orders two batches by delivery count, and then by state.
func compareProgress(a, b Batch) int {
	return cmp.Or(cmp.Compare(a.Count, b.Count), cmp.Compare(a.State, b.State))
}
