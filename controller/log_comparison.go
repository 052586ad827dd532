package controller

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// A partition whose running candidates are all unproven (unproven.go) has no leader, so its logs do not change. Every replica reports its
// log, and the controller removes the mark of the most complete one. The ordinary election follows.
//
// Each candidate and each witness has all committed records unless its disk was rolled back. Two of them therefore tolerate one rollback,
// and the comparison needs no more than two. A sole candidate has to be trusted, unless it is known to be stale: then all replicas are needed.
// A suspension (silent_brokers.go) only adds candidates, so the one that would have been alone without it is still trusted. With
// TrustCrashedReplicas the operator rules out rollbacks, and any candidate that is not known to be stale suffices.
//
// Other replicas cannot be ranked by leader epoch and log end: a former leader may have uncommitted records of a high epoch in place of older
// records that were committed later. Such a replica wins only if its log contains the best candidate's, which is safe after any history,
// or if it shows that the rest of the candidate's log was never committed (supersedes).

// TrustCrashedReplicas is the property that lets one crashed candidate lead without a second log to compare.
const TrustCrashedReplicas = "leader.election.trust.crashed.replicas"

// MaxReportedEpochs limits LogReport.Epochs.
const MaxReportedEpochs = 16

// coldStartWait is how long a new controller lets stopped brokers register before it trusts a single log.
const coldStartWait = 3 * time.Second

// ReportLogs describes a broker's replicas of the partitions without a leader. The controller keeps the reports only in memory, so the
// broker repeats them. It also shows that the broker runs, so an empty one follows the failure of another broker.
// Answered with nil. Errors: STALE_BROKER_EPOCH, BROKER_ID_NOT_REGISTERED.
type ReportLogs struct {
	BrokerID    int32
	BrokerEpoch int64
	Logs        []LogReport
}

func (ReportLogs) command() {}

// LogReport describes one replica.
type LogReport struct {
	ID          kafkaproto.TopicPartition
	LeaderEpoch kafkaproto.LeaderEpoch // in which the partition has no leader
	Unusable    bool                   // the log is offline or corrupt; the remaining fields are not set
	Start, End  kafkaproto.Offset
	Epochs      []EpochEnd // from the epoch of the last record backwards

	HighWatermark kafkaproto.Offset // may be far too low after a crash
}

// EpochEnd is the offset at which a leader epoch ends in a log.
type EpochEnd struct {
	Epoch kafkaproto.LeaderEpoch
	End   kafkaproto.Offset
}

func (v *ReportLogs) code(c *coder) {
	c.int32(&v.BrokerID)
	c.int64(&v.BrokerEpoch)
	sliceOf(c, &v.Logs, func(c *coder, l *LogReport) {
		codeTopicPartition(c, &l.ID)
		c.int32((*int32)(&l.LeaderEpoch))
		c.bool(&l.Unusable)
		c.int64((*int64)(&l.Start))
		c.int64((*int64)(&l.End))
		c.int64((*int64)(&l.HighWatermark))
		sliceOf(c, &l.Epochs, func(c *coder, e *EpochEnd) {
			c.int32((*int32)(&e.Epoch))
			c.int64((*int64)(&e.End))
		})
	})
}

// reportedLog is a LogReport and its sender.
type reportedLog struct {
	LogReport
	broker      int32
	brokerEpoch int64
	since       time.Time // of the first report in this leader epoch and broker epoch
	awaited     bool      // there is no report yet, and since is when an unclean election began to wait for it
}

// current reports whether l describes the log as it is now.
func (l reportedLog) current(p *Partition, b *Broker) bool {
	return l.LeaderEpoch == p.LeaderEpoch && l.brokerEpoch == b.Epoch
}

// logReports has the latest report of each replica.
type logReports map[kafkaproto.TopicPartition]map[int32]reportedLog

func compareLogs(a, b reportedLog) int {
	byEpoch := 0
	if len(a.Epochs) > 0 && len(b.Epochs) > 0 {
		byEpoch = cmp.Compare(a.Epochs[0].Epoch, b.Epochs[0].Epoch)
	}
	return cmp.Or(byEpoch, cmp.Compare(a.End, b.End), cmp.Compare(a.Start, b.Start))
}

// contains reports whether l is a later state of the other log: it has only appended records, and deleted records from the start.
func (l reportedLog) contains(other reportedLog) bool {
	if l.Start < other.Start || l.End < other.End {
		return false
	}
	if len(other.Epochs) == 0 || l.Start >= other.End {
		return true
	}
	last := other.Epochs[0]
	for _, e := range l.Epochs {
		if e.Epoch <= last.Epoch {
			return e.Epoch == last.Epoch && e.End >= last.End
		}
	}
	return len(l.Epochs) >= MaxReportedEpochs // no replica stays in sync while it misses that many epochs
}

