package log

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestIdleProducersExpireEarlyOnlyWhenMemoryIsShort(t *testing.T) {
	for limit, want := range map[int64]int{1: 1, 1 << 20: 2, 0: 2} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			e := w.open(func(o *Options) { o.ProducerMemoryBytes = limit })
			l := mustLog(t, e, topic(1, 0))
			wantAfter := func(d time.Duration, want int) {
				t.Helper()
				w.advance(d)
				if err := e.Retain(); err != nil || len(l.Producers()) != want {
					t.Fatalf("limit %d: producers %+v, want %d; %v", limit, l.Producers(), want, err)
				}
			}
			old := testTime.Add(-5 * time.Hour).UnixMilli()
			mustAppend(t, l, spec{pid: 5, time: old})
			wantAfter(0, 1)
			wantAfter(minProducerIdleTime-time.Minute, 1)
			mustAppend(t, l, spec{pid: 6, time: old})
			wantAfter(time.Minute, want)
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
