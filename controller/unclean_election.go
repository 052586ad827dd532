package controller

import (
	"slices"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// An unclean election loses the records that no running replica has, and no others. Kafka elects the first live replica
// in assignment order, whereas this controller elects the most complete one. Every replica of a leaderless partition
// reports its log (log_comparison.go), and the election waits for the reports of all running replicas. It waits at most
// a session timeout for each, so that a broker which sends none cannot block the partition.

// ErrElectionPending is the result of an unclean election that is waiting for a running replica. The caller should
// retry the request.
var ErrElectionPending = kafkaproto.ErrLeaderNotAvailable.With("The election waits for the running replicas to report their logs.")

// uncleanLeader chooses the leader of a partition that has no proven, active candidate. If it returns NoLeader, pending
// reports whether a later call will choose one shortly. That is the case while:
//
//   - an unproven candidate is up, so that the log comparison can still elect cleanly. An election that an operator has
//     forced skips this wait.
//   - several replicas are up, and one of them has not reported its log.
//   - the best replica is fenced or silent. Electing the second best instead would lose records needlessly.
func (e election) uncleanLeader(p *Partition, topic kafkaproto.TopicID) (leader int32, pending bool) {
	unproven := removeIf(p.candidates(), func(r int32) bool { return !e.standing(topic, p, r).unproven() })
	up := removeIf(p.Replicas, func(r int32) bool { return !e.up(r) || e.offline(topic, p, r) })
	if !e.forced && slices.ContainsFunc(unproven, func(r int32) bool { return slices.Contains(up, r) }) {
		return NoLeader, true // the log comparison will choose
	}
	contenders := e.contenders(topic, p, up)
	if planted.Is(planted.UncleanElectionByOrder) {
		contenders = removeIf(contenders, func(r int32) bool { return !e.active(r) })
		contenders = contenders[:min(1, len(contenders))]
	}
	if len(contenders) == 0 {
		return NoLeader, false
	}
	leader = contenders[0]
	if len(contenders) > 1 {
		if e.reports != nil && e.awaitReports(topic, p, contenders) {
			return NoLeader, true
		}
		logs := e.gatherReports(topic, p)
		order := logs.ranking(unproven)
		leader = order[slices.IndexFunc(order, func(r int32) bool { return slices.Contains(contenders, r) })]
	}
	if !e.active(leader) || p.Leader == NoLeader && e.silent(leader) {
		return NoLeader, true // the broker will soon be unfenced, confirmed or fenced
	}
	return leader, false
}

// up reports whether a broker is serving or starting, as far as the controller knows.
func (e election) up(id int32) bool {
	return id == e.registering || e.active(id) || id != e.leaving && e.running(id)
}

// contenders returns those of the replicas that are up which take part in an unclean election. Those on a new disk take
// part only if there are no others, or if they report records: one of several missing directories may have returned.
func (e election) contenders(topic kafkaproto.TopicID, p *Partition, up []int32) []int32 {
	withRecords := removeIf(up, func(r int32) bool {
		if l, ok := e.currentReport(topic, p, r); ok && l.End > l.Start {
			return false
		}
		return e.img.replicaEmpty(topic, p, r) || r == e.leaving && e.emptyDisk
	})
	if len(withRecords) > 0 {
		return withRecords
	}
	return up
}

// awaitReports reports whether the election must wait for a contender's log report. It stores a placeholder for each
// missing report, which records when the wait began. It also waits for a contender that is unfenced but not known to be
// running, until that broker sends a heartbeat or is fenced.
func (e election) awaitReports(topic kafkaproto.TopicID, p *Partition, contenders []int32) (waiting bool) {
	if p.Leader != NoLeader || slices.Contains(contenders, e.registering) {
		return true // reports need the leader epoch or broker epoch that this decision creates
	}
	id := kafkaproto.TopicPartition{Topic: topic, Partition: p.ID}
	for _, r := range contenders {
		b, _ := e.img.Broker(r)
		l, ok := e.reports[id][r]
		if !ok || !l.current(p, b) {
			l = reportedLog{LogReport: LogReport{ID: id, LeaderEpoch: p.LeaderEpoch}, broker: r, brokerEpoch: b.Epoch, since: e.now, awaited: true}
			e.reports.add(l)
		}
		waiting = waiting || !e.running(r) || l.awaited && e.now.Sub(l.since) < e.defaults.Session()
	}
	return waiting
}

// ranking returns all replicas, from the best choice for an unclean election to the worst. Some occur more than once.
// The order is:
//
//  1. Unproven candidates without a report, which should have all committed records.
//  2. The winners of the log comparison, if there is a trusted candidate.
//  3. The usable logs, from the most to the least complete.
//  4. The other replicas without a report, and then the remaining ones.
func (c *logComparison) ranking(unproven []int32) (order []int32) {
	if len(c.trusted) > 0 {
		order = c.bestReplicas()
	}
	for _, l := range slices.SortedStableFunc(slices.Values(c.usable), func(a, b reportedLog) int { return compareLogs(b, a) }) {
		order = append(order, l.broker)
	}
	unreportedCandidates := removeIf(unproven, func(r int32) bool { return !slices.Contains(c.missing, r) })
	return slices.Concat(unreportedCandidates, order, c.missing, c.partition.Replicas)
}

// PreviewUncleanElections is a dry run of ElectLeaders with Unclean set. The result is []ElectionPreview, in request
// order.
type PreviewUncleanElections struct {
	Partitions []kafkaproto.TopicPartition
}

// ElectionPreview is the leader that a partition has or would get.
type ElectionPreview struct {
	Leader  int32
	Pending bool // the election would return ErrElectionPending
}

func (PreviewUncleanElections) command() {}

func (v *PreviewUncleanElections) code(c *coder) { sliceOf(c, &v.Partitions, codeTopicPartition) }

func (p *ElectionPreview) code(c *coder) {
	c.int32(&p.Leader)
	c.bool(&p.Pending)
}

func (c PreviewUncleanElections) decide(d *decision) []ElectionPreview {
	e := d.election()
	previews := make([]ElectionPreview, len(c.Partitions))
	for i, id := range c.Partitions {
		previews[i].Leader = NoLeader
		p, ok := d.img.Partition(id)
		if !ok {
			continue
		}
		t, _ := d.img.TopicByID(id.Topic)
		next, err := e.electLeaderlessOnRequest(t, p, true)
		if err != nil {
			next = p
		}
		previews[i] = ElectionPreview{Leader: next.Leader, Pending: err == ErrElectionPending}
	}
	return previews
}
