// Package balancer reassigns replicas automatically while its node is the active controller (balancer.mode). It takes a plan from
// package balance, runs a few reassignments at a time, and then plans again.
package balancer

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/balance"
	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/peer"
)

// Values of balancer.mode beside off.
const (
	balanceAll     = "on"
	balanceLeaders = "leaders"
)

const (
	// Interval is the minimum time between two plans.
	Interval = 2 * time.Second
	moveTick = 250 * time.Millisecond // between two looks at moves that go on
	// maxDelay is how late a look may be. If it is later, this process was paused, and has not heard of brokers that have come back.
	maxDelay = 10 * time.Second
	// pinTime is how long a partition stays where somebody has moved it, by hand or not. Only a dead broker is a reason to move it again.
	pinTime = time.Hour
	// planPart is the part of its time that the balancer plans at most, on a cluster so large that a plan takes long: one in planPart.
	planPart = 50

	submitTimeout   = 30 * time.Second
	describeTimeout = 5 * time.Second
)

// Quorum reads and changes the cluster's metadata.
type Quorum interface {
	Image() *controller.Image
	Submit(context.Context, controller.Command) (any, error)
}

// Options are the dependencies of a Balancer.
type Options struct {
	Clock  env.Clock
	Config *config.Config
	Logger *slog.Logger
	Quorum Quorum
	Peers  *peer.Pool // nil on a node that is not a broker
	// Active reports whether this node is the active controller.
	Active func() bool
	// Retrying reports a failed operation that will be retried.
	Retrying func(operation string, err error, attrs ...any)
}

// Balancer runs on every controller, so that a new active controller knows what was moved and which brokers are dead.
type Balancer struct {
	o Options

	mu      sync.Mutex
	last    *controller.Image
	down    map[int32]time.Time                     // when each broker that does not live was first seen so
	movedAt map[kafkaproto.TopicPartition]time.Time // within pinTime

	// These belong to the goroutine of Run.
	plan     []balance.Move
	begun    []balance.Move // whose first replica is to lead when they have ended
	dead     int            // brokers, when the plan was made
	nextPlan time.Time
	pace     balance.Pace
}

// New returns a balancer. It needs Watch and Run.
func New(o Options) *Balancer { return &Balancer{o: o} }

// Watch records fenced brokers and reassigned partitions. It must be called with every metadata image.
func (b *Balancer) Watch(next *controller.Image, c controller.Changes) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := b.o.Clock.Now()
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

func (b *Balancer) noteMoves(t *controller.Topic, now time.Time) {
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

// Run balances the cluster until ctx ends.
func (b *Balancer) Run(ctx context.Context) {
	clock := b.o.Clock
	t := clock.NewTimer(Interval)
	defer t.Stop()
	looked := clock.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C():
		}
		if clock.Now().Sub(looked) > maxDelay {
			b.forgetDown()
		}
		began, mode := clock.Now(), b.o.Config.String("balancer.mode")
		if b.o.Active() && (mode == balanceAll || mode == balanceLeaders) {
			b.step(ctx, mode)
		} else {
			b.plan, b.begun = nil, nil
		}
		took := clock.Now().Sub(began)
		looked = clock.Now()
		if len(b.plan)+len(b.begun) > 0 {
			t.Reset(min(max(moveTick, 10*took), Interval)) // a look takes long on a large cluster
		} else {
			t.Reset(Interval)
		}
	}
}

// forgetDown counts the time that brokers are down anew.
func (b *Balancer) forgetDown() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for id := range b.down {
		b.down[id] = b.o.Clock.Now()
	}
}

// step begins the next moves of the plan, or makes a plan when nothing moves.
func (b *Balancer) step(ctx context.Context, mode string) {
	now, image := b.o.Clock.Now(), b.o.Quorum.Image()
	b.elect(ctx, image)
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
		sized := mode == balanceAll && b.disks(ctx, &c)
		switch {
		case mode == balanceAll && calm && sized:
			b.plan, _ = balance.Plan(c, balance.Even)
		case mode == balanceAll:
			b.plan, _ = balance.Plan(c, balance.Racks)
		}
		if len(b.plan) == 0 && calm && !sized {
			b.plan = balance.Leaders(c)
		}
		took := b.o.Clock.Now().Sub(now)
		b.nextPlan = now.Add(max(Interval, planPart*took))
	}
	limit := b.o.Config.Int("balancer.concurrent.moves")
	if b.o.Peers == nil { // it can't ask for sizes, so balancer.bytes.per.second does not say when the next copy may begin
		limit = 1
	}
	b.begin(ctx, image, now, limit-copying)
}

