package clustertest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/node"
	"github.com/streambus/streambus/partition"
)

// delayLogs slows down the syncs of a node's logs.
func (c *stallCluster) delayLogs(id int32, d time.Duration) {
	delay := func(name string) error {
		if logFiles(name) {
			time.Sleep(d)
		}
		return nil
	}
	c.disks[id].Set(env.FaultHooks{SyncData: delay})
	c.t.Cleanup(func() { c.disks[id].Set(env.FaultHooks{}) })
}

// slowNet delays each read of the connections that it dials. With replica.fetch.max.bytes=1, that limits the batches per second that a
// follower gets. Slow syncs do not, because a follower may fetch ahead of them.
type slowNet struct{ env.Net }

type slowConn struct{ net.Conn }

func (n slowNet) Dial(kind, address string, timeout time.Duration) (net.Conn, error) {
	c, err := n.Net.Dial(kind, address, timeout)
	if err != nil {
		return nil, err
	}
	return slowConn{c}, nil
}

func (c slowConn) Read(p []byte) (int, error) {
	defer time.Sleep(7 * time.Millisecond)
	return c.Conn.Read(p)
}

// produceUntilRejected appends a record every millisecond, with acks=1 and acks=all in turn. The result waits for the acknowledged values.
func produceUntilRejected(t *testing.T, p *partition.Partition) (acknowledged func() []string) {
	ctx, rejected := context.WithCancel(t.Context())
	var pending sync.WaitGroup
	var mu sync.Mutex
	var written []string
	pending.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			value := fmt.Sprint(i)
			pending.Add(1)
			p.Append(partition.AppendRequest{
				Records: oneRecordEach(0, value, 0).Topics[0].Partitions[0].Records, Acks: int16(1 - i%2*2),
				Timeout: time.Minute, CurrentLeaderEpoch: kafkaproto.NoLeaderEpoch, Client: true, Version: 11,
				Done: func(r partition.AppendResult) {
					defer pending.Done()
					mu.Lock()
					defer mu.Unlock()
					if r.Err != nil {
						rejected()
						return
					}
					written = append(written, value)
				},
			})
			time.Sleep(time.Millisecond)
		}
	})
	time.Sleep(100 * time.Millisecond)
	return func() []string {
		pending.Wait()
		return written
	}
}

func TestPlannedLeaderChangeKeepsExactlyTheAcknowledgedRecords(t *testing.T) {
	t.Parallel()
	reassign := func(to ...int32) controller.Command {
		return controller.AlterReassignments{Partitions: []controller.Reassignment{{Topic: "orders", Replicas: to}}}
	}
	drain := controller.ChangeConfigs{Resources: []controller.ChangeConfig{
		{Kind: controller.BrokerConfig, Set: map[string]*string{"broker.drain.leaders": new("2")}},
	}}
	for name, test := range map[string]struct {
		replicas []int32
		commands []controller.Command // the leader is stopped if there are none
		setting  string
		backlog  bool // the followers need several seconds to catch up
	}{
		"shutdown of the controller": {replicas: []int32{1, 2, 3}},
		"shutdown of a broker":       {replicas: []int32{2, 3, 1}},
		"shutdown under adaptive":    {replicas: []int32{2, 3, 1}, setting: "log.flush.policy=adaptive"},
		"preferred election":         {replicas: []int32{1, 2, 3}, commands: []controller.Command{reassign(2, 1, 3), controller.ElectLeaders{}}},
		"automatic election": {
			replicas: []int32{2, 3, 1}, commands: []controller.Command{reassign(3, 2, 1)}, setting: "leader.imbalance.check.interval.seconds=1",
		},
		"removal of the leader":   {replicas: []int32{2, 3, 1}, commands: []controller.Command{reassign(3, 1)}},
		"move to a new replica":   {replicas: []int32{2}, commands: []controller.Command{reassign(3)}},
		"drain":                   {replicas: []int32{2, 3, 1}, commands: []controller.Command{drain}},
		"drain with a backlog":    {replicas: []int32{2, 3, 1}, commands: []controller.Command{drain}, backlog: true},
		"shutdown with a backlog": {replicas: []int32{2, 3, 1}, backlog: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				lan := bubble.Net(t)
				if test.backlog {
					lan = slowNet{lan}
					test.setting = "replica.fetch.max.bytes=1" // one batch per fetch
				}
				c := startHandoverCluster(t, lan, test.setting, test.replicas)
				old := test.replicas[0]
				others := c.others(old)
				acknowledged := produceUntilRejected(t, leader(t, c.nodes[old], "orders", 0))
				if test.backlog {
					time.Sleep(200 * time.Millisecond)
				}
				start := time.Now()
				for _, command := range test.commands {
					if _, err := others[0].Quorum().Submit(t.Context(), command); err != nil {
						t.Fatal(err)
					}
				}
				if test.commands == nil {
					stopNode(t, c.nodes[old])
				}
				want := acknowledged()
				if took := time.Since(start); test.backlog && took <= 2*time.Second {
					t.Errorf("the followers caught up in %v, within the handover's first round", took)
				}
				await(t, "a new leader", others, func(img *controller.Image) bool { return partitionOf(img, "orders").Leader != old })
				p := leader(t, c.nodes[partitionOf(others[0].Quorum().Image(), "orders").Leader], "orders", 0)
				testwait.Until(t, "the log is committed", func() bool { return p.Status().HighWatermark == p.Status().End })
				var got []string
				for _, value := range values(t, p) {
					got = append(got, value)
				}
				slices.Sort(got)
				slices.Sort(want)
				if len(want) == 0 || !slices.Equal(got, want) {
					t.Errorf("the new leader has %d records, but %d were acknowledged", len(got), len(want))
				}
			})
		})
	}
}

