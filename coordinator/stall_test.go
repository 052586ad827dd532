package coordinator

import (
	"fmt"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// A loose result is split into several appends, so it may exceed the log's limit for one append.
func TestLooseRecordsAreSplitAcrossAppends(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		n.topic(1)
		const records, each = 300, 10 << 10
		n.submit(0, loose{records, each}).ok(int64(records - 1))
		read, err := n.part(0).ReadLog(kafkaproto.NoLeaderEpoch, 0, 64<<20, nil)
		n.must(err)
		defer read.Release()
		batches := 0
		spans, err := read.Spans()
		n.must(err)
		for _, span := range spans {
			data := make([]byte, span.Len)
			_, err := span.File.ReadAt(data, span.Pos)
			n.must(err)
			for len(data) > 0 {
				b, rest, err := kafkaproto.NextBatch(data)
				n.must(err)
				if len(b) > batchBytes+2*each {
					t.Errorf("a batch of %d bytes", len(b))
				}
				batches, data = batches+1, rest
			}
		}
		if batches < 2 {
			t.Errorf("%d batches", batches)
		}
		n.restart(n.mem)
		if got := n.request(0, count{}); got != records {
			t.Errorf("%v records after a restart, want %d", got, records)
		}
	})
}

// After a stalled append, the shard processes its queue before it fires timers, so that a member whose heartbeat
// arrived in time keeps its session.
func TestQueuedInputsPrecedeTimersAfterStall(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		n.topic(1)
		n.submit(0, timed{"session", n.clock.Now().Add(time.Second)}).ok("set")
		s := n.host.view.Load().shards[0]
		s.mu.Lock()
		s.running = true // simulate a loop that is blocked in an append
		s.mu.Unlock()
		beat := n.submit(0, timed{"session", n.clock.Now().Add(3 * time.Second)})
		n.advance(2 * time.Second)
		testwait.Idle(t, "the alarm rings", func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.alarmFired
		})
		s.run(handedOver)
		beat.ok("set")
		n.submit(0, get("fired")).ok("")
		n.advance(2 * time.Second)
		testwait.Idle(t, "the timer fires in the end", func() bool { return fmt.Sprint(n.request(0, get("fired"))) == "session " })
	})
}
