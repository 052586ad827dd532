package controller

import (
	"slices"

	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// An unclean election gives up the records that no running replica has, and no others. Every replica of a partition without a leader
// reports its log (log_comparison.go), and the election waits for the reports of all that run. It waits at most a session timeout for each,
// because brokers of older releases may send none.

// ErrElectionPending is the result of an unclean election that waits for a running replica. Repeat the request.
var ErrElectionPending = kafkaproto.ErrLeaderNotAvailable.With("The election waits for the running replicas to report their logs.")

// uncleanLeader chooses the leader of a partition that has no proven, active candidate. pending is set if it will choose one shortly.
func (e election) uncleanLeader(p *Partition, topic kafkaproto.TopicID) (leader int32, pending bool) {
	unproven := removeIf(p.candidates(), func(r int32) bool { return !e.unproven(topic, p, r) })
	if !e.forced && slices.ContainsFunc(unproven, e.up) {
		return NoLeader, true // the comparison is about to choose
	}
	contenders := e.contenders(topic, p)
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
		logs := e.comparison(topic, p)
		order := logs.ranking(unproven)
		leader = order[slices.IndexFunc(order, func(r int32) bool { return slices.Contains(contenders, r) })]
	}
	if !e.active(leader) || p.Leader == NoLeader && e.silent(leader) {
		return NoLeader, true // it is about to be unfenced, heard from or fenced
	}
	return leader, false
}

// up reports whether a broker serves or is starting, as far as the controller knows.
func (e election) up(id int32) bool {
	return id == e.registering || e.active(id) || id != e.leaving && e.running(id)
}

// contenders returns the replicas of an unclean election. Those on a new disk take part only if there are no others.
func (e election) contenders(topic kafkaproto.TopicID, p *Partition) []int32 {
	up := removeIf(p.Replicas, func(r int32) bool { return !e.up(r) })
	withRecords := removeIf(up, func(r int32) bool { return e.img.replicaEmpty(topic, p, r) || r == e.leaving && e.emptyDisk })
	if len(withRecords) > 0 {
		return withRecords
	}
	return up
}

// awaitReports reports whether a contender's log is still unknown and worth waiting for. It notes when each wait began.
func (e election) awaitReports(topic kafkaproto.TopicID, p *Partition, contenders []int32) (waiting bool) {
	if p.Leader != NoLeader || slices.Contains(contenders, e.registering) {
		return true // the reports are for the state that this decision creates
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

// ranking returns all replicas, from the best choice to the worst. Some occur more than once.
func (c *comparison) ranking(unproven []int32) (order []int32) {
	if len(c.trusted) > 0 {
		order = c.best()
	}
	for _, l := range slices.SortedStableFunc(slices.Values(c.usable), func(a, b reportedLog) int { return compareLogs(b, a) }) {
		order = append(order, l.broker)
	}
	unreportedCandidates := removeIf(unproven, func(r int32) bool { return !slices.Contains(c.missing, r) })
	return slices.Concat(unreportedCandidates, order, c.missing, c.partition.Replicas)
}

// PreviewUncleanElections predicts ElectLeaders with Unclean set, and changes nothing. Answered with []ElectionPreview, in the order of
// the request.
type PreviewUncleanElections struct {
	Partitions []kafkaproto.TopicPartition
}

// ElectionPreview is the leader that a partition has or would get.
type ElectionPreview struct {
	Leader  int32
	Pending bool // as with ErrElectionPending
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
		next, err := e.requested(t, p, true)
		if err != nil {
			next = p
		}
		previews[i] = ElectionPreview{Leader: next.Leader, Pending: err == ErrElectionPending}
	}
	return previews
}