func TestShutdownKeepsRecordsThatASilentSuccessorLacks(t *testing.T) {
	t.Parallel()
	for name, silence := range map[string]time.Duration{"it returns": 2500 * time.Millisecond, "it is fenced": 10 * time.Second} {
		bubble.Run(t, name, func(t *testing.T) {
			nodes, lan := startWithDedicatedControllerOn(t, env.System().Clock)
			c := client(t, nodes[1], kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
			produce(t, c, "orders", "one")
			lan.Isolate(2)
			time.AfterFunc(silence, lan.Heal)
			produce(t, c, "orders", "two")
			stopNode(t, nodes[1])
			time.Sleep(20 * time.Second)
			p := leader(t, nodes[partitionOf(nodes[3].Quorum().Image(), "orders").Leader], "orders", 0)
			if end := p.Status().End; end != 2 {
				t.Errorf("the new leader has %d of 2 records", end)
			}
		})
	}
}

func TestHandoverDelaysNoOtherChange(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := startHandoverCluster(t, bubble.Net(t), "log.dir.stall.timeout.ms=0 log.dir.slow.sync.ms=0", []int32{2, 3})
		c.createTopic("other", 2, 1)
		c.delayLogs(3, 6*time.Second)
		acknowledged := produceUntilRejected(t, leader(t, c.nodes[2], "orders", 0))
		var stopping sync.WaitGroup
		stopping.Go(func() { stopNode(t, c.nodes[2]) })
		time.Sleep(300 * time.Millisecond)
		start := time.Now()
		c.createTopic("meanwhile", 1)
		image := c.nodes[1].Quorum().Image()
		if took := time.Since(start); took > time.Second || partitionOf(image, "other").Leader != 1 || partitionOf(image, "orders").Leader != 2 {
			t.Errorf("a topic took %v, and the leaders are %d and %d", took, partitionOf(image, "other").Leader, partitionOf(image, "orders").Leader)
		}
		stopping.Wait()
		acknowledged()
	})
}

func TestShutdownAcknowledgesEveryRecordOfAnUnreplicatedPartition(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := startHandoverCluster(t, bubble.Net(t), "", []int32{2})
		p := leader(t, c.nodes[2], "orders", 0)
		acknowledged := produceUntilRejected(t, p)
		stopNode(t, c.nodes[2])
		if got, end := len(acknowledged()), p.Status().End; got == 0 || got != int(end) {
			t.Errorf("%d of %d records were acknowledged", got, end)
		}
	})
}

// startHandoverCluster starts three nodes with the topic orders, whose syncs take long enough that some are always pending.
func startHandoverCluster(t *testing.T, lan env.Net, setting string, replicas []int32) *stallCluster {
	c := &stallCluster{t: t}
	var disks [4]env.FS
	for id := 1; id <= 3; id++ {
		c.disks[id] = env.NewFaultFS(env.NewMem())
		disks[id] = c.disks[id]
	}
	c.nodes, _ = startThreeOnNetwork(t, lan, disks, strings.Fields(setting)...)
	testwait.Until(t, "three voters", func() bool {
		state, err := c.nodes[1].Quorum().Describe()
		return err == nil && len(state.Voters) == 3
	})
	c.createTopic("orders", replicas...)
	for id := int32(1); id <= 3; id++ {
		c.delayLogs(id, 20*time.Millisecond)
	}
	return c
}

