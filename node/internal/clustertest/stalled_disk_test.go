package clustertest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// stallCluster has three nodes whose disks can hang. Neither sessions nor followers time out, so only stall detection can move anything.
type stallCluster struct {
	t     *testing.T
	nodes [4]*Node
	disks [4]*env.FaultFS
}

func startStallCluster(t *testing.T) *stallCluster {
	c := &stallCluster{t: t}
	var disks [4]env.FS
	for id := 1; id <= 3; id++ {
		c.disks[id] = env.NewFaultFS(env.NewMem())
		disks[id] = c.disks[id]
	}
	c.nodes, _ = startThreeOn(t, disks,
		"log.dir.stall.timeout.ms=1000", "broker.heartbeat.interval.ms=100", "broker.session.timeout.ms=3600000",
		"replica.lag.time.max.ms=3600000", "min.insync.replicas=2",
	)
	testwait.Until(t, "three voters", func() bool {
		state, err := c.nodes[1].Quorum().Describe()
		return err == nil && len(state.Voters) == 3
	})
	return c
}

func (c *stallCluster) others(id int32) []*Node {
	return slices.Delete(slices.Clone(c.nodes[1:]), int(id)-1, int(id))
}

func (c *stallCluster) controller() (id int32) {
	testwait.Until(c.t, "an active controller", func() (ok bool) {
		id, _, ok = c.nodes[1].Quorum().Leader()
		return ok
	})
	return id
}

func (c *stallCluster) createTopic(name string, replicas ...int32) {
	topic := controller.CreateTopic{Name: name, NumPartitions: -1, ReplicationFactor: -1, Assignments: []controller.Assignment{{Brokers: replicas}}}
	if _, err := c.nodes[1].Quorum().Submit(c.t.Context(), controller.CreateTopics{Topics: []controller.CreateTopic{topic}}); err != nil {
		c.t.Fatal(err)
	}
	await(c.t, "the topic exists", c.nodes[1:], func(img *controller.Image) bool { return partitionOf(img, name) != nil })
}

// hang blocks a node's writes to the matching paths, and causes a write to the metadata log.
func (c *stallCluster) hang(id int32, matches func(string) bool) (resume func()) {
	resume = c.disks[id].Hang(matches)
	c.t.Cleanup(resume)
	other := c.others(id)[0]
	go func() {
		_, _ = other.Quorum().Submit(c.t.Context(), controller.AllocateProducerIDs{BrokerID: other.ID, BrokerEpoch: other.brokerEpoch()})
	}()
	return resume
}

