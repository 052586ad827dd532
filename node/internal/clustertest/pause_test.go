package clustertest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/steppedclock"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestPausedClusterKeepsItsLeadersInMetadata(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		clock := &steppedclock.Pausing{Clock: env.System().Clock}
		nodes, _ := startWithDedicatedControllerOn(t, clock)
		c := client(t, nodes[1])
		produce(t, c, "orders", "one")
		before := partitionOf(nodes[1].Quorum().Image(), "orders")
		for length := 2 * time.Second; length <= 20*time.Second; length += time.Second {
			clock.Pause(length)
			if length >= 4*time.Second && nodes[1].Quorum().Lease().After(clock.Now()) {
				t.Fatalf("the lease has outlasted a pause of %v", length)
			}
			resp, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), c.SeedBrokers()[0])
			if err != nil || len(resp.Brokers) != 3 || resp.Topics[0].Partitions[0].Leader != 1 {
				t.Fatalf("after a pause of %v: %+v, %v", length, resp, err)
			}
			time.Sleep(1300 * time.Millisecond)
		}
		if after := partitionOf(nodes[1].Quorum().Image(), "orders"); after.PartitionEpoch != before.PartitionEpoch {
			t.Errorf("%+v has become %+v", before, after)
		}
	})
}

// The second transaction begins while the timer of the first is set, so that the coordinator checks its deadline soon after the pause.
func TestPauseDoesNotCountTowardsTransactionTimeout(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		clock := &steppedclock.Pausing{Clock: env.System().Clock}
		nodes, _ := startWithDedicatedControllerOn(t, clock)
		c := client(t, nodes[1], kgo.TransactionalID("id"), kgo.TransactionTimeout(10*time.Second))
		begin := func() {
			if err := c.BeginTransaction(); err != nil {
				t.Fatal(err)
			}
			produce(t, c, "orders", "one")
		}
		state := func() string {
			described, err := kadm.NewClient(c).DescribeTransactions(t.Context(), "id")
			if err != nil {
				t.Fatal(err)
			}
			return described["id"].State
		}
		begin()
		if err := c.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
			t.Fatal(err)
		}
		time.Sleep(8 * time.Second)
		begin()
		clock.Pause(time.Minute)
		time.Sleep(5 * time.Second)
		if got := state(); got != "Ongoing" {
			t.Errorf("after half of its timeout, the transaction is %s", got)
		}
		time.Sleep(5 * time.Second)
		testwait.Until(t, "the transaction times out", func() bool { return state() == "CompleteAbort" })
	})
}

// The resumed broker sees a step of its wall clock, after which no peer responds. Without fast fencing on the controller, the broken
// connections alone do not affect its lease.
func TestSuspendEndsTheLease(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		clock := new(steppedclock.Clock)
		nodes, lan := startWithDedicatedControllerOn(t, clock, "broker.fast.fencing.enable=false")
		produce(t, client(t, nodes[1]), "orders", "one")
		lan.Isolate(1)
		synctest.Wait() // until the broker has seen its connections break
		if !nodes[1].Quorum().Lease().After(clock.Now()) {
			t.Fatal("the lease has ended before the suspend")
		}
		clock.Step(time.Minute)
		if nodes[1].Quorum().Lease().After(clock.Now()) {
			t.Error("the lease has outlasted the suspend")
		}
		expectWriteRejected(t, nodes[1], "orders", 1)
	})
}

func TestClockStepFailsNoWriteAndKeepsLeaders(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		clock := new(steppedclock.Clock)
		nodes, lan := startWithDedicatedControllerOn(t, clock)
		produce(t, client(t, nodes[1]), "orders", "one")
		before := partitionOf(nodes[1].Quorum().Image(), "orders")
		writeAfterSteps := func(maxHold time.Duration) {
			for _, step := range []time.Duration{time.Hour, -time.Hour, 200 * time.Millisecond, -time.Minute, time.Minute} {
				clock.Step(step)
				began := time.Now()
				code := writeErrorCode(t, nodes[1], "orders", 1)
				if held := time.Since(began); code != 0 || held > maxHold || step < 0 && held > 100*time.Millisecond {
					t.Errorf("after a step of %v, a write got error code %d after %v", step, code, held)
				}
				time.Sleep(1100 * time.Millisecond)
			}
		}
		writeAfterSteps(300 * time.Millisecond)
		time.Sleep(10 * time.Second)
		if after := partitionOf(nodes[1].Quorum().Image(), "orders"); after.PartitionEpoch != before.PartitionEpoch {
			t.Errorf("%+v has become %+v", before, after)
		}

		lan.Isolate(dedicatedController) // only the followers can confirm the leader now
		time.Sleep(10 * time.Second)
		writeAfterSteps(2 * time.Second)
	})
}
