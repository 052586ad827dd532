package partition

import (
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/invariants"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition/internal/ackclaim"
	"github.com/streambus/streambus/partition/replication"
)

func (c *testCluster) claimed(id kafkaproto.TopicPartition, node int32) bool {
	return controller.AckClaims{Image: c.image()}.Has(id, node)
}

func TestSteadyWritesKeepOneClaim(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c, p := behindCluster(t, "always", 1, 2)
		before := c.image()
		time.Sleep(time.Minute)
		for range 10 {
			c.produceTo(1, p.id, 1, batch("more"))
		}
		if !c.claimed(p.id, 1) || c.image() != before {
			t.Errorf("claimed: %v; the metadata has changed: %v", c.claimed(p.id, 1), c.image() != before)
		}
		if b := p.manager.Backlogs(t.Context(), time.Second); len(b) != 1 || !b[0].Unreplicated || len(b[0].Lagging) != 1 || b[0].End != 12 {
			t.Errorf("with an isolated follower: %+v", b)
		}
		c.net.isolate(2, false)
		if b := p.manager.Backlogs(t.Context(), time.Minute); len(b) != 0 {
			t.Errorf("with a follower that catches up: %+v", b)
		}
		time.Sleep(2 * ackclaim.MinIdle)
		if c.claimed(p.id, 1) {
			t.Error("an idle leader keeps its claim")
		}
	})
}

func TestFormerLeaderReportsTheRecordsThatItTruncates(t *testing.T) {
	for name, withController := range map[string]bool{"stored claim": true, "noted claim": false} {
		t.Run(name, func(t *testing.T) {
			testwait.Bubble(t, func(t *testing.T) {
				c := startCluster(t, "always", "replica.lag.time.max.ms=3600000")
				id := kafkaproto.TopicPartition{Topic: c.topicOn("orders", 1, 2)}
				c.mustProduce(id, "one")
				c.net.isolate(2, true)
				c.net.isolate(1, !withController)
				if got := c.produceTo(1, id, 1, batch("two")); got.Err != nil || c.claimed(id, 1) != withController {
					t.Fatalf("%v; claimed: %v", got.Err, c.claimed(id, 1))
				}
				c.nodes[1].crash(false)
				c.net.isolate(1, false)
				c.net.isolate(2, false)
				c.nodes[1].start()
				c.inSync(id, 2)
				loss := controller.UnprovenReplicas{Image: c.image()}.PossibleLosses(id.Topic)[0]
				if loss.Cause != controller.LossHandover || loss.From != 1 || c.claimed(id, 1) {
					t.Errorf("%+v; claimed: %v", loss, c.claimed(id, 1))
				}
				time.Sleep(2 * claimSweepInterval)
				if note := c.nodes[1].dir.Note(noteClaims); note != "" {
					t.Errorf("the note %q remains", note)
				}
			})
		})
	}
}

func TestAcknowledgementWithoutAClaimBreaksTheInvariant(t *testing.T) {
	defer func(enabled bool) { invariants.Enabled = enabled }(invariants.Enabled)
	invariants.Enabled = true
	defer func() {
		if text, _ := recover().(string); !strings.Contains(text, "without a claim") {
			t.Errorf("the panic is %q", text)
		}
	}()
	p := &Partition{manager: &Manager{env: env.System()}, isrState: &isrState{}}
	p.noteAcknowledged(1)
}

// replicasOn returns the assignment of n partitions with the same replicas.
func replicasOn(n int, replicas ...int32) [][]int32 { return slices.Repeat([][]int32{replicas}, n) }

// openClaims writes a record with acks=1 to each of a topic's first n partitions on node 1.
func (c *testCluster) openClaims(topic kafkaproto.TopicID, n int) {
	var writes sync.WaitGroup
	for i := range n {
		writes.Go(func() {
			got := c.produceTo(1, kafkaproto.TopicPartition{Topic: topic, Partition: kafkaproto.PartitionID(i)}, 1, batch("acknowledged"))
			if got.Err != nil {
				c.t.Error(got.Err)
			}
		})
	}
	writes.Wait()
}

