package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/balance"
	"github.com/streambus/streambus/cli"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// Values of balancer.mode beside off.
const (
	balanceAll     = "on"
	balanceLeaders = "leaders"
)

const (
	balancerTick = 2 * time.Second        // between two plans
	moveTick     = 250 * time.Millisecond // between two looks at moves that go on
	// mostLate is how late a look may be. If it is later, this process was paused, and has not heard of brokers that have come back.
	mostLate = 10 * time.Second
	// pinTime is how long a partition stays where somebody has moved it, by hand or not. Only a dead broker is a reason to move it again.
	pinTime = time.Hour
	// planPart is the part of its time that the balancer plans at most, on a cluster so large that a plan takes long: one in planPart.
	planPart = 50
)

// balancer moves replicas by itself while this node is the active controller (balancer.mode). It makes a plan (package balance), carries it out a
// few moves at a time, and then looks again. All nodes watch, so that a new controller knows what has been moved and who is dead.
type balancer struct {
	n *Node

	mu      sync.Mutex
	last    *controller.Image
	down    map[int32]time.Time                     // when each broker that does not live was first seen so
	movedAt map[kafkaproto.TopicPartition]time.Time // within pinTime

	// These belong to the goroutine of run.
	plan     []balance.Move
	begun    []balance.Move // whose first replica is to lead when they have ended
	dead     int            // brokers, when the plan was made
	nextPlan time.Time
	pace     balance.Pace
}

// startBalancer starts the balancer of a node. It works only on the active controller.
func startBalancer(n *Node) {
	if !n.settings.controller {
		return
	}
	b := &balancer{n: n}
	n.quorum.Watch(b.watch)
	n.running.Go(b.run)
}

// watch notes who is down and what was moved. It is called with every image.
func (b *balancer) watch(next *controller.Image, c controller.Changes) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := b.n.o.Env.Clock.Now()
	down := map[int32]time.Time{}
	for broker := range next.Brokers() {
		if broker.Fenced {
			since, known := b.down[broker.ID]
			if !known {
				since = now
			}
			down[broker.ID] = since
		}
	}
	b.down = down
	for _, id := range c.Topics {
		if t, ok := next.TopicByID(id); ok && b.last != nil {
			b.noteMoves(t, now)
		}
	}
	b.last = next
}

func (b *balancer) noteMoves(t *controller.Topic, now time.Time) {
	before, ok := b.last.TopicByID(t.ID)
	if !ok {
		return
	}
	for i, p := range t.Partitions {
		if i < len(before.Partitions) && before.Partitions[i] != p && !slices.Equal(before.Partitions[i].Targets(), p.Targets()) {
			if b.movedAt == nil {
				b.movedAt = map[kafkaproto.TopicPartition]time.Time{}
			}
			b.movedAt[kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}] = now
		}
	}
}

// run works until the node ends.
func (b *balancer) run() {
	clock := b.n.o.Env.Clock
	t := clock.NewTimer(balancerTick)
	defer t.Stop()
	looked := clock.Now()
	for {
		select {
		case <-b.n.ending.Done():
			return
		case <-t.C():
		}
		if clock.Now().Sub(looked) > mostLate {
			b.forgetDown()
		}
		began, mode := clock.Now(), b.n.o.Config.String("balancer.mode")
		if isActiveController(b.n) && (mode == balanceAll || mode == balanceLeaders) {
			b.step(mode)
		} else {
			b.plan, b.begun = nil, nil
		}
		took := clock.Now().Sub(began)
		looked = clock.Now()
		if len(b.plan)+len(b.begun) > 0 {
			t.Reset(min(max(moveTick, 10*took), balancerTick)) // a look takes long on a large cluster
		} else {
			t.Reset(balancerTick)
		}
	}
}

// forgetDown counts the time that brokers are down anew.
func (b *balancer) forgetDown() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for id := range b.down {
		b.down[id] = b.n.o.Env.Clock.Now()
	}
}

