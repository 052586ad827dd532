package sim

import (
	"math"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// Runs with the flush policy `adaptive`. Each broker is a rack of its own. Besides the usual faults, racks lose power together, and the
// policy of topics changes. All guarantees of `always` must hold, unless three racks lose power within syncBound. Even then transactions
// must be intact, replicas must not diverge, and the metadata must report each partition that has lost a record.

// syncBound is how long a record may stay unsynced on a healthy node: the deferral, the sync in progress, and its own.
const syncBound = 50*time.Millisecond + 2*(longestStall+usualSync)

// lostThreeRacks is the reason for which `adaptive` waives the guarantees of a partition.
const lostThreeRacks = "three racks lost power before they had to sync"

// useAdaptive is the last change to a plan.
func (p *plan) useAdaptive() {
	d := featureDice(p.seed, streamAdaptive)
	p.policy = adaptive
	p.config = withProperty(p.config, "log.flush.policy", adaptive.String())
	if p.outage == nil && p.faults.directories == nil { // rack cuts would often waive the guarantees that those phases check
		p.nodes = 3 + 2*d.below(2)
		if !p.elastic && !p.powered && d.percent(60) {
			p.faults.shrink = makeUnsyncedShrink(d)
		} else {
			p.faults.rackCuts = 1 + d.below(3)
		}
	}
	if d.percent(50) || p.faults.shrink != nil {
		p.faults.count /= 4 // so that the ISRs are mostly full
	}
	for i := range p.topics {
		t := &p.topics[i]
		t.rules.unclean = false
		t.rules.policy = adaptive
		if t.replicas == 3 {
			t.replicas += d.below(p.nodes - 2)
		}
		t.own = t.own && i > 0
		if t.own {
			t.rules.policy = always
		}
	}
}

func (s *Sim) scheduleAdaptiveFaults(from, until time.Duration) {
	d := dice{s, streamAdaptive, 0}
	for range s.plan.faults.rackCuts {
		s.later(d.between(from, until)-s.now(), "fault", func() { s.cutRacks(d) })
		for range 2 {
			s.later(d.between(from, until)-s.now(), "change a flush policy", func() { s.changeFlushPolicy(d) })
		}
	}
}

// changeFlushPolicy fails while the cluster has the previous release's level.
func (s *Sim) changeFlushPolicy(d dice) {
	name := []string{kafkaproto.OffsetsTopic, movedTopic, s.topics[d.below(len(s.topics))].name}[min(d.below(4), 2)]
	to := []policy{always, adaptive}[d.below(2)].String()
	change := controller.ChangeConfig{Kind: controller.TopicConfig, Name: name, Set: map[string]*string{"flush.policy": &to}}
	if s.quorum.ready {
		s.quorum.push(&command{cmd: controller.ChangeConfigs{Resources: []controller.ChangeConfig{change}}, reply: func(out outcome) {
			s.note("operator", "flush.policy=%s for %s: %v", to, name, out)
		}})
	}
}

// writeStreak counts a partition's acknowledgements in one leader epoch, since it was last idle.
type writeStreak struct {
	epoch kafkaproto.LeaderEpoch
	count int
	last  time.Duration
}

// A streak with these limits is well beyond those at which a leader regards a partition as busy.
const (
	maxStreakGap = time.Second
	busyStreak   = 20
)

func (w *writeStreak) add(epoch kafkaproto.LeaderEpoch, now time.Duration) {
	if epoch != w.epoch || now-w.last > maxStreakGap {
		w.count = 0
	}
	*w = writeStreak{epoch, w.count + 1, now}
}

// expectedProtectors returns those of a partition that has recovered, so that a run fails if a busy one keeps waiting for syncs.
func (s *Sim) expectedProtectors(t *controller.Topic, p *controller.Partition) []int32 {
	own := s.quorum.image.Config(controller.TopicConfig, t.Name)
	syncs := own["flush.policy"] == always.String() || own["flush.messages"] == "1" || t.ID == s.transactions || t.ID == s.shared
	if s.plan.policy != adaptive || syncs || len(p.Replicas) < 3 {
		return nil
	}
	w := s.check.part(kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}).streak
	if busy := w.epoch == p.LeaderEpoch && w.count >= busyStreak && s.now()-w.last < maxStreakGap; !busy && len(p.Protectors) == 0 {
		return nil
	}
	return p.ISR
}

