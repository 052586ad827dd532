package clustertest

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// startSlowDiskCluster is startStallCluster in which only the detection of slow disks can move anything.
func startSlowDiskCluster(t *testing.T, settings ...string) *stallCluster {
	c := &stallCluster{t: t}
	var disks [4]env.FS
	for id := 1; id <= 3; id++ {
		c.disks[id] = env.NewFaultFS(env.NewMem())
		disks[id] = c.disks[id]
	}
	c.nodes, _ = startThreeOn(t, disks, append(settings,
		"log.dir.slow.sync.ms=50", "log.dir.stall.timeout.ms=0", "broker.session.timeout.ms=3600000", "replica.lag.time.max.ms=3600000",
		"min.insync.replicas=2", "auto.leader.rebalance.enable=false",
	)...)
	testwait.Until(t, "three voters", func() bool {
		state, err := c.nodes[1].Quorum().Describe()
		return err == nil && len(state.Voters) == 3
	})
	return c
}

// slowDown delays the syncs of a node's logs in a directory. Those of its metadata log do not end at all, so that nothing can depend on
// them unnoticed.
func (c *stallCluster) slowDown(id int32, dir string) (repair func()) {
	repaired := make(chan struct{})
	delay := func(name string) error {
		if !strings.HasPrefix(name, dir) {
			return nil
		}
		var limit <-chan time.Time
		if !raftFiles(name) {
			limit = time.After(700 * time.Millisecond)
		}
		select {
		case <-limit:
		case <-repaired:
		}
		return nil
	}
	c.disks[id].Set(env.FaultHooks{SyncData: delay, VFSSync: delay})
	repair = sync.OnceFunc(func() { close(repaired) })
	c.t.Cleanup(repair)
	return repair
}

func (c *stallCluster) awaitState(topic string, leader int32, isr ...int32) {
	c.t.Helper()
	await(c.t, fmt.Sprintf("%s has leader %d and ISR %v", topic, leader, isr), c.nodes[1:], func(img *controller.Image) bool {
		p := partitionOf(img, topic)
		return p.Leader == leader && slices.Equal(slices.Sorted(slices.Values(p.ISR)), slices.Sorted(slices.Values(isr)))
	})
}

func (c *stallCluster) setTopicConfig(via *Node, topic, key, value string) {
	change := controller.ChangeConfig{Kind: controller.TopicConfig, Name: topic, Set: map[string]*string{key: &value}}
	if _, err := via.Quorum().Submit(c.t.Context(), controller.ChangeConfigs{Resources: []controller.ChangeConfig{change}}); err != nil {
		c.t.Fatal(err)
	}
}

func TestSlowDiskHandsOverAndReturns(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := startSlowDiskCluster(t)
		id := c.controller()
		next, third := id%3+1, (id+1)%3+1
		good := c.nodes[next]
		c.createTopic("led", id, next, third)
		c.createTopic("followed", next, third, id)
		c.createTopic("pair", id, next)
		c.createTopic("unsynced", id, next, third)
		c.setTopicConfig(good, "unsynced", "flush.ms", "3600000")
		c.setTopicConfig(good, "unsynced", "flush.policy", "interval")
		await(t, "the topic is not synced", c.nodes[1:], func(img *controller.Image) bool { return len(img.Config(controller.TopicConfig, "unsynced")) == 2 })
		c.write(good, "led", "before")

		repair := c.slowDown(id, "data")
		c.write(good, "led", "slow") // the only write: from here on the node measures its disk by itself
		c.awaitState("led", next, next, third)
		c.awaitState("followed", next, next, third)
		c.awaitState("pair", next, next, id)
		c.awaitState("unsynced", id, id, next, third)
		c.write(good, "led", "during")
		testwait.Until(t, "health names the disk", func() bool {
			report, err := good.Monitor.Report(t.Context(), health.Options{})
			return err == nil && slices.ContainsFunc(report.Findings, func(f health.Finding) bool {
				return f.Check == "disk_slow" && *f.Objects[0].Node == id && strings.HasSuffix(f.Objects[0].Name, "data")
			})
		})
		if err := good.Monitor.MayRestart(t.Context(), nil); err == nil || !strings.Contains(err.Error(), "would_lose_min_isr") {
			t.Errorf("restart check of a good node: %v", err)
		}
		if n := metricSum(t, c.nodes[id:id+1], "streambus_slow_directories"); n != 1 {
			t.Errorf("%v slow directories", n)
		}

		c.setTopicConfig(good, "followed", "min.insync.replicas", "3")
		c.awaitState("followed", next, id, next, third)
		c.setTopicConfig(good, "followed", "min.insync.replicas", "2")
		c.awaitState("followed", next, next, third)

		repair()
		c.awaitState("led", id, id, next, third)
		c.awaitState("followed", next, id, next, third)
		c.awaitState("pair", id, next, id)
		c.write(good, "led", "after")
		c.awaitValues(id, "led", "before", "slow", "during", "after")
		await(t, "no mark is left", c.nodes[1:], func(img *controller.Image) bool { return !controller.SlowReplicas{Image: img}.Exist() })
	})
}

func TestHandoverDoesNotWaitForTheSlowDisk(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := startSlowDiskCluster(t)
		next := c.controller()
		id, third := next%3+1, (next+1)%3+1
		c.createTopic("led", id, next, third)
		c.write(c.nodes[next], "led", "before")
		c.disks[id].Set(env.FaultHooks{SyncData: func(name string) error {
			if !raftFiles(name) {
				env.Sleep(t.Context(), env.System().Clock, 5*time.Second)
			}
			return nil
		}})
		var writer sync.WaitGroup
		defer writer.Wait()
		writer.Go(func() { c.write(c.nodes[next], "led", "unsynced") }) // it repeats the write every second
		testwait.Until(t, "the disk counts as slow", func() bool {
			disks := c.nodes[id].Partitions.SlowDisks()
			return len(disks) == 1 && disks[0].Outlier
		})
		time.Sleep(time.Second) // virtual, and half a round of an ordinary handover
		if leader := partitionOf(c.nodes[next].Quorum().Image(), "led").Leader; leader != next {
			t.Errorf("broker %d still leads", leader)
		}
	})
}

func TestSlowDirectoryLeavesOthersAlone(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := startSlowDiskCluster(t, twoDirs)
		topicIn := map[string]string{}
		for _, name := range []string{"a", "b"} {
			c.createTopic(name, 1, 2, 3)
			topic, _ := c.nodes[1].Quorum().Image().Topic(name)
			p, err := c.nodes[1].Partitions.Partition(kafkaproto.TopicPartition{Topic: topic.ID})
			if err != nil {
				t.Fatal(err)
			}
			topicIn[p.Dir().Path] = name
		}
		c.slowDown(1, "other")
		c.write(c.nodes[1], topicIn["other"], "slow")
		c.awaitState(topicIn["other"], 2, 2, 3)
		if p := partitionOf(c.nodes[1].Quorum().Image(), topicIn["data"]); p.PartitionEpoch != 0 {
			t.Errorf("the partition in the fast directory has changed: %+v", p)
		}
	})
}
