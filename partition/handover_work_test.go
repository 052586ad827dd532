package partition

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/extension/handover"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

func TestHandoverWaitsForWorkWithoutHoldingWrites(t *testing.T) {
	const limit = time.Second // half of the request's
	for _, work := range []time.Duration{700 * time.Millisecond, time.Minute} {
		testwait.Bubble(t, func(t *testing.T) {
			c := startCluster(t, "always")
			id := kafkaproto.TopicPartition{Topic: c.topicOn("orders", 1, 2)}
			c.mustProduce(id, "one")
			p := c.on(1, id)
			if !p.Work.Enter() {
				t.Fatal("the gate is closed without a handover")
			}
			defer time.AfterFunc(work, func() { p.Work.Leave(1) }).Stop()
			done := make(chan handover.Response, 1)
			go func() { done <- p.manager.handOverAll(handoverOf(p, 2)) }()
			time.Sleep(100 * time.Millisecond)
			if got := c.produceTo(1, id, 1, batch("two")); got.Err != nil || len(done) > 0 || p.Work.Enter() {
				t.Errorf("during the wait: %v, and %d responses", got.Err, len(done))
			}
			got := <-done
			late := time.Duration(got.WaitedMillis)*time.Millisecond - min(work, limit)
			if got.Choices[0] != (handover.Choice{Successor: 2, End: 2}) || late < 0 || late > 50*time.Millisecond || p.Work.Enter() {
				t.Errorf("with work of %v: %+v", work, got)
			}
			testwait.Until(t, "the gate opens, because the leader stays", p.Work.Enter)
		})
	}
}
