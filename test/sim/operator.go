package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/balance"
	"github.com/streambus/streambus/kafkaproto"
)

// operator changes the cluster while the faults go on: a node joins, one is drained, leaves and comes back with an empty disk, and all are
// upgraded. The cluster has not recovered before all of that is done.
type operator struct {
	s     *Sim
	tasks []task
	waits bool // for the controller's reply
}

// task is tried again and again, until it returns true.
type task struct {
	name string
	try  func() bool
}

func (o *operator) add(try func() bool, format string, args ...any) {
	o.tasks = append(o.tasks, task{fmt.Sprintf(format, args...), try})
}

func (o *operator) dice() dice { return dice{o.s, streamOperator, 0} }

func (o *operator) start() {
	nodes := o.s.nodes[1:]
	upgradeFirst := o.dice().percent(50)
	o.join(nodes[len(nodes)-1])
	if upgradeFirst {
		o.upgrade()
	}
	n := nodes[o.dice().below(len(nodes))]
	o.add(func() bool { return o.mark(n, true) && o.move(balance.Drained) && !o.hasReplicas(n) }, "drain node %d", n.id)
	o.add(func() bool { return o.remove(n) }, "remove node %d", n.id)
	o.join(n)
	if !upgradeFirst {
		o.upgrade()
	}
	o.work()
}

func (o *operator) work() {
	if !o.waits && o.s.quorum.ready && o.tasks[0].try() {
		o.s.note("operator", "done: %s", o.tasks[0].name)
		o.tasks = o.tasks[1:]
	}
	if len(o.tasks) > 0 {
		o.s.later(o.dice().between(50*time.Millisecond, 500*time.Millisecond), "operator", o.work)
	}
}

// submit sends a command to the active controller. Tasks read its outcome from the metadata.
func (o *operator) submit(c controller.Command) {
	o.waits = true
	o.s.quorum.push(&command{cmd: c, reply: func(out outcome) {
		o.waits = false
		o.s.note("operator", "%T: %v", c, out.err)
	}})
}

func (o *operator) join(n *node) {
	o.add(func() bool {
		n.absent = false
		n.start()
		return o.mark(n, false) && o.s.quorum.image.Active(n.id)
	}, "add node %d", n.id)
	o.add(func() bool { o.move(balance.Even); return true }, "begin to balance")
}

// mark returns true once the metadata shows a node as drained, or as not drained.
func (o *operator) mark(n *node, drained bool) bool {
	if o.s.quorum.image.DrainedBrokers()[n.id] == drained {
		return true
	}
	o.submit(listBroker("broker.drain", n, drained))
	return false
}

// move begins what the real planner wants for the goals up to last. It returns true if that is nothing.
func (o *operator) move(last balance.Goal) bool {
	image := o.s.quorum.image
	var c balance.Cluster
	for b := range image.Brokers() {
		c.Brokers = append(c.Brokers, balance.Broker{ID: b.ID, Down: !b.Active(), Drained: image.DrainedBrokers()[b.ID]})
	}
	for t := range image.Topics() {
		for _, p := range t.Partitions {
			c.Partitions = append(c.Partitions, balance.Partition{
				Topic: t.Name, Number: int32(p.ID), Replicas: p.Targets(), Internal: t.Internal, Leaderless: p.Leader < 0, Moving: p.Moving(),
				Growing: image.Growing(t),
			})
		}
	}
	moves, _ := balance.Plan(c, last)
	var all controller.AlterReassignments
	for _, m := range moves {
		o.s.note("operator", "%s-%d moves to %v: %s", m.Topic, m.Partition, m.To, m.Reason)
		all.Partitions = append(all.Partitions, controller.Reassignment{Topic: m.Topic, Partition: kafkaproto.PartitionID(m.Partition), Replicas: m.To})
	}
	if len(moves) > 0 {
		o.submit(all)
	}
	return len(moves) == 0
}

func (o *operator) hasReplicas(n *node) bool {
	return slices.ContainsFunc(o.s.check.all(), func(id kafkaproto.TopicPartition) bool { return slices.Contains(o.s.known(id).Replicas, n.id) })
}

// remove stops a drained node, unregisters it and empties its disk. It gives up if a replica was moved there meanwhile, as `cluster remove` does.
func (o *operator) remove(n *node) bool {
	_, registered := o.s.quorum.image.Broker(n.id)
	switch {
	case n.process != nil:
		if n.absent = n.process.serving; n.absent {
			n.shutDown()
		}
	case o.hasReplicas(n):
		return true
	case !n.absent: // a fault has stopped it, and its registration may still be on its way
	case registered:
		o.submit(controller.UnregisterBroker{ID: n.id})
	default:
		n.disk = newDisk(o.s, n)
		return true
	}
	return false
}

// upgrade restarts one node after the other with the new release. It tries to raise the level too early, too: see checks.releases.
func (o *operator) upgrade() {
	raise := controller.UpdateFeatures{Updates: []controller.FeatureUpdate{{Name: controller.StreambusVersion, Level: newestLevel(), Type: controller.Upgrade}}}
	for _, n := range o.s.nodes[1:] {
		o.add(func() bool { o.submit(raise); return true }, "try to raise the level before node %d is upgraded", n.id)
		o.add(func() bool {
			n.older = false
			if n.start(); n.process.older {
				n.shutDown()
			}
			return !n.process.older && n.process.serving
		}, "upgrade node %d", n.id)
	}
	o.add(func() bool {
		o.submit(raise)
		return o.s.quorum.image.Features()[controller.StreambusVersion] == newestLevel()
	}, "raise the level")
}