// supersedes reports whether l has records of a later epoch that have certainly replaced the end of the other log. A snapshot may end
// with uncommitted records that the replica truncated afterwards, so that no intact log contains it.
func (l reportedLog) supersedes(other reportedLog, witness bool) bool {
	if l.Start < other.Start || len(l.Epochs) == 0 || len(other.Epochs) == 0 || l.Epochs[0].Epoch <= other.Epochs[0].Epoch {
		return false
	}
	laterEpochsStart := l.Start
	if i := slices.IndexFunc(l.Epochs, func(e EpochEnd) bool { return e.Epoch <= other.Epochs[0].Epoch }); i >= 0 {
		laterEpochsStart = l.Epochs[i].End
	}
	fromLastLeader := l.Epochs[0].Epoch == l.LeaderEpoch-1
	return witness || fromLastLeader || l.HighWatermark > laterEpochsStart
}

func (c ReportLogs) decide(d *decision) error {
	if _, err := d.knownBroker(c.BrokerID, c.BrokerEpoch); err != nil {
		return err
	}
	d.sessions.confirm(c.BrokerID, d.now)
	d.emit(UnprovenReplicas{d.img}.expiredWitnesses(d.sessions, d.defaults)...)
	if err := d.applyEmitted(); err != nil {
		return err
	}
	e := d.election()
	var waiting []kafkaproto.TopicPartition
	seen := map[kafkaproto.TopicPartition]bool{}
	for _, l := range c.Logs {
		p, ok := d.img.Partition(l.ID)
		if !ok || seen[l.ID] || p.LeaderEpoch != l.LeaderEpoch || p.Leader != NoLeader {
			continue
		}
		seen[l.ID] = true
		waiting = append(waiting, l.ID)
		d.reports.add(reportedLog{LogReport: l, broker: c.BrokerID, brokerEpoch: c.BrokerEpoch, since: d.now})
		if len(UnprovenReplicas{d.img}.Of(l.ID.Topic, p)) == 0 {
			continue
		}
		t, _ := d.img.TopicByID(l.ID.Topic)
		if logs := e.comparison(t.ID, p); logs.sufficient(e, rulesOf(d.img, d.defaults, t)) && !logs.expectsMore(d, e) {
			logs.proveBest(d)
		}
	}
	if err := d.applyEmitted(); err != nil {
		return err
	}
	e = d.election()
	for _, id := range waiting {
		t, _ := d.img.TopicByID(id.Topic)
		if next := e.changed(t.Partitions[id.Partition], rulesOf(d.img, d.defaults, t)); next != nil {
			d.emit(&PartitionChanged{Topic: t.ID, Partition: *next})
		}
	}
	return nil
}

func (r logReports) add(l reportedLog) {
	if r[l.ID] == nil {
		r[l.ID] = map[int32]reportedLog{}
	}
	if old, ok := r[l.ID][l.broker]; ok && !old.awaited && old.LeaderEpoch == l.LeaderEpoch && old.brokerEpoch == l.brokerEpoch {
		l.since = old.since
	}
	r[l.ID][l.broker] = l
}

// forget drops the reports of the partitions that events delete or give a leader.
func (r logReports) forget(before *Image, events []Event) {
	for _, e := range events {
		switch e := e.(type) {
		case *PartitionChanged:
			if e.Partition.Leader != NoLeader {
				delete(r, kafkaproto.TopicPartition{Topic: e.Topic, Partition: e.Partition.ID})
			}
		case *TopicDeleted:
			if t, ok := before.TopicByID(e.ID); ok {
				for _, p := range t.Partitions {
					delete(r, kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID})
				}
			}
		}
	}
}

// comparison has the valid reports for one partition.
type comparison struct {
	topic      kafkaproto.TopicID
	partition  *Partition
	usable     []reportedLog
	trusted    []reportedLog // the usable candidates that are not stale
	witnesses  []int32
	stale      bool      // a usable candidate is stale
	proven     bool      // a candidate needs no comparison, and leads as soon as it is unfenced
	unusable   []int32   // candidates
	missing    []int32   // registered replicas without a report
	lastJoined time.Time // when the most recent of the replicas began to report
}