// step begins the next moves of the plan, or makes a plan when nothing moves.
func (b *balancer) step(mode string) {
	now, image := b.n.o.Env.Clock.Now(), b.n.quorum.Image()
	b.elect(image)
	if dead := b.countDead(now); dead != b.dead { // their replicas come first
		b.plan, b.dead = nil, dead
	}
	moving, copying := 0, 0
	for t := range image.Topics() {
		for _, p := range t.Partitions {
			if p.Moving() {
				moving++
				if p.Leader != controller.NoLeader && allActive(image, p.Adding) { // else it may never end, and must not hold up others
					copying++
				}
			}
		}
	}
	if len(b.plan) == 0 && !now.Before(b.nextPlan) {
		c, calm := b.cluster(image, now)
		calm = calm && moving == 0
		sized := mode == balanceAll && b.disks(&c)
		switch {
		case mode == balanceAll && calm && sized:
			b.plan, _ = balance.Plan(c, balance.Even)
		case mode == balanceAll:
			b.plan, _ = balance.Plan(c, balance.Racks)
		}
		if len(b.plan) == 0 && calm && !sized {
			b.plan = balance.Leaders(c)
		}
		took := b.n.o.Env.Clock.Now().Sub(now)
		b.nextPlan = now.Add(max(balancerTick, planPart*took))
	}
	most := b.n.o.Config.Int("balancer.concurrent.moves")
	if b.n.peers == nil { // it can't ask for sizes, so balancer.bytes.per.second does not say when the next copy may begin
		most = 1
	}
	b.begin(image, now, most-copying)
}

func allActive(image *controller.Image, brokers []int32) bool {
	return !slices.ContainsFunc(brokers, func(id int32) bool { return !image.Active(id) })
}

func (b *balancer) countDead(now time.Time) (dead int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, since := range b.down {
		if now.Sub(since) >= b.n.o.Config.Duration("balancer.dead.broker.ms") {
			dead++
		}
	}
	return dead
}

// elect gives the partitions whose moves have ended to their first replicas. The controller would do that only minutes later.
func (b *balancer) elect(image *controller.Image) {
	var c controller.ElectLeaders
	b.begun = slices.DeleteFunc(b.begun, func(m balance.Move) bool {
		t, ok := image.Topic(m.Topic)
		if !ok || int(m.Partition) >= len(t.Partitions) {
			return true
		}
		p := t.Partitions[m.Partition]
		if !p.Moving() && p.Leader != p.Replicas[0] {
			c.Topics = append(c.Topics, controller.ElectLeadersTopic{Name: m.Topic, Partitions: []kafkaproto.PartitionID{p.ID}})
		}
		return !p.Moving()
	})
	if len(c.Topics) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(b.n.ending, startTimeout)
	defer cancel()
	if _, err := b.n.quorum.Submit(ctx, c); err != nil && b.n.ending.Err() == nil {
		b.n.metrics.Retrying("balancer_election", err)
	}
}

// begin submits as many moves as there is room for. If the cluster is not any more what the plan was made for, the rest of the plan is dropped.
func (b *balancer) begin(image *controller.Image, now time.Time, room int) {
	var c controller.AlterReassignments
	for len(b.plan) > 0 {
		m := b.plan[0]
		added := slices.DeleteFunc(slices.Clone(m.To), func(id int32) bool { return slices.Contains(m.From, id) })
		t, ok := image.Topic(m.Topic)
		if !ok || int(m.Partition) >= len(t.Partitions) || !slices.Equal(t.Partitions[m.Partition].Targets(), m.From) ||
			!slices.ContainsFunc(m.To, image.Active) || !allActive(image, added) {
			b.plan = nil
			break
		}
		if len(added) > 0 {
			if room <= 0 || !b.pace.Allows(now, m.Bytes, b.n.o.Config.Int64("balancer.bytes.per.second")) {
				break
			}
			room--
		}
		b.plan, b.begun = b.plan[1:], append(b.begun, m)
		c.Partitions = append(c.Partitions, controller.Reassignment{Topic: m.Topic, Partition: kafkaproto.PartitionID(m.Partition), Replicas: m.To})
		b.n.log.Info("the balancer moves a partition", "topic", m.Topic, "partition", m.Partition, "from", m.From, "to", m.To, "reason", m.Reason)
	}
	if len(c.Partitions) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(b.n.ending, startTimeout)
	defer cancel()
	answer, err := b.n.quorum.Submit(ctx, c)
	if answers, ok := answer.([]controller.ReassignmentAnswer); ok && err == nil {
		for i, a := range answers {
			if a.Err != nil {
				b.n.metrics.Retrying("balancer_reassignment", a.Err, "topic", c.Partitions[i].Topic, "partition", c.Partitions[i].Partition)
			}
		}
	} else if b.n.ending.Err() == nil {
		b.n.metrics.Retrying("balancer_reassignment", err)
	}
}

