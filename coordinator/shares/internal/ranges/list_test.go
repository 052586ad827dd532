package ranges

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/streambus/streambus/kafkaproto"
)

type offsets struct{}

func (offsets) Last(o kafkaproto.Offset) kafkaproto.Offset { return o }
func (offsets) Summarize(list []kafkaproto.Offset) int     { return len(list) }

func TestListMatchesASlice(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var list List[kafkaproto.Offset, int, offsets]
	var want []kafkaproto.Offset
	for step := range 2000 {
		first := kafkaproto.Offset(r.IntN(3000))
		last := first + kafkaproto.Offset(r.IntN(1+r.IntN(900)))
		var added []kafkaproto.Offset
		for o, stride := first, kafkaproto.Offset(r.IntN(1+r.IntN(20))); stride > 0 && o <= last; o += stride {
			added = append(added, o)
		}
		edit := func(part []kafkaproto.Offset) []kafkaproto.Offset {
			from, _ := slices.BinarySearch(part, first)
			to, _ := slices.BinarySearch(part, last+1)
			return slices.Replace(part, from, to, added...)
		}
		want = edit(want)
		list.Edit(first, last, edit)

		from, _ := slices.BinarySearch(want, first)
		if !slices.Equal(slices.Collect(list.From(0)), want) || !slices.Equal(slices.Collect(list.From(first)), want[from:]) || list.Len() != len(want) {
			t.Fatalf("step %d: the list differs after an edit of %d to %d", step, first, last)
		}
		for i, c := range list.chunks {
			if n := len(c.Ranges); c.Summary != n || n == 0 || n > maxChunk || n < minChunk && i < len(list.chunks)-1 {
				t.Fatalf("step %d: chunk %d of %d has %d ranges, and the summary %d", step, i, len(list.chunks), n, c.Summary)
			}
		}
	}
}
