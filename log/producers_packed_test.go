package log

import (
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/producer"
)

func TestPackedProducersStayIdempotent(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		l := mustLog(t, w.open(func(o *Options) { o.FileBytes = 1 << 20 }), topic(1, 0))
		for id := range int64(producer.MinNewToPack) {
			mustAppend(t, l, spec{pid: 1 + id})
		}
		acrossRestarts(t, w, l, func(when string, l *Log) {
			if r := mustAppend(t, l, spec{pid: 8}); !r.Duplicate || r.First != 7 {
				t.Errorf("%s: a retry returned %+v", when, r)
			}
			if _, err := append1(t, l, spec{pid: 8, seq: 2}); err == nil {
				t.Errorf("%s: a sequence gap was accepted", when)
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			if n := l.state.Table.PackedCount(); n != producer.MinNewToPack {
				t.Errorf("%s: %d producers are packed", when, n)
			}
		})
	})
}
