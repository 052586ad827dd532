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

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/balance"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/pause"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/interbroker"
)

// The values of balancer.mode, other than off.
const (
	balanceAll     = "on"
	balanceLeaders = "leaders"
)

const (
	// Interval is the minimum time between two plans.
	Interval = 2 * time.Second
	moveTick = 250 * time.Millisecond // the time between two checks of running moves
	// pinTime is how long a partition stays where it was moved, manually or by the balancer. Only a dead broker
	// overrides that.
	pinTime = time.Hour
	// planTimeRatio limits planning to 1/planTimeRatio of the balancer's time, on a cluster so large that planning is
	// slow.
	planTimeRatio = 50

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
	Peers  *interbroker.Pool // nil on a node that is not a broker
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
	down    map[int32]time.Time                     // when each fenced broker was first seen to be fenced
	movedAt map[kafkaproto.TopicPartition]time.Time // the partitions that were moved within pinTime

	// Only the goroutine of Run uses these fields.
	plan     []balance.Move
	started  []balance.Move // submitted moves, whose preferred replica is elected when they complete
	dead     int            // the number of dead brokers when the plan was made
	nextPlan time.Time
	pace     balance.Pace
}

// New returns a balancer. The caller must pass every metadata image to Watch, and call Run.
func New(o Options) *Balancer { return &Balancer{o: o} }

// Watch records fenced brokers and reassigned partitions. It must be called with every metadata image.
func (b *Balancer) Watch(next *controller.Image, c controller.Changes) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := b.now()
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
			b.recordMoves(t, now)
		}
	}
	b.last = next
}

func (b *Balancer) recordMoves(t *controller.Topic, now time.Time) {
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
	t := b.o.Clock.NewTimer(Interval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C():
		}
		began, mode := b.now(), b.o.Config.String("balancer.mode")
		if b.o.Active() && (mode == balanceAll || mode == balanceLeaders) {
			b.step(ctx, mode)
		} else {
			b.plan, b.started = nil, nil
		}
		took := b.now().Sub(began)
		if len(b.plan)+len(b.started) > 0 {
			t.Reset(min(max(moveTick, 10*took), Interval)) // an iteration is slow on a large cluster
		} else {
			t.Reset(Interval)
		}
	}
}

// now excludes the pauses of this process, during which fenced brokers may have returned.
func (b *Balancer) now() time.Time { return pause.RunningTime(b.o.Clock) }

// step starts the next moves of the plan. If the plan is exhausted, it first makes a new one.
func (b *Balancer) step(ctx context.Context, mode string) {
	now, image := b.now(), b.o.Quorum.Image()
	b.electPreferred(ctx, image)
	if dead := b.countDead(now); dead != b.dead { // plan again, because the replicas of dead brokers have priority
		b.plan, b.dead = nil, dead
	}
	moving, copying := 0, 0
	for t := range image.Topics() {
		for _, p := range t.Partitions {
			if p.Moving() {
				moving++
				if p.Leader != controller.NoLeader && allActive(image, p.Adding) { // any other move may never complete, and must not block the rest
					copying++
				}
			}
		}
	}
	if len(b.plan) == 0 && !now.Before(b.nextPlan) {
		c, stable := b.cluster(image, now)
		stable = stable && moving == 0
		sized := mode == balanceAll && b.addSizes(ctx, &c)
		switch {
		case mode == balanceAll && stable && sized:
			b.plan, _ = balance.Plan(c, balance.Even)
		case mode == balanceAll:
			b.plan, _ = balance.Plan(c, balance.Racks)
		}
		if len(b.plan) == 0 && stable && !sized {
			b.plan = balance.Leaders(c)
		}
		took := b.now().Sub(now)
		b.nextPlan = now.Add(max(Interval, planTimeRatio*took))
	}
	limit := b.o.Config.Int("balancer.concurrent.moves")
	// Without replica sizes, balancer.bytes.per.second cannot pace the moves.
	if b.o.Peers == nil {
		limit = 1
	}
	b.startMoves(ctx, image, now, limit-copying)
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

// electPreferred elects the preferred leaders of the partitions whose moves have completed. The controller would do
// that only minutes later.
func (b *Balancer) electPreferred(ctx context.Context, image *controller.Image) {
	var c controller.ElectLeaders
	b.started = slices.DeleteFunc(b.started, func(m balance.Move) bool {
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

// startMoves submits the next moves of the plan, of which at most slots may copy data. If the cluster no longer matches
// the plan, it drops the rest of the plan.
func (b *Balancer) startMoves(ctx context.Context, image *controller.Image, now time.Time, slots int) {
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
			if slots <= 0 || !b.pace.Allows(now, m.Bytes, b.o.Config.Int64("balancer.bytes.per.second")) {
				break
			}
			slots--
		}
		b.plan, b.started = b.plan[1:], append(b.started, m)
		c.Partitions = append(c.Partitions, controller.Reassignment{Topic: m.Topic, Partition: kafkaproto.PartitionID(m.Partition), Replicas: m.To})
		b.o.Logger.Info("balancer is reassigning a partition", "topic", m.Topic, "partition", m.Partition, "from", m.From, "to", m.To, "reason", m.Reason)
	}
	if len(c.Partitions) == 0 {
		return
	}
	bounded, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	reply, err := b.o.Quorum.Submit(bounded, c)
	if results, ok := reply.([]controller.ReassignmentResult); ok && err == nil {
		for i, a := range results {
			if a.Err != nil {
				b.o.Retrying("balancer_reassignment", a.Err, "topic", c.Partitions[i].Topic, "partition", c.Partitions[i].Partition)
			}
		}
	} else if ctx.Err() == nil {
		b.o.Retrying("balancer_reassignment", err)
	}
}

// cluster describes the cluster to the planner, without sizes. stable is false while a broker is drained, or is down
// and may return soon; load is not evened out then. The balancer leaves drained brokers to the command that drains
// them.
func (b *Balancer) cluster(image *controller.Image, now time.Time) (c balance.Cluster, stable bool) {
	stable = true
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
			stable = false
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
	return c, stable
}

// addSizes requests the disk usage and replica sizes of the active brokers, and adds them to c. It reports whether all
// of them responded.
func (b *Balancer) addSizes(ctx context.Context, c *balance.Cluster) bool {
	if b.o.Peers == nil {
		return false // a dedicated controller has no connections to brokers
	}
	responses, known := map[int32]*kmsg.DescribeLogDirsResponse{}, true
	bounded, cancel := context.WithTimeout(ctx, describeTimeout)
	defer cancel()
	for _, broker := range c.Brokers {
		if broker.Down {
			continue
		}
		reply, err := b.o.Peers.Do(bounded, broker.ID, 0, kmsg.NewPtrDescribeLogDirsRequest())
		resp, ok := reply.(*kmsg.DescribeLogDirsResponse)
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
		responses[broker.ID] = resp
	}
	balance.AddSizes(c, responses)
	return known
}