// cutRacks cuts the power of up to three racks in one or two steps. The first follows an acknowledgement. The second comes just after
// syncBound, or after an acknowledgement by the survivors.
func (s *Sim) cutRacks(d dice) {
	first := d.below(s.plan.nodes)
	sizes := [][2]int{{2, 0}, {3, 0}, {2, 1}, {1, 2}, {1, 2}}[d.below(5)]
	cut := func(from, count int, down time.Duration) {
		for i := range count {
			n := s.nodes[1+(from+i)%s.plan.nodes]
			s.check.crashed(true)
			n.kill(true)
			s.later(down+d.latency(100*time.Millisecond, 8*time.Second), "restart", n.start)
		}
	}
	second := func() { cut(first+sizes[0], sizes[1], 0) }
	s.check.faults++
	s.afterNextAck(func() {
		s.note("fault", "racks lose power in steps of %v", sizes)
		if sizes[0] == 1 && d.percent(70) {
			cut(first, 1, 2*sessionTime)
			s.later(sessionTime+time.Second, "fault", func() { s.afterNextAck(second) })
			return
		}
		cut(first, sizes[0], syncBound)
		s.later(syncBound+time.Millisecond, "fault", second)
	})
}

// afterNextAck causes a fault when a client has just received an acknowledgement. A power cut at armed.atAck would drop the response.
func (s *Sim) afterNextAck(fault func()) { s.armed.afterAck = fault }

// ackReceived is called for acks=all writes.
func (s *Sim) ackReceived() {
	if fault := s.armed.afterAck; fault != nil && !s.stopping {
		s.armed.afterAck = nil
		s.later(0, "fault", fault)
	}
}

// transactionalAckReceived sometimes checks that the batch is on all disks. Later syncs would hide it if it were not.
func (s *Sim) transactionalAckReceived() {
	if s.plan.policy == adaptive && (dice{s, streamAdaptive, 1}).below(200) == 0 {
		s.check.compareDisks(nil)
	}
}

// exposure is a period whose records a node may have lost to a power cut.
type exposure struct {
	node     int32
	from, to time.Duration
}

// impair notes that a fault may keep the node from syncing for that long. A slow operation can outlast its fault.
func (n *node) impair(last time.Duration) {
	n.impairedUntil = max(n.impairedUntil, n.s.now()+last+5*time.Second)
}

// losesPower waives the guarantees of adaptive partitions if there is a moment whose records three nodes may have lost.
func (c *checks) losesPower(n *node) {
	if c.s.plan.policy != adaptive || !n.powered {
		return
	}
	now := c.s.now()
	cut := exposure{n.id, now - syncBound, now}
	if n.process == nil || !n.process.serving || now < n.impairedUntil || n.slow() || n.frozen || n.disk.fails(secondDir+"/") {
		cut.from = 0 // for example, the page cache has the last records of a killed process
	}
	c.exposures = append(c.exposures, cut)
	if !slices.ContainsFunc(c.exposures, func(e exposure) bool { return c.exposedAt(e.to) >= 3 }) {
		return
	}
	for _, id := range c.all() {
		if h := c.part(id); h.rules.policy == adaptive {
			c.waive(h, lostThreeRacks)
		}
	}
}

func (c *checks) exposedAt(t time.Duration) int {
	nodes := map[int32]bool{}
	for _, e := range c.exposures {
		if e.from <= t && t <= e.to {
			nodes[e.node] = true
		}
	}
	return len(nodes)
}

// checkAfterLoss checks the guarantees that remain after lostThreeRacks, at the end of the run.
func (c *checks) checkAfterLoss(h *partHistory, p *controller.Partition) {
	if isCleanupTopic(c.s, h.id) {
		return
	}
	leader := c.s.node(p.Leader).process
	log, _ := leader.engineOf(h.id).Log(h.id)
	all, _, err := leader.allRecords(h.id, log.Ends().Written)
	if err != nil {
		c.fail("%s: %v: %v", c.s.name(h.id), errUnreadable, err)
		return
	}
	kept := map[kafkaproto.Offset]record{}
	for _, r := range all {
		kept[r.offset] = r
	}
	for _, id := range p.Replicas {
		engine := c.s.node(id).process.engineOf(h.id)
		log, _ := engine.Log(h.id)
		err := readLog(engine, h.id, log.Ends().Local, math.MaxInt64, func(r record) {
			if kept[r.offset] != r && !c.failed() {
				c.fail("%s: node %d has %s at offset %d, the leader has %s", c.s.name(h.id), id, describe(r), r.offset, describe(kept[r.offset]))
			}
		})
		if err != nil {
			c.fail("%s at node %d: %v: %v", c.s.name(h.id), id, errUnreadable, err)
		}
	}
	_, reported := controller.UnprovenReplicas{Image: c.s.quorum.image}.PossibleLosses(h.id.Topic)[h.id.Partition]
	if !reported {
		c.checkPromises(h, all)
	}
	if h.overwritten && !reported {
		c.fail("%s: an acknowledged record is lost, and the metadata reports no possible loss", c.s.name(h.id))
	} else if h.overwritten {
		c.reportedLosses++
	}
}
