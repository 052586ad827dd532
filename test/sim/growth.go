package sim

// A run with Options.Growth has the default replication settings. It begins with one broker, and an operator adds and removes brokers
// while the faults go on. Three dedicated controllers keep the quorum. Whenever all partitions have had three replicas in sync, one disk is
// lost, often while it is the only one running. Nothing waives a guarantee for that, so the checks fail if a record with acks=all is gone.

import (
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/balance"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	maxGrowthNodes = 4
	// growthSteps is the number of brokers that join or leave in a run.
	growthSteps = 7
	// growthLength is about the time that those steps take, so that the faults fall into them.
	growthLength = 25 * time.Second
)

// useGrowth removes what depends on a fixed set of brokers, or on settings other than the defaults.
func (p *plan) useGrowth() {
	p.growth = true
	p.length = growthLength
	p.nodes = 1
	p.policy = always
	p.config = makeConfig(featureDice(p.seed, streamOperator), always)
	p.elastic = false
	p.moves = 0
	p.stranded = nil
	p.faults.directories = nil
	for i, t := range p.topics {
		p.topics[i] = topicPlan{name: t.name, partitions: t.partitions, replicas: 1, rules: topicRules{policy: always, minISR: 1}}
	}
}

// growthDefaults returns d as on a node without properties.
func growthDefaults(d controller.Defaults) controller.Defaults {
	d.ReplicationFactor = 0
	d.MinInSyncReplicas = 0
	d.InternalMinISR = nil
	d.InternalReplicas = map[string]int16{}
	for _, name := range []string{kafkaproto.OffsetsTopic, kafkaproto.TransactionsTopic, kafkaproto.ShareGroupsTopic} {
		d.InternalReplicas[name] = controller.MaxDefaultReplicas
	}
	return d
}

// startGrowth plans a walk between one and maxGrowthNodes brokers, which keeps its direction more often than not.
func (o *operator) startGrowth() {
	members := slices.Clone(o.s.nodes[1:2])
	others := slices.Clone(o.s.nodes[2:])
	grows := true
	for range growthSteps {
		grows = len(members) == 1 || (len(others) > 0 && grows != o.dice().percent(20))
		if grows {
			o.addBroker(others[0], len(members)+1)
			members = append(members, others[0])
			others = others[1:]
		} else {
			i := o.dice().below(len(members))
			o.removeBroker(members[i], len(members)-1)
			others = append(others, members[i])
			members = slices.Delete(members, i, i+1)
		}
		if len(members) >= controller.MaxDefaultReplicas {
			o.loseDisk(slices.Clone(members))
		}
	}
	o.work()
}

func (o *operator) addBroker(n *node, brokers int) {
	o.add(func() bool {
		n.absent = false
		n.start()
		return o.mark(n, false) && o.s.quorum.image.Active(n.id) && o.hasDefaultReplicas(brokers)
	}, "add node %d, and see the topics grow", n.id)
}

func (o *operator) removeBroker(n *node, remaining int) {
	o.add(func() bool {
		return o.mark(n, true) && o.move(balance.Drained) && !o.hasReplicas(n) && o.hasDefaultReplicas(remaining)
	}, "drain node %d", n.id)
	o.add(func() bool {
		removed := o.remove(n)
		if removed && remaining == 1 {
			o.s.check.returnsToOne++
		}
		return removed
	}, "remove node %d", n.id)
}

// hasDefaultReplicas reports whether each partition has the replicas that this many brokers allow.
func (o *operator) hasDefaultReplicas(brokers int) bool {
	return !slices.ContainsFunc(o.s.check.all(), func(id kafkaproto.TopicPartition) bool {
		return len(o.s.known(id).Replicas) != min(brokers, controller.MaxDefaultReplicas)
	})
}

// loseDisk waits for full ISRs, stops some of the other brokers until the ISRs have shrunk, and then replaces one broker's disk.
func (o *operator) loseDisk(members []*node) {
	s := o.s
	victim := members[o.dice().below(len(members))]
	stopped := slices.DeleteFunc(members, func(n *node) bool { return n == victim || o.dice().percent(20) })
	var lossTime time.Duration
	o.add(func() bool { return allInSync(s.quorum.image) }, "wait for three replicas in sync")
	o.add(func() bool {
		for _, n := range stopped {
			n.lost = true
			s.check.crashed(false)
			n.kill(false)
		}
		lossTime = s.now() + o.dice().between(0, 2*sessionTime)
		return true
	}, "stop %d other brokers", len(stopped))
	o.add(func() bool {
		if s.now() < lossTime {
			return false
		}
		s.check.crashed(true)
		victim.kill(true)
		victim.disk = newDisk(s, victim)
		victim.diskLostAfter = victim.starts
		s.check.lostDisks++
		for _, id := range (controller.AckClaims{Image: s.quorum.image}).Of(victim.id) {
			s.check.part(id).losses.removed = true // only that log could confirm or withdraw a report of lost acks=1 records
		}
		for _, n := range append(stopped, victim) {
			n.lost = false
			n.start()
		}
		return true
	}, "lose the disk of node %d", victim.id)
	o.add(func() bool { return !victim.registeredWithLostDisk() && allInSync(s.quorum.image) }, "wait until node %d has copied its replicas", victim.id)
}

// registeredWithLostDisk reports whether the controller has yet to learn that the node has a new disk.
func (n *node) registeredWithLostDisk() bool {
	b, registered := n.s.quorum.image.Broker(n.id)
	return registered && processNumber(b) <= n.diskLostAfter
}