func TestStoppedBrokerIsListedOnlyForLibrdkafka(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, _, _ := startThree(t)
		c := client(t, nodes[1], kgo.SoftwareNameAndVersion("librdkafka", "2.16.0"))
		stopNode(t, nodes[2])
		if listsBroker(requestMetadata(t, client(t, nodes[1]), nodes[1]), 2) {
			t.Error("another client is sent to the stopped broker")
		}
		if !listsBroker(requestMetadata(t, c, nodes[1]), 2) {
			t.Error("the broker is not listed after its shutdown")
		}
		time.Sleep(nodes[1].options.Config.Duration("broker.session.timeout.ms"))
		if listsBroker(requestMetadata(t, c, nodes[1]), 2) {
			t.Error("the broker is still listed after a session timeout")
		}
	})
}

func TestLaggingSuccessorPostponesAnOptionalChange(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := startHandoverCluster(t, bubble.Net(t), "log.dir.stall.timeout.ms=0 log.dir.slow.sync.ms=0", []int32{2, 3})
		q := c.nodes[1].Quorum()
		reassign := func(to ...int32) {
			if _, err := q.Submit(t.Context(), controller.AlterReassignments{Partitions: []controller.Reassignment{{Topic: "orders", Replicas: to}}}); err != nil {
				t.Fatal(err)
			}
		}
		reassign(3, 2)
		c.delayLogs(3, 12*time.Second)
		producer := client(t, c.nodes[2], kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		produce(t, producer, "orders", "one")
		reply, err := q.Submit(t.Context(), controller.ElectLeaders{Topics: []controller.ElectLeadersTopic{{Name: "orders", Partitions: []kafkaproto.PartitionID{0}}}})
		if err != nil || !errors.Is(reply.([]controller.ElectLeadersResult)[0].Partitions[0].Err, kafkaproto.ErrPreferredLeaderNotAvailable) {
			t.Errorf("the election: %+v, %v", reply, err)
		}
		produce(t, producer, "orders", "two")
		reassign(3)
		if p := partitionOf(q.Image(), "orders"); p.Leader != 2 || !p.Moving() {
			t.Errorf("before the follower has caught up: %+v", p)
		}
		c.delayLogs(3, 0)
		time.Sleep(20 * time.Second)
		if end := leader(t, c.nodes[3], "orders", 0).Status().End; end != 2 || partitionOf(q.Image(), "orders").Moving() {
			t.Errorf("the new leader has %d of 2 records: %+v", end, partitionOf(q.Image(), "orders"))
		}
	})
}

func TestRestartCheckPredictsTheLossOfAShutdown(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := startHandoverCluster(t, slowNet{bubble.Net(t)}, "replica.fetch.max.bytes=1", []int32{2, 3})
		warns := func() bool {
			restart, err := c.nodes[1].Monitor.CheckRestart(t.Context(), 2, health.Options{})
			if err != nil {
				t.Fatal(err)
			}
			return slices.ContainsFunc(restart.Findings, func(f health.Finding) bool { return f.Check == "would_lose_records" })
		}
		if warns() {
			t.Error("the check warns of an idle partition")
		}
		acknowledged := produceUntilRejected(t, leader(t, c.nodes[2], "orders", 0))
		time.Sleep(6 * time.Second)
		if !warns() {
			t.Error("the check does not warn of a follower that falls behind")
		}
		follower, err := c.nodes[1].Monitor.CheckRestart(t.Context(), 3, health.Options{})
		if ready := c.nodes[3].Monitor.CaughtUp(); err != nil || follower.CaughtUp || ready == nil {
			t.Errorf("the follower is in the ISR, but behind: %+v, %v; readiness: %v", follower, err, ready)
		}
		stopNode(t, c.nodes[2])
		acknowledged()
		image := c.nodes[1].Quorum().Image()
		topic, _ := image.Topic("orders")
		if loss := (controller.UnprovenReplicas{Image: image}).PossibleLosses(topic.ID)[0]; loss.Cause != controller.LossHandover || topic.Partitions[0].Leader != 3 {
			t.Errorf("after the shutdown: %+v, %+v", loss, topic.Partitions[0])
		}
	})
}

func TestMisdirectedRequestsDoNotEachWaitForTheController(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, leader, others := startThreeWithTopic(t, "orders")
		topic, _ := leader.Quorum().Image().Topic("orders")
		follower := client(t, leader).Broker(int(others[0].ID))
		emptyProduce(t, follower, topic.ID)
		defer pauseMetadata(t, leader, others[0])()
		start := time.Now()
		for range 50 {
			if code, _ := emptyProduce(t, follower, topic.ID); code != kafkaproto.ErrNotLeaderOrFollower.Num {
				t.Fatalf("error %d", code)
			}
		}
		if took := time.Since(start); took > 2*node.DefaultCatchUpTimeout {
			t.Errorf("the rejections took %v", took)
		}
	})
}
