package compat

import (
	"math"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestTimeLagOfStoppedConsumer(t *testing.T) {
	notKafka(t)
	if !full {
		t.Skip("COMPAT_FULL=1 runs it")
	}
	b := startBroker(t)
	createTopic(t, b, "orders", 1)
	client := openClient(t, b, kgo.DefaultProduceTopic("orders"), kgo.ConsumeTopics("orders"), kgo.ConsumerGroup("billing"), kgo.DisableAutoCommit())
	write := func() {
		if err := client.ProduceSync(t.Context(), kgo.StringRecord("order")).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	write()
	if err := client.CommitRecords(t.Context(), client.PollFetches(t.Context()).Records()...); err != nil {
		t.Fatal(err)
	}
	for stopped := time.Now(); time.Since(stopped) < time.Minute; time.Sleep(100 * time.Millisecond) {
		write()
	}
	behind := metric(t, b, `streambus_group_lag_seconds{group="billing",topic="orders"}`)
	if t.Logf("it is %.1f s behind", behind); math.Abs(behind-60) > 6 {
		t.Fail()
	}
}
