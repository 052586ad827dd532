package partition

import (
	"syscall"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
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
		time.Sleep(2 * minClaimIdle)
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
