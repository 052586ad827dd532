package log

import (
	"testing"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestAdvanceStartDuringFirstUpload(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		e := newWorld(t).open(nil)
		for i := range 100 {
			l := mustLog(t, e, topic(i+1, 0))
			mustAppend(t, l, spec{pid: 7, n: 3})
			advanced := make(chan error)
			go func() { advanced <- l.AdvanceStart(1) }()
			must(t, Carry(l).SetEnd(3))
			must(t, <-advanced)
			if start := l.Ends().Start; start != 1 {
				t.Fatalf("log %d starts at %d, want 1", i, start)
			}
		}
	})
}