func allActive(image *controller.Image, brokers []int32) bool {
	return !slices.ContainsFunc(brokers, func(id int32) bool { return !image.Active(id) })
}

func (b *Balancer) countDead(now time.Time) (dead int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, since := range b.down {
		if now.Sub(since) >= b.o.Config.Duration("balancer.dead.broker.ms") {
			dead++
		}
	}
	return dead
}

// elect gives the partitions whose moves have ended to their first replicas. The controller would do that only minutes later.
func (b *Balancer) elect(ctx context.Context, image *controller.Image) {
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
	bounded, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	if _, err := b.o.Quorum.Submit(bounded, c); err != nil && ctx.Err() == nil {
		b.o.Retrying("balancer_election", err)
	}
}

// begin submits as many moves as there is room for. If the cluster is not any more what the plan was made for, the rest of the plan is dropped.
func (b *Balancer) begin(ctx context.Context, image *controller.Image, now time.Time, room int) {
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
			if room <= 0 || !b.pace.Allows(now, m.Bytes, b.o.Config.Int64("balancer.bytes.per.second")) {
				break
			}
			room--
		}
		b.plan, b.begun = b.plan[1:], append(b.begun, m)
		c.Partitions = append(c.Partitions, controller.Reassignment{Topic: m.Topic, Partition: kafkaproto.PartitionID(m.Partition), Replicas: m.To})
		b.o.Logger.Info("balancer is reassigning a partition", "topic", m.Topic, "partition", m.Partition, "from", m.From, "to", m.To, "reason", m.Reason)
	}
	if len(c.Partitions) == 0 {
		return
	}
	bounded, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	answer, err := b.o.Quorum.Submit(bounded, c)
	if answers, ok := answer.([]controller.ReassignmentAnswer); ok && err == nil {
		for i, a := range answers {
			if a.Err != nil {
				b.o.Retrying("balancer_reassignment", a.Err, "topic", c.Partitions[i].Topic, "partition", c.Partitions[i].Partition)
			}
		}
	} else if ctx.Err() == nil {
		b.o.Retrying("balancer_reassignment", err)
	}
}

// cluster describes the cluster to the planner, without sizes. calm is false while a broker is drained or may come back soon: then nothing is
// evened out. Drained brokers are for the command that drains them, and the balancer only leaves them alone.
func (b *Balancer) cluster(image *controller.Image, now time.Time) (c balance.Cluster, calm bool) {
	calm = true
	b.mu.Lock()
	defer b.mu.Unlock()
	drained := image.DrainedBrokers()
	for broker := range image.Brokers() {
		since, down := b.down[broker.ID]
		item := balance.Broker{ID: broker.ID, Down: !broker.Active(), Dead: down && now.Sub(since) >= b.o.Config.Duration("balancer.dead.broker.ms"), Cordoned: drained[broker.ID]}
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
func (b *Balancer) disks(ctx context.Context, c *balance.Cluster) bool {
	if b.o.Peers == nil {
		return false // a node that is only a controller has no way to ask
	}
	told, known := map[int32]*kmsg.DescribeLogDirsResponse{}, true
	bounded, cancel := context.WithTimeout(ctx, describeTimeout)
	defer cancel()
	for _, broker := range c.Brokers {
		if broker.Down {
			continue
		}
		answer, err := b.o.Peers.Do(bounded, broker.ID, 0, kmsg.NewPtrDescribeLogDirsRequest())
		resp, ok := answer.(*kmsg.DescribeLogDirsResponse)
		if err == nil && ok && resp.ErrorCode != 0 {
			err = kafkaproto.ErrorForCode(resp.ErrorCode)
		}
		if err != nil || !ok {
			if ctx.Err() == nil {
				b.o.Retrying("balancer_describe_log_dirs", err, "broker", broker.ID)
			}
			known = false
			continue
		}
		told[broker.ID] = resp
	}
	balance.AddSizes(c, told)
	return known
}
