package sim

// The reports of possible losses are checked in both directions, once all replicas have returned:
//
//   - If an acknowledged record is missing, there is a report from its offset or an earlier one.
//   - If there is a report, an acknowledged record is missing, or a replica has truncated records of which it cannot tell whether they
//     were acknowledged: it has restarted since it led, or has only inherited them.
//
// Neither can hold if the replica that had the records has lost its log, or is no replica any more.

import (
	"fmt"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/replication"
)

// lossCounts say what these checks have seen.
type lossCounts struct{ lost, withdrawn int }

// lossHistory is what they know about one partition.
type lossHistory struct {
	leaderAcks bool                    // a producer has sent a request with acks=1
	tails      []replication.EpochEnd  // the ends of the logs of the processes that have ended
	acks       []leaderAck             // that a leader has acknowledged, whether or not the response has arrived
	removed    bool                    // a replica with a claim was removed, or has lost its disk
	opened     [firstControllerID]bool // by broker: it has opened its last claim itself
	inherited  bool                    // a replica has truncated records under a claim that it had not opened
	// expiredBelow is the leader's log start offset when a former leader could not compare its log.
	expiredBelow kafkaproto.Offset
}

func (h *lossHistory) noteRequest(acks int16) {
	h.leaderAcks = h.leaderAcks || acks == replication.AcksLeader
}

func (h *lossHistory) noteAck(offset kafkaproto.Offset, value string) {
	h.acks = append(h.acks, leaderAck{offset: offset, value: value})
}

func possibleLoss(image *controller.Image, id kafkaproto.TopicPartition) (controller.PossibleLoss, bool) {
	l, reported := controller.UnprovenReplicas{Image: image}.PossibleLosses(id.Topic)[id.Partition]
	return l, reported
}

// checkClaims checks that a partition with only acks=all writes has no claim to wait for, and no report of lost acks=1 records. An unclean
// election and the previous release make the controller assume claims.
func (c *checks) checkClaims(old, next *controller.Image, changes controller.Changes) {
	claims := controller.AckClaims{Image: next}
	if !claims.Changed(changes) && !(controller.UnprovenReplicas{}).LossesChanged(changes) {
		return
	}
	for _, h := range c.order() {
		_, was := possibleLoss(old, h.id)
		l, reported := possibleLoss(next, h.id)
		if was && !reported {
			c.s.note("quorum", "%s: the possible loss is withdrawn", c.s.name(h.id))
			c.lossReports.withdrawn++
		} else if reported && !was {
			c.s.note("quorum", "%s: possible loss from offset %d: %s", c.s.name(h.id), l.From, l.Cause)
		}
		p, exists := next.Partition(h.id)
		if !exists || h.losses.leaderAcks || c.s.plan.operated() {
			continue
		}
		claimed := slices.ContainsFunc(p.Replicas, func(r int32) bool { return claims.Has(h.id, r) })
		if l.Cause == controller.LossHandover || (claimed && !reported && !was && h.waived == "" && !h.rules.unclean) {
			c.fail("%s has had no write with acks=1, but has a claim or the possible loss %+v", c.s.name(h.id), l)
		}
	}
}

func (c *checks) noteRemovedClaims(id kafkaproto.TopicPartition, old *controller.Image, next *controller.Partition) {
	before, _ := old.Partition(id)
	for _, r := range before.Replicas {
		if !slices.Contains(next.Replicas, r) && (controller.AckClaims{Image: old}).Has(id, r) {
			c.part(id).losses.removed = true
		}
	}
}

// noteTails is called when a process is about to end.
func (c *checks) noteTails(l *process) {
	if !l.serving || l.closed {
		return
	}
	for _, h := range c.order() {
		if log, ok := l.engineOf(h.id).Log(h.id); ok && log.LastRecordEpoch() >= 0 {
			h.losses.tails = append(h.losses.tails, replication.EpochEnd{Epoch: log.LastRecordEpoch(), End: log.Ends().Next})
		}
	}
}

// noteClaimUpdates is called with the commands of brokers.
func (c *checks) noteClaimUpdates(cmd controller.Command) {
	updates, _ := cmd.(controller.UpdateClaims)
	for _, u := range updates.Updates {
		p := c.s.known(u.ID)
		c.s.note("check", "%s: node %d updates its claim in epoch %d: change %d, offset %d", c.s.name(u.ID), updates.BrokerID, u.LeaderEpoch, u.Change, u.Offset)
		h := &c.part(u.ID).losses
		h.inherited = h.inherited || (u.Change == controller.ClaimTruncated && !h.opened[updates.BrokerID] && h.leaderAcks)
		h.opened[updates.BrokerID] = u.Change == controller.ClaimOpened || (u.Change == controller.ClaimTruncated && h.opened[updates.BrokerID])
		if p == nil || u.Change != controller.ClaimUnverified || c.s.node(p.Leader) == nil || !c.s.node(p.Leader).running() {
			continue
		}
		if log, ok := c.s.node(p.Leader).process.engineOf(u.ID).Log(u.ID); ok {
			h.expiredBelow = max(h.expiredBelow, log.Ends().Start)
		}
	}
}