func TestManyNotedClaimsReportOnlyRealLosses(t *testing.T) {
	const partitions = 1001 // release 0.9.0 notes at most 1,000 by name
	testwait.Bubble(t, func(t *testing.T) {
		c := startCluster(t, "always", "replica.lag.time.max.ms=3600000")
		c.timeout = 3 * time.Second
		lossy := c.create("lossy", replicasOn(partitions, 1, 2))
		safe := kafkaproto.TopicPartition{Topic: c.topicOn("safe", 1, 2)}
		c.mustProduce(safe, "one")
		c.net.isolate(2, true)
		c.net.isolate(1, true)
		if got := c.produceTo(1, safe, replication.AcksAll, batch("never acknowledged")); got.Err == nil {
			t.Fatal("a write with acks=all succeeded without the follower")
		}
		c.openClaims(lossy, partitions)
		c.nodes[1].crash(false)
		c.net.isolate(1, false)
		c.net.isolate(2, false)
		c.nodes[1].start()
		c.inSync(safe, 2)
		for i := range partitions {
			c.inSync(kafkaproto.TopicPartition{Topic: lossy, Partition: kafkaproto.PartitionID(i)}, 2)
		}
		reports := controller.UnprovenReplicas{Image: c.image()}
		if losses := reports.PossibleLosses(safe.Topic); len(losses) != 0 {
			t.Errorf("a record that was never acknowledged is reported as lost: %+v", losses)
		}
		if losses := reports.PossibleLosses(lossy); len(losses) != partitions {
			t.Errorf("%d of %d losses are reported", len(losses), partitions)
		}
	})
}

func TestWildcardNoteOfRelease090ReportsALoss(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := startCluster(t, "always", "replica.lag.time.max.ms=3600000")
		id := kafkaproto.TopicPartition{Topic: c.topicOn("orders", 1, 2)}
		c.mustProduce(id, "one")
		c.net.isolate(2, true)
		c.net.isolate(1, true)
		c.openClaims(id.Topic, 1)
		if err := c.nodes[1].dir.SetNote(noteClaims, allClaims); err != nil {
			t.Fatal(err)
		}
		c.nodes[1].crash(false)
		c.net.isolate(1, false)
		c.net.isolate(2, false)
		c.nodes[1].start()
		c.inSync(id, 2)
		if loss := (controller.UnprovenReplicas{Image: c.image()}).PossibleLosses(id.Topic)[0]; loss.From != 1 {
			t.Errorf("%+v", loss)
		}
	})
}

// BenchmarkClaimSweep measures one sweep of 10,000 claims that stay open.
func BenchmarkClaimSweep(b *testing.B) {
	const partitions = 10_000
	c := startCluster(b, "never", "replica.lag.time.max.ms=3600000")
	c.nodes[2].frozen = true // it never fetches, so no record is committed
	topic := c.create("orders", replicasOn(partitions, 1, 2))
	c.openClaims(topic, partitions)
	s := &c.nodes[1].manager.claims
	b.ReportAllocs()
	for b.Loop() {
		s.mu.Lock()
		s.swept = true
		s.mu.Unlock()
		s.sendRound()
	}
	if open := len(controller.AckClaims{Image: c.image()}.Of(1)); open != partitions {
		b.Errorf("%d claims are open", open)
	}
}

func TestFullDiskDelaysNoClaimOfAnotherDirectory(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := startCluster(t, "always", "replica.lag.time.max.ms=3600000")
		faults := env.NewFaultFS(env.NewMem())
		e := env.Env{Clock: env.System().Clock, Rand: env.System().Rand, FS: faults}
		full, err := log.OpenDirectory(e, "full", 1)
		if err != nil {
			t.Fatal(err)
		}
		engine, err := log.Open(log.Options{Directory: full, Env: e, FileBytes: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		n := c.nodes[1]
		n.crash(false)
		n.more = []Dir{{Path: "full", Directory: full, Engine: engine}}
		n.start()
		defer func() {
			n.close()
			_ = engine.Close()
			_ = full.Close()
		}()
		id := kafkaproto.TopicPartition{Topic: c.topicOn("orders", 1, 2)}
		c.mustProduce(id, "one")

		faults.Set(env.FaultHooks{Create: func(string) error { return syscall.ENOSPC }})
		c.net.isolate(2, true)
		c.net.isolate(1, true)
		got := c.produceTo(1, id, 1, batch("two"))
		if note := n.dir.Note(noteClaims); got.Err != nil || note != claimWord(id) {
			t.Errorf("in the directory %q: %v, with the note %q", c.on(1, id).Dir().Path, got.Err, note)
		}
	})
}
