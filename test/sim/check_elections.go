package sim

import (
	"math"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// completeReplicas are the replicas that a controller can know to have all committed records of a partition, each with the number of the
// process that had them.
//
// They are the ISR and the ELR of the last state in which a leader may have committed records. The metadata forgets them: after a power
// failure it shrinks the ISR and elects leaders that never ran. Such a change does not count here. It does count if the leader ran at any
// time under the present controller, which cannot know whether it still does, unless all replicas lost power at the same moment.
type completeReplicas map[int32]int

func registrations(image *controller.Image) map[int32]*controller.Broker {
	brokers := map[int32]*controller.Broker{}
	for b := range image.Brokers() {
		brokers[b.ID] = b
	}
	return brokers
}

// update is called for each change of the partition, with the registrations at that event.
func (c *completeReplicas) update(s *Sim, brokers map[int32]*controller.Broker, p *controller.Partition) {
	leader, ok := brokers[p.Leader]
	if !ok {
		return
	}
	horizon := s.quorum.since
	if s.check.live != nil {
		horizon = max(horizon, s.check.live.commonFailure)
	}
	if ended, no := s.node(p.Leader).endTimes, processNumber(leader); no <= len(ended) && ended[no-1] <= horizon {
		return
	}
	next := completeReplicas{}
	for _, r := range p.ELR {
		next[r] = (*c)[r] // it may have restarted since it left the ISR
	}
	for _, r := range p.ISR {
		if b, ok := brokers[r]; ok {
			next[r] = processNumber(b)
		}
	}
	*c = next
}

// owesLeader reports whether the controller has what it needs for a clean election: a complete replica that has never stopped, all replicas,
// or, if a crash loses no records, two complete replicas or all of them. One crashed replica is not enough, because its disk may be a snapshot.
func (v *liveness) owesLeader(id kafkaproto.TopicPartition, p *controller.Partition) bool {
	h := v.s.check.part(id)
	available, complete := 0, 0
	for _, r := range p.Replicas {
		n := v.s.node(r)
		if !v.attached(n) {
			continue
		}
		if h.rules.unclean {
			return true
		}
		available++
		if no, ok := h.complete[r]; ok {
			if no == n.process.no {
				return true
			}
			complete++
		}
	}
	if slices.ContainsFunc(p.Protectors, func(r int32) bool { return !v.attached(v.s.node(r)) }) {
		return false // checkISR checks that leaders keep them up to date
	}
	return available == len(p.Replicas) || v.s.plan.flushesAll() && complete > 0 && complete >= min(2, len(h.complete))
}

// flushesAll reports whether every topic has the flush policy `always` or `adaptive`. Otherwise a broker that has crashed registers as unclean.
func (p *plan) flushesAll() bool {
	return p.policy == adaptive || p.policy == always && !slices.ContainsFunc(p.topics, func(t topicPlan) bool { return t.rules.policy != always })
}

// checkUncleanElection checks that the new leader has every acknowledged or committed record that another available replica has. A replica
// that has only just started does not count, because the controller may have decided before it knew of it.
func (v *liveness) checkUncleanElection(h *partHistory, p *controller.Partition) {
	leader := v.s.node(p.Leader)
	if h.waived != "" || !leader.running() {
		return // after an earlier loss, no log need contain the others
	}
	kept, start := promisedRecords(h, leader.process)
	for _, r := range p.Replicas {
		n := v.s.node(r)
		if since, ok := v.attachedSince[n.process]; !ok || !v.attached(n) || v.s.now()-since < sessionTime {
			continue
		}
		has, _ := promisedRecords(h, n.process)
		for _, rec := range has {
			if rec.offset >= start && !slices.Contains(kept, rec) {
				v.s.check.fail("%s: an unclean election chose node %d, which lacks the committed record at offset %d, although node %d runs and has it",
					v.s.name(h.id), p.Leader, rec.offset, r)
				return
			}
		}
	}
}

// promisedRecords returns the acknowledged or committed records in a replica's local log, and where that log starts.
func promisedRecords(h *partHistory, l *process) (records []record, start kafkaproto.Offset) {
	log, ok := l.engineOf(h.id).Log(h.id)
	if !ok {
		return nil, 0
	}
	start = log.Ends().Local
	err := readLog(l.engineOf(h.id), h.id, start, math.MaxInt64, func(r record) {
		a, acked := h.acked[r.offset]
		if acked && a.acks != 1 && a.value == r.value || int(r.offset) < len(h.committed) && h.committed[r.offset] == r {
			records = append(records, r)
		}
	})
	if err != nil {
		l.s.check.fail("%s at node %d: %v: %v", l.s.name(h.id), l.n.id, errUnreadable, err)
	}
	return records, start
}