// awaitClosedClaims waits until only leaders have claims.
func (c *checks) awaitClosedClaims() {
	var open string
	closed := func() bool {
		open = ""
		for _, n := range c.s.nodes[1:] {
			for _, id := range (controller.AckClaims{Image: c.s.quorum.image}).Of(n.id) {
				if p := c.s.known(id); p == nil || p.Leader != n.id {
					open = fmt.Sprintf("%s: node %d", c.s.name(id), n.id)
				}
			}
		}
		return open == ""
	}
	if !closed() && !c.s.runUntil(c.s.now()+hangTime, c.s.nowAndThen(closed)) && !c.failed() {
		c.fail("%s does not lead, and keeps its claim", open)
	}
}

func (c *checks) checkLossReport(h *partHistory) {
	p := c.s.known(h.id)
	if p == nil || c.s.node(p.Leader) == nil || c.s.node(p.Leader).process == nil {
		return
	}
	l := c.s.node(p.Leader).process
	report, reported := possibleLoss(c.s.quorum.image, h.id)
	unsynced := h.rules.policy != always || c.s.plan.policy == interval || c.s.plan.policy == never // the broker's policy counts too
	powerMayHaveFailed := slices.ContainsFunc(c.s.nodes[1:], func(n *node) bool { return n.boots > 0 }) || (c.crashes > 0 && reported && report.Cause != controller.LossHandover)
	logsMayBeLost := (unsynced && powerMayHaveFailed) || c.s.plan.faults.directories != nil || h.losses.removed
	if logsMayBeLost || (!h.ours && !c.s.isStranded(h.id)) {
		return
	}
	log, _ := l.engineOf(h.id).Log(h.id)
	first, unknown := c.firstLost(h, l, log.Ends().Written)
	if first != kafkaproto.NoOffset {
		c.lossReports.lost++
	}
	truncated := slices.ContainsFunc(h.losses.tails, func(tail replication.EpochEnd) bool {
		var local replication.EpochEnd
		local.Epoch, local.End = log.EndOfEpoch(tail.Epoch)
		return replication.Diverges(tail.Epoch, tail.End, local)
	})
	switch {
	case first >= h.losses.expiredBelow && (!reported || report.From > first):
		c.fail("%s: the acknowledged record at offset %d is lost, but the report is %+v", c.s.name(h.id), first, report)
	case reported && first == kafkaproto.NoOffset && !unknown && !truncated && !h.losses.inherited:
		c.fail("%s: all replicas have returned and no record is lost, but the report %+v remains", c.s.name(h.id), report)
	}
}

// firstLost returns the lowest offset of an acknowledged record that the leader's log lacks, or NoOffset. unknown is set if retention has
// deleted an offset before any check saw it.
func (c *checks) firstLost(h *partHistory, leader *process, end kafkaproto.Offset) (first kafkaproto.Offset, unknown bool) {
	final := map[kafkaproto.Offset]string{}
	collect := func(r record) { final[r.offset] = r.value }
	var err error
	if log, _ := leader.engineOf(h.id).Log(h.id); c.s.isStranded(h.id) {
		for _, r := range h.committed {
			collect(r)
		}
		err = readLog(leader.engineOf(h.id), h.id, log.Ends().Local, end, collect)
	} else {
		var all []record
		all, _, err = leader.allRecords(h.id, end)
		for _, r := range all {
			collect(r)
		}
	}
	if err != nil {
		c.fail("%s: %v: %v", c.s.name(h.id), errUnreadable, err)
	}
	first = kafkaproto.NoOffset
	check := func(offset kafkaproto.Offset, value string) {
		kept, seen := final[offset]
		if !seen && offset < end {
			unknown = true
		} else if kept != value && (first == kafkaproto.NoOffset || offset < first) {
			first = offset
		}
	}
	for _, a := range h.losses.acks {
		check(a.offset, a.value)
	}
	for offset, a := range h.acked {
		check(offset, a.value)
	}
	return first, unknown || h.overwritten
}