func (e election) comparison(topic kafkaproto.TopicID, p *Partition) comparison {
	c := comparison{topic: topic, partition: p}
	reports := e.reports[kafkaproto.TopicPartition{Topic: topic, Partition: p.ID}]
	for _, r := range p.Replicas {
		b, registered := e.img.Broker(r)
		if !registered {
			continue
		}
		l, ok := reports[r]
		if !ok || l.awaited || !l.current(p, b) || !e.running(r) {
			c.missing = append(c.missing, r)
			continue
		}
		if l.since.After(c.lastJoined) {
			c.lastJoined = l.since
		}
		c.add(l, UnprovenReplicas{e.img}.mark(topic, p, r))
	}
	return c
}

func (c *comparison) add(l reportedLog, mark replicaMark) {
	candidate := c.isCandidate(l.broker)
	c.proven = c.proven || candidate && !mark.unproven()
	if l.Unusable {
		if candidate {
			c.unusable = append(c.unusable, l.broker)
		}
		return
	}
	c.usable = append(c.usable, l)
	switch {
	case candidate && mark == markStale:
		c.stale = true
	case candidate:
		c.trusted = append(c.trusted, l)
	case mark == markWitness:
		c.witnesses = append(c.witnesses, l.broker)
	}
}

func (c *comparison) isCandidate(broker int32) bool {
	return slices.Contains(c.partition.candidates(), broker)
}

// corroborated reports whether the best log is complete even if one disk was rolled back.
func (c *comparison) corroborated() bool {
	return len(c.trusted) > 0 && len(c.trusted)+len(c.witnesses) >= 2
}

// sufficient reports whether the partition can do without the missing reports.
func (c *comparison) sufficient(e election, rules topicRules) bool {
	switch {
	case c.proven:
		return false
	case c.corroborated() || rules.unclean:
		return true
	case len(c.trusted) == 0 && c.stale:
		return len(c.missing) == 0
	case slices.ContainsFunc(c.trusted, func(l reportedLog) bool { return e.trustedAlone(c.partition, rules, l.broker) }):
		return true
	}
	return !slices.ContainsFunc(c.missing, c.isCandidate)
}

func (d Defaults) trustsCrashedReplicas(img *Image) bool {
	if trust, err := strconv.ParseBool(img.Config(BrokerConfig, "")[TrustCrashedReplicas]); err == nil {
		return trust
	}
	return d.TrustCrashedReplicas
}

// trustedAlone reports whether a candidate that has crashed may lead although other candidates are down.
func (e election) trustedAlone(p *Partition, rules topicRules, broker int32) bool {
	shrinksToOne := rules.minISR == 1 || e.img.Features()[EligibleReplicas] == 0
	return e.defaults.trustsCrashedReplicas(e.img) || shrinksToOne && slices.Contains(p.LastKnownELR, broker)
}

// expectsMore reports whether another report is worth a short wait. Brokers of older releases send none.
func (c *comparison) expectsMore(d *decision, e election) bool {
	if len(c.missing) > 0 && !c.corroborated() && d.now.Sub(d.activeSince) < coldStartWait {
		return true
	}
	return d.now.Sub(c.lastJoined) < d.sessionTimeout() && slices.ContainsFunc(c.missing, e.running)
}

// best returns the replicas with the most complete log: several candidates if their logs are equal, or one other replica.
func (c *comparison) best() (brokers []int32) {
	if len(c.trusted) == 0 && !c.stale {
		return c.unusable // the disk may only be unmounted, so replacing it takes an unclean election
	}
	contenders := c.usable
	if len(c.trusted) > 0 {
		reference := slices.MaxFunc(c.trusted, compareLogs)
		contenders = slices.DeleteFunc(slices.Clone(c.usable), func(l reportedLog) bool {
			witness := len(c.trusted) == 1 && slices.Contains(c.witnesses, l.broker) // two candidates need no witness
			return l.broker != reference.broker && !l.contains(reference) && !l.supersedes(reference, witness)
		})
	}
	winner := slices.MaxFunc(contenders, compareLogs)
	for _, l := range contenders {
		if c.isCandidate(l.broker) && compareLogs(l, winner) == 0 {
			brokers = append(brokers, l.broker)
		}
	}
	if brokers == nil {
		return []int32{winner.broker}
	}
	return brokers
}

// proveBest makes the best replicas candidates without a mark.
func (c *comparison) proveBest(d *decision) {
	for _, r := range c.best() {
		if c.isCandidate(r) {
			d.emit(removeMark(c.topic, c.partition, r))
			continue
		}
		next := *c.partition
		next.ELR = append(slices.Clone(next.ELR), r)
		next.PartitionEpoch++
		d.emit(&PartitionChanged{Topic: c.topic, Partition: next})
	}
}

// running reports whether the controller has heard from a broker that is starting or serving.
func (e election) running(id int32) bool {
	b, ok := e.img.Broker(id)
	return ok && !b.ShuttingDown && e.alive[id] && !e.sessions[id].wantsFenced
}
