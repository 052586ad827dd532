package log

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestQuarantineEndsAfterTheConfiguredTime(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		e := w.open(func(o *Options) {
			manual(o)
			o.QuarantineTime = time.Hour
		})
		stray := mustLog(t, e, topic(1, 0))
		mustAppend(t, stray, spec{n: 3})
		must(t, e.Quarantine(stray.id))
		for _, kept := range []bool{true, false} {
			w.advance(40 * time.Minute)
			must(t, e.Retain())
			if e.Holds(stray.id) != kept {
				t.Fatalf("after %v the log is kept: %v", w.clock.Now().Sub(testTime), !kept)
			}
		}
	})
}