// write sends a value with acks=all through the given node, until it is acknowledged.
func (c *stallCluster) write(via *Node, topic, value string) {
	testwait.NoError(c.t, func() error {
		client, err := kgo.NewClient(dial(c.t), kgo.SeedBrokers(via.Addr()), kgo.DisableIdempotentWrite())
		if err != nil {
			return err
		}
		defer client.Close()
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
		defer cancel()
		result := make(chan error, 1)
		client.Produce(ctx, &kgo.Record{Topic: topic, Value: []byte(value)}, func(_ *kgo.Record, err error) { result <- err })
		select {
		case err := <-result:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

func (c *stallCluster) awaitReturn(id int32, topic string) {
	await(c.t, "the node is back in the ISR", c.nodes[1:], func(img *controller.Image) bool {
		p := partitionOf(img, topic)
		return img.Active(id) && p.Leader != controller.NoLeader && len(p.ISR) == len(p.Replicas)
	})
	testwait.NoError(c.t, c.nodes[id].Ready)
}

// awaitValues checks a node's replica. Retries may have duplicated values.
func (c *stallCluster) awaitValues(id int32, topic string, want ...string) {
	n := c.nodes[id]
	testwait.NoError(c.t, func() error {
		if partitionOf(n.Quorum().Image(), topic).Leader != id {
			_, err := n.Quorum().Submit(c.t.Context(), controller.ElectLeaders{})
			return errors.Join(errors.New("not the leader"), err)
		}
		p := leader(c.t, n, topic, 0)
		if s := p.Status(); s.HighWatermark < s.End {
			return errors.New("uncommitted records")
		}
		byOffset := values(c.t, p)
		var got []string
		for i := range len(byOffset) {
			if v := byOffset[kafkaproto.Offset(i)]; !slices.Contains(got, v) {
				got = append(got, v)
			}
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("%s has %v, want %v", topic, got, want)
		}
		return nil
	})
}

func allFiles(string) bool       { return true }
func raftFiles(name string) bool { return strings.HasPrefix(name, "data/raft") }
func logFiles(name string) bool  { return !raftFiles(name) }

func TestStalledNodeHandsOverAndReturns(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name       string
		controller bool
		hangs      func(string) bool
	}{
		{"controller", true, allFiles},
		{"controller's Raft store", true, raftFiles},
		{"controller's logs", true, logFiles},
		{"broker", false, allFiles},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			bubble.Test(t, func(t *testing.T) {
				c := startStallCluster(t)
				id := c.controller()
				if !test.controller {
					id = id%3 + 1
				}
				next, third := id%3+1, (id+1)%3+1
				good := c.nodes[next]
				c.createTopic("led", id, next, third)
				c.createTopic("followed", next, third, id)
				c.createTopic("alone", id)
				c.write(good, "led", "before")
				c.write(good, "alone", "before")

				resume := c.hang(id, test.hangs)
				c.write(good, "led", "during")
				c.write(good, "followed", "during")
				await(t, "the node has withdrawn", c.others(id), func(img *controller.Image) bool {
					return !slices.Contains(partitionOf(img, "led").ISR, id) && !slices.Contains(partitionOf(img, "followed").ISR, id)
				})
				testwait.Until(t, "another node is the controller", func() bool {
					active, _, ok := good.Quorum().Leader()
					return ok && active != id
				})
				if p := partitionOf(good.Quorum().Image(), "alone"); p.Leader != id {
					t.Errorf("the last in-sync replica was abandoned: %+v", p)
				}
				followed := leader(t, good, "followed", 0)
				if _, err := followed.DeleteRecords(1); err != nil {
					t.Fatal(err)
				}
				testwait.Until(t, "DeleteRecords completes without the stalled follower", func() bool {
					low, err := followed.LowWatermark()
					return err == nil && low == 1
				})
				if err := c.nodes[id].Ready(); err == nil || !strings.Contains(err.Error(), "disk_stalled") {
					t.Errorf("readiness: %v", err)
				}
				if err := c.nodes[id].Responds(); err != nil {
					t.Errorf("watchdog: %v", err)
				}
				testwait.Until(t, "health reports the disk", func() bool {
					report, err := good.Monitor.Report(t.Context(), health.Options{})
					return err == nil && slices.ContainsFunc(report.Findings, func(f health.Finding) bool { return f.Check == "disk_stalled" })
				})
				if err := good.Monitor.MayRestart(t.Context(), nil); err == nil || !strings.Contains(err.Error(), "would_lose_quorum") {
					t.Errorf("restart check of a good node: %v", err)
				}
				const metric = "streambus_directory_pending_write_seconds"
				if n := c.nodes[id : id+1]; metricSum(t, n, metric+`{directory="data"}`)+metricSum(t, n, metric+`{directory="data/raft"}`) < 1 {
					t.Errorf("%s is below the limit", metric)
				}

				resume()
				c.awaitReturn(id, "led")
				c.awaitReturn(id, "followed")
				c.write(good, "led", "after")
				c.write(good, "alone", "after")
				c.awaitValues(id, "led", "before", "during", "after")
				c.awaitValues(id, "alone", "before", "after")
			})
		})
	}
}

// The clients' own timeouts are too long to help them.
func TestStalledLeaderRedirectsConnectedClients(t *testing.T) {
	t.Parallel()
	for name, distance := range map[string]int32{"controller": 0, "broker": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bubble.Test(t, func(t *testing.T) {
				c := startStallCluster(t)
				id := (c.controller()-1+distance)%3 + 1
				c.createTopic("orders", id, id%3+1, (id+1)%3+1)
				cl := client(t, c.nodes[id], kgo.ConsumeTopics("orders"), kgo.ProduceRequestTimeout(time.Hour),
					kgo.MetadataMaxAge(time.Hour), kgo.MetadataMinAge(100*time.Millisecond))
				roundTrip := func(value string) {
					cl.Produce(t.Context(), &kgo.Record{Topic: "orders", Value: []byte(value)}, nil)
					testwait.Until(t, "the client consumes "+value, func() bool {
						ctx, cancel := context.WithTimeout(t.Context(), time.Second)
						defer cancel()
						records := cl.PollFetches(ctx).Records()
						return len(records) == 1 && string(records[0].Value) == value
					})
				}
				roundTrip("before")
				resume := c.hang(id, allFiles)
				defer resume()
				roundTrip("during")

				testwait.NoError(t, func() error {
					resp, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), cl.Broker(int(id)))
					if err == nil && resp.Topics[0].Partitions[0].Leader == id {
						return errors.New("the stalled broker names itself as the leader")
					}
					return err
				})
				topic, _ := c.nodes[id].Quorum().Image().Topic("orders")
				fetch := kmsg.NewPtrFetchRequest()
				fetch.Topics = []kmsg.FetchRequestTopic{{TopicID: topic.ID, Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()}}}
				testwait.Until(t, "the stalled broker rejects fetches", func() bool {
					resp, err := fetch.RequestWith(t.Context(), cl.Broker(int(id)))
					return err == nil && resp.Topics[0].Partitions[0].ErrorCode == kerr.NotLeaderForPartition.Code
				})
			})
		})
	}
}

