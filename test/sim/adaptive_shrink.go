package sim

import (
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// unsyncedShrink is a phase of adaptive runs that random faults would almost never produce. Two replicas of a healthy partition stop
// syncing, the controller removes the others from the ISR or from the assignment, and the two lose power. They return before the last
// replica that has synced their records. Only two racks have lost power, so all guarantees must hold.
type unsyncedShrink struct {
	first    int              // the distance of the two from the leader, in the assignment
	unaware  bool             // with four or more replicas, the second has missed the metadata in which that last replica joined the ISR
	reassign bool             // the partition is reassigned to the two before the others stop
	kill     bool             // the others stop without a controlled shutdown
	delays   [2]time.Duration // before each power cut
}

func makeUnsyncedShrink(d *planDice) *unsyncedShrink {
	f := &unsyncedShrink{first: max(0, d.below(8)-5), unaware: d.percent(60), reassign: d.percent(40), kill: d.percent(30)}
	for i := range f.delays {
		f.delays[i] = []time.Duration{0, 300 * time.Millisecond, sessionTime + time.Second}[d.below(3)]
	}
	return f
}

func (f *unsyncedShrink) run(s *Sim) {
	if !s.awaitAllInSync() {
		return
	}
	s.runFor(6 * time.Second) // the last slow operations end
	s.check.exposures = nil
	t := s.topics[0]
	id := t.partition(0)
	p := s.known(id)
	if len(p.Replicas) < 3 {
		return
	}
	first := (max(0, slices.Index(p.Replicas, p.Leader)) + f.first) % len(p.Replicas)
	order := slices.Concat(p.Replicas[first:], p.Replicas[:first])
	stalled, synced := order[:2], order[2:]
	if len(synced) > 1 && f.unaware {
		s.replaceMembersUnnoticed(id, s.node(stalled[1]), synced)
	}

	s.note("fault", "nodes %v stop syncing, and become the last members of %s", stalled, s.name(id))
	s.check.faults++
	for _, r := range stalled {
		s.node(r).syncDelay.Store(int64(time.Minute))
	}
	s.runFor(300 * time.Millisecond)
	if f.reassign {
		move := controller.Reassignment{Topic: t.name, Partition: id.Partition, Replicas: stalled}
		s.quorum.push(&command{cmd: controller.AlterReassignments{Partitions: []controller.Reassignment{move}}})
		s.runFor(300 * time.Millisecond)
	}
	s.stopNodes(synced, f.kill)
	for i, r := range stalled {
		s.runFor(f.delays[i])
		s.check.crashed(true)
		s.node(r).kill(true)
		s.node(r).syncDelay.Store(0)
	}

	for _, r := range slices.Concat(stalled, synced[1:]) {
		s.node(r).start()
	}
	s.runFor(2 * sessionTime)
	s.node(synced[0]).start()
}

// replaceMembersUnnoticed makes the first of members take the place of the others in the ISR, while a node applies no metadata.
func (s *Sim) replaceMembersUnnoticed(id kafkaproto.TopicPartition, unaware *node, members []int32) {
	s.stopNodes(members[:1], false)
	s.runFor(time.Second)
	s.note("fault", "node %d stops applying metadata", unaware.id)
	if l := unaware.process; l != nil {
		l.queueMu.Lock()
		l.watching = false
		l.queueMu.Unlock()
	}
	s.node(members[0]).start()
	s.runUntil(s.now()+2*sessionTime, func() bool { return slices.Contains(s.known(id).ISR, members[0]) })
	s.stopNodes(members[1:], false)
	s.runFor(time.Second)
}

// stopNodes ends processes without a loss of data.
func (s *Sim) stopNodes(ids []int32, kill bool) {
	for _, id := range ids {
		n := s.node(id)
		if kill {
			s.check.crashed(false)
			n.kill(false)
		}
		n.shutDown()
		s.runUntil(s.now()+settleTime, func() bool { return n.process == nil })
	}
}

func (s *Sim) runFor(d time.Duration) { s.runUntil(s.now()+d, nil) }