// cluster describes the cluster to the planner, without sizes. calm is false while a broker is drained or may come back soon: then nothing is
// evened out. Drained brokers are for the command that drains them, and the balancer only leaves them alone.
func (b *balancer) cluster(image *controller.Image, now time.Time) (c balance.Cluster, calm bool) {
	calm = true
	b.mu.Lock()
	defer b.mu.Unlock()
	drained := image.DrainedBrokers()
	for broker := range image.Brokers() {
		since, down := b.down[broker.ID]
		item := balance.Broker{ID: broker.ID, Down: !broker.Active(), Dead: down && now.Sub(since) >= b.n.o.Config.Duration("balancer.dead.broker.ms"), Cordoned: drained[broker.ID]}
		if broker.Rack != nil {
			item.Rack = *broker.Rack
		}
		if item.Down && !item.Dead || item.Cordoned || image.TakesNoLeaders(broker.ID) {
			calm = false
		}
		item.Cordoned = item.Cordoned || image.Cordoned(broker.ID)
		c.Brokers = append(c.Brokers, item)
	}
	for t := range image.Topics() {
		for _, p := range t.Partitions {
			id := kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}
			moved, pinned := b.movedAt[id]
			if pinned && now.Sub(moved) >= pinTime {
				delete(b.movedAt, id)
				pinned = false
			}
			c.Partitions = append(c.Partitions, balance.Partition{
				Topic: t.Name, Number: int32(p.ID), Replicas: p.Targets(), Internal: t.Internal,
				Leaderless: p.Leader == controller.NoLeader, Moving: p.Moving(), Pinned: pinned,
			})
		}
	}
	return c, calm
}

// disks asks the brokers how full their disks are, and how large their replicas. It returns false if one that lives did not tell.
func (b *balancer) disks(c *balance.Cluster) bool {
	if b.n.peers == nil {
		return false // a node that is only a controller has no way to ask
	}
	told, known := map[int32]*kmsg.DescribeLogDirsResponse{}, true
	ctx, cancel := context.WithTimeout(b.n.ending, callTimeout)
	defer cancel()
	for _, broker := range c.Brokers {
		if broker.Down {
			continue
		}
		answer, err := b.n.peers.Do(ctx, broker.ID, 0, kmsg.NewPtrDescribeLogDirsRequest())
		resp, ok := answer.(*kmsg.DescribeLogDirsResponse)
		if err == nil && ok && resp.ErrorCode != 0 {
			err = kafkaproto.ErrorForCode(resp.ErrorCode)
		}
		if err != nil || !ok {
			if b.n.ending.Err() == nil {
				b.n.metrics.Retrying("balancer_describe_log_dirs", err, "broker", broker.ID)
			}
			known = false
			continue
		}
		told[broker.ID] = resp
	}
	cli.AddSizes(c, told)
	return known
}

func isActiveController(n *Node) bool {
	id, _, known := n.quorum.Leader()
	return known && id == n.settings.nodeID
}
