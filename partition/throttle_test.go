package partition

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

func TestThrottleEnforcesRate(t *testing.T) {
	now := time.Unix(1000, 0)
	var th throttle
	th.set(1000)
	if th.wait(now) != 0 {
		t.Error("nothing passes at first")
	}
	th.record(3000, now) // exceeds the burst, so the next transfer waits
	if got := th.wait(now); got != time.Second {
		t.Errorf("waits %v", got) // capped, because the rate may be raised meanwhile
	}
	if got := th.wait(now.Add(1500 * time.Millisecond)); got < 400*time.Millisecond || got > 600*time.Millisecond {
		t.Errorf("half a second before it is made good it waits %v", got)
	}
	if got := th.wait(now.Add(2100 * time.Millisecond)); got != 0 {
		t.Errorf("then it waits %v", got)
	}
	th.record(1<<20, now.Add(3*time.Second))
	th.set(math.MaxInt64)
	if got := th.wait(now.Add(3 * time.Second)); got != 0 {
		t.Errorf("without a limit it waits %v", got)
	}
	th.set(0)
	if got := th.wait(now.Add(time.Hour)); got == 0 {
		t.Error("something passes at a rate of 0")
	}
}

func TestOnlyANewThrottleRateCancelsTheDebt(t *testing.T) {
	now := time.Unix(1000, 0)
	var th throttle
	for i, step := range []struct {
		rate  int64
		bytes int
		wait  time.Duration
	}{
		{100, 99, 0},
		{100, 1, 10 * time.Millisecond}, // the burst is used up exactly
		{100, 50, 510 * time.Millisecond},
		{1_000_000, 0, 0},
		{1_000_000, 1_000_000, time.Millisecond},
		{1, math.MaxInt, time.Second},
		{0, 0, time.Second},
		{math.MaxInt64, math.MaxInt, 0},
	} {
		th.set(step.rate)
		th.record(step.bytes, now)
		if got := th.wait(now); got != step.wait {
			t.Errorf("step %d waits %v, want %v", i, got, step.wait)
		}
	}
}

func TestReplicasAreThrottledByName(t *testing.T) {
	r := newReplicaNames([]string{"0:1", "3:2"})
	if !r.has(0, 1) || !r.has(3, 2) || r.has(0, 2) || r.has(1, 1) {
		t.Errorf("%+v", r)
	}
	if r := newReplicaNames([]string{"*"}); !r.has(7, 9) {
		t.Error("* names all")
	}
	if r := newReplicaNames(nil); r.has(0, 1) {
		t.Error("nothing names none")
	}
}

// A lagging replica catches up no faster than the throttle allows, while producing continues. An in-sync replica is
// never throttled.
func TestAReplicaThatLagsIsThrottled(t *testing.T) {
	for _, side := range []string{"follower", "leader"} {
		testwait.Run(t, side, func(t *testing.T) {
			c := startCluster(t, "always", "replica.fetch.max.bytes=65536")
			topic := c.topic("orders", 1, side+".replication.throttled.replicas", "*", "packing.enable", "false")
			id := kafkaproto.TopicPartition{Topic: topic}
			c.mustProduce(id, "one")
			c.inSync(id, 3)
			lead := c.state(id).Leader
			lagging := lead%3 + 1
			for _, n := range c.nodes[1:] {
				n.manager.config.SetDynamic(config.Dynamic{Broker: map[string]string{side + ".replication.throttled.rate": "300000"}})
				n.manager.setThrottles()
			}
			c.nodes[lagging].crash(false)
			for range 16 {
				c.mustProduce(id, strings.Repeat("x", 60_000)) // the in-sync follower keeps up; throttled, it would need over three seconds
			}
			began := time.Now()
			throttled := make(chan struct{}) // or it could catch up before its throttle is set
			c.net.mu.Lock()
			c.net.blocksLane, c.net.heldUntil = func(int) bool { return true }, throttled
			c.net.mu.Unlock()
			c.nodes[lagging].start()
			c.nodes[lagging].manager.config.SetDynamic(config.Dynamic{Broker: map[string]string{side + ".replication.throttled.rate": "300000"}})
			c.nodes[lagging].manager.setThrottles()
			close(throttled)
			c.mustProduce(id, "two")
			c.inSync(id, 3)
			if took := time.Since(began); took < 700*time.Millisecond {
				t.Errorf("960 KB at 300 KB/s, with a second's worth at once, took %v", took)
			}
		})
	}
}
