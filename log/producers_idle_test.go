package log

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestIdleProducersExpireEarlyOnlyWhenMemoryIsShort(t *testing.T) {
	for _, short := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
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
				wantAfter(maxIdleStep, true)
			}
			for idle := maxIdleStep; idle <= minProducerIdleTime; idle += maxIdleStep {
				l.NoteHighWatermark(mustAppend(t, l, spec{}).Last + 1)
				wantAfter(maxIdleStep, !short || idle < minProducerIdleTime)
			}
		})
	}
}

func TestTransactionalAndRewrittenProducersAreNotIdle(t *testing.T) {
	table := producerTable{idle: idleMarks{below: 10, next: 10}}
	table.publish(&batchInfo{producer: 1, transactional: true})
	table.publish(&batchInfo{producer: 2, transactional: true, first: 1, last: 1})
	table.publish(&batchInfo{producer: 2, control: true, marker: true, commit: true, first: 2, last: 2})
	table.expireIf(table.idle.isIdle)
	table.truncate(3, nil)
	table.publish(&batchInfo{producer: 3, first: 3, last: 3})
	table.expireIf(table.idle.isIdle)
	if table.size() != 3 {
		t.Errorf("%d of 3 producers are left", table.size())
	}
}