func TestClusterRecoversAfterAllDisksStall(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := startStallCluster(t)
		c.createTopic("orders", 1, 2, 3)
		c.write(c.nodes[1], "orders", "before")
		var resumes []func()
		for id := range int32(3) {
			resumes = append(resumes, c.hang(id+1, logFiles))
		}
		// Each node writes to its own log, because followers have nothing to fetch.
		for _, n := range c.nodes[1:] {
			go func() { _ = n.Env.FS.SyncDir("data") }()
		}
		await(t, "all brokers have withdrawn", c.nodes[1:2], func(*controller.Image) bool {
			img := c.nodes[1].Quorum().LatestImage()
			return !img.Active(1) && !img.Active(2) && !img.Active(3)
		})
		for _, resume := range resumes {
			resume()
		}
		c.awaitReturn(1, "orders")
		c.write(c.nodes[1], "orders", "after")
		c.awaitValues(1, "orders", "before", "after")
	})
}

func TestStopOfStalledNodeFails(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		memory := env.NewMem()
		disk := env.NewFaultFS(memory)
		n, err := tryNode(t, disk, "log.dir.stall.timeout.ms=500")
		if err != nil {
			t.Fatal(err)
		}
		produce(t, client(t, n), "orders", "one")
		resume := disk.Hang(allFiles)
		defer resume()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if err := n.Stop(ctx); err == nil || !strings.Contains(err.Error(), "the disk of data is stalled") {
			t.Errorf("got %v", err)
		}
		if second, err := tryNode(t, memory); err == nil {
			stopNode(t, second)
			t.Error("the directory was unlocked while a write was pending")
		}
		resume()
		testwait.NoError(t, func() (err error) {
			n, err = tryNode(t, disk)
			return err
		})
		defer stopNode(t, n)
		if got := values(t, leader(t, n, "orders", 0)); got[0] != "one" {
			t.Errorf("after the restart: %v", got)
		}
	})
}
