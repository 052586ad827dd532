package log

import (
	"slices"
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/indexkey"
	"github.com/streambus/streambus/log/internal/producer"
	"github.com/streambus/streambus/log/internal/stored"
)

func TestSealIndexesOnlyChangedProducers(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) { o.FileBytes = 1 << 20 })
		l := mustLog(t, e, topic(1, 0))
		for id := range int64(2 * producer.MinProducersForDelta) {
			mustAppend(t, l, spec{pid: 1 + id})
		}
		check := func(wantDelta int) {
			t.Helper()
			must(t, e.sealActive())
			v, err := rawIndex(e.index).Get(indexkey.OfLog(nil, indexkey.Delta, l.id))
			must(t, err)
			var delta stored.LogState
			if v != nil {
				must(t, delta.Decode(v))
			}
			if n := delta.Producers().Size(); n != wantDelta {
				t.Errorf("%d producers in the delta, want %d", n, wantDelta)
			}
			after, _ := w.crashed(false).open(nil).Log(l.id)
			if !slices.Equal(after.Producers(), l.Producers()) || after.LastStable(1000) != l.LastStable(1000) {
				t.Errorf("the producers differ after a crash with a delta of %d", wantDelta)
			}
		}
		check(0)
		mustAppend(t, l, spec{pid: 1, seq: 1, txn: true})
		check(1)
		mustAppend(t, l, spec{pid: 999})
		check(2)
		must(t, l.Truncate(l.Ends().Next-1))
		check(0)
		for id := range int64(20) {
			mustAppend(t, l, spec{pid: 10 + id, seq: 1})
		}
		check(20)
		mustAppend(t, l, spec{pid: 3, seq: 1})
		check(0) // instead of writing those 20 again and again
		mustAppend(t, l, spec{pid: 2, seq: 1})
		check(1)
		want := l.Producers()
		closeEngine(t, e)
		e = w.open(nil)
		if l, _ = e.Log(l.id); !slices.Equal(l.Producers(), want) {
			t.Error("the producers differ after a clean shutdown with a delta")
		}
	})
}
