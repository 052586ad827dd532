package modeltest

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// powerOffNode cuts the power of one node. After the core has taken over, the node returns through a crash loop.
type powerOffNode struct {
	conditions
	Node int32 `json:",omitempty"` // 0: the active controller
	crashLoop
}

func (op *powerOffNode) generate(g *generator) {
	*op = powerOffNode{g.conditions(), pick(g, 0, g.node()), g.crashLoop()}
}

func (op *powerOffNode) apply(r *run) {
	ph := r.beginPhase(op.conditions)
	node := cmp.Or(op.Node, ph.activeController())
	ph.continueWithout(node)
	r.must("node restarts", r.powerOn(node, op.crashLoop))
	ph.end()
}

func (ph *phase) continueWithout(node int32) {
	ph.powerOff(node)
	ph.outside = []int32{node}
	ph.checkWritesComplete()
	ph.checkWithQuorum(ph.allPartitions())
}

// powerOffCluster cuts the power of all brokers. Not all may return, and not all that return may have every record.
type powerOffCluster struct {
	conditions
	Stale int32 `json:",omitempty"` // loses power first, and misses writes
	Lost  int32 `json:",omitempty"` // stays off; so does one of the dedicated controllers
	// OneByOne keeps the dedicated controllers running, and lets them fence each broker before the next one fails.
	OneByOne bool `json:",omitempty"`

	Order   []int32             // in which the nodes start
	Late    int32               `json:",omitempty"` // starts more than a session timeout after the node before it
	Crashes map[int32]crashLoop `json:",omitempty"`
}

func (op *powerOffCluster) generate(g *generator) {
	brokers := g.nodes(len(nodeIDs))
	*op = powerOffCluster{conditions: g.conditions(), Stale: pick(g, 0, brokers[0]), Lost: pick(g, 0, brokers[1], brokers[1], brokers[1]), OneByOne: g.oneIn(4)}
	op.Order = slices.Concat(nodeIDs, dedicatedControllerIDs)
	g.Shuffle(len(op.Order), reflect.Swapper(op.Order))
	op.Late = pick(g, 0, g.node())
	for range pick(g, 0, 0, 1, 2) {
		if op.Crashes == nil {
			op.Crashes = map[int32]crashLoop{}
		}
		op.Crashes[pick(g, g.node(), pick(g, op.Order...))] = g.crashLoop()
	}
}

func (op *powerOffCluster) apply(r *run) {
	ph := r.beginPhase(op.conditions)
	if op.Stale != 0 {
		ph.continueWithout(op.Stale)
	}
	// These replicas have every acknowledged record.
	complete := map[topicPartition][]int32{}
	for _, tp := range r.allPartitions() {
		complete[tp] = ph.awaitState(leaderCheck, tp, func(s partitionState) bool { return s.Leader > 0 }).ISR
	}
	simultaneous := !op.OneByOne || !r.hosts.dedicated()
	if simultaneous {
		r.powerOff(r.hosts.all()...)
	} else {
		op.failOneByOne(ph)
	}
	op.powerOn(ph)

	var recoverable []topicPartition
	for _, tp := range r.allPartitions() {
		survivors := without(complete[tp], op.Lost)
		if len(survivors) == 0 {
			continue // any election would lose records
		}
		recoverable = append(recoverable, tp)
		// A disk that returns after a crash may be an old snapshot, so one survivor proves nothing. Nor do two, if the lost broker may
		// have continued without them.
		if automatic := len(survivors) == len(complete[tp]) || simultaneous && len(survivors) >= 2; !automatic {
			ph.electUnclean(tp)
		}
	}
	ph.checkNothingLost(recoverable)
	ph.checkWithQuorum(recoverable)
	ph.end()
}

// failOneByOne lets the lost broker fail last, so that it is the last member of its ISRs.
func (op *powerOffCluster) failOneByOne(ph *phase) {
	running := ph.liveNodes()
	last := cmp.Or(op.Lost, running[0])
	for _, id := range without(running, last) {
		ph.powerOff(id)
		ph.outside = append(ph.outside, id)
		for _, tp := range ph.spreadPartitions() {
			ph.awaitState(isrCheck, tp, func(s partitionState) bool { return !slices.Contains(s.ISR, id) })
		}
	}
	ph.powerOff(last)
}

func (op *powerOffCluster) powerOn(ph *phase) {
	ph.outside = nil
	if op.Lost != 0 {
		ph.outside = []int32{op.Lost, op.Lost + int32(len(nodeIDs))}
	}
	order := filter(without(op.Order, ph.outside...), func(id int32) bool { return slices.Contains(ph.hosts.all(), id) && !ph.node(id).Running() })
	ph.powerOnInOrder(order, func(next int32) time.Duration {
		if next == op.Late {
			return ph.liveness.session + 2*time.Second
		}
		return 50 * time.Millisecond
	}, op.Crashes)
}

// electUnclean requests an unclean election, as an operator would, until the partition has a leader in the core.
func (ph *phase) electUnclean(tp topicPartition) {
	ph.await("unclean election gives a leader", func() error {
		s, err := ph.partitionMetadata(anyBroker{}, tp)
		if err != nil || s.Leader > 0 && ph.hasSession(s.Leader) {
			return err
		}
		resp, err := ph.sendUncleanElection(anyBroker{}, tp)
		if err := cmp.Or(err, kerr.ErrorForCode(resp.ErrorCode)); err != nil {
			return err
		}
		return fmt.Errorf("%s; the election returned %v", describe(tp, s), kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
	})
}

const lossCheck = "election keeps the acknowledged records of running replicas"

// checkNothingLost checks the end of each log before new writes can hide a truncation. Later reads compare the records themselves.
func (ph *phase) checkNothingLost(recoverable []topicPartition) {
	for _, p := range ph.partitions() {
		tp := p.topicPartition
		if !slices.Contains(recoverable, tp) {
			continue
		}
		if len(ph.canFollow(tp, ph.awaitLeader(tp))) < ph.minISR(tp) {
			continue // the high watermark cannot advance; the final checks read this log
		}
		ph.await(lossCheck, func() error {
			_, _, err := ph.bounds(p, p)
			return err
		})
	}
}
