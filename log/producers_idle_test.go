package log

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/log/internal/producer"
)

func TestIdleProducersExpireEarlyOnlyWhenMemoryIsShort(t *testing.T) {
	for _, short := range []bool{false, true} {
		testwait.Bubble(t, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(func(o *Options) { o.ProducerMemoryShort = func() bool { return short } })
			l := mustLog(t, e, topic(1, 0))
			wantAfter := func(d time.Duration, known bool) {
				t.Helper()
				w.advance(d)
				if err := e.Retain(); err != nil || (len(l.Producers()) == 1) != known {
					t.Fatalf("short %v: producers %+v; %v", short, l.Producers(), err)
				}
			}
			l.NoteHighWatermark(mustAppend(t, l, spec{pid: 5, time: testTime.Add(-5 * time.Hour).UnixMilli()}).Last + 1)
			for range 8 { // nothing is committed, so the producer may be retrying
				mustAppend(t, l, spec{})
				wantAfter(producer.MaxIdleStep, true)
			}
			for idle := producer.MaxIdleStep; idle <= producer.MinIdleTime; idle += producer.MaxIdleStep {
				l.NoteHighWatermark(mustAppend(t, l, spec{}).Last + 1)
				wantAfter(producer.MaxIdleStep, !short || idle < producer.MinIdleTime)
			}
		})
	}
}
