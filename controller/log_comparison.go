package controller

import (
	"cmp"
	"slices"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// Log comparison chooses the leader of a partition whose running candidates are all unproven (standing.go). Kafka has
// no counterpart, although the unclean recovery that KIP-966 proposes is similar.
//
//  1. The partition has no leader, so its logs do not change.
//  2. Each running replica reports its log's offsets and leader epochs (ReportLogs).
//  3. When it has enough reports (mustWait), the controller finds the most complete log
//     (bestReplicas).
//  4. The controller removes that replica's mark, or adds it to the ELR if it is not a candidate (proveBest). An
//     ordinary election follows.
//
// Every candidate and every witness has all committed records, unless its disk was rolled back to a snapshot. Two of
// them therefore tolerate one rollback, and the comparison waits for no more than two. A sole candidate has to be
// trusted, unless it is known to be stale.
//
// Candidates can be ranked by last leader epoch and log end offset (compareLogs). Other replicas cannot: a former
// leader may have uncommitted records of a high epoch in place of older records that were committed later. Such a
// replica wins only if its log contains the best candidate's, which is safe after any history (contains), or if it
// proves that the rest of the candidate's log was never committed (supersedes).

// MaxReportedEpochs limits LogReport.Epochs.
const MaxReportedEpochs = 16

// coldStartWait is how long a new controller waits for stopped brokers to register before it trusts a single log.
const coldStartWait = 3 * time.Second

// ReportLogs describes a broker's replicas of leaderless partitions, and the offline replicas of those that it leads
// (offline_replicas.go). The controller keeps the reports only in memory, so the broker repeats them. A report also
// confirms that the broker is running, so brokers send an empty one when another broker is fenced (silent_brokers.go).
// The result is nil.
//
// Errors: STALE_BROKER_EPOCH, BROKER_ID_NOT_REGISTERED.
type ReportLogs struct {
	BrokerID    int32
	BrokerEpoch int64
	Logs        []LogReport
}

func (ReportLogs) command() {}

// LogReport describes the log of one replica. Start and End are its log start offset and log end offset.
type LogReport struct {
	ID          kafkaproto.TopicPartition
	LeaderEpoch kafkaproto.LeaderEpoch // the partition's current epoch
	// Unusable is set if the log is offline or has corrupt ranges. The remaining fields are set only in the second case.
	Unusable   bool
	Start, End kafkaproto.Offset
	Epochs     []EpochEnd // newest first, starting with the epoch of the last record

	HighWatermark kafkaproto.Offset // may be far too low after a crash
}

// EpochEnd is the end offset (exclusive) of a leader epoch in a log.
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
	awaited     bool      // a placeholder without a report; since is when an unclean election began to wait
}

// current reports whether l still describes the log: there has been no leader since the report, and the broker has not
// restarted.
func (l reportedLog) current(p *Partition, b *Broker) bool {
	return l.LeaderEpoch == p.LeaderEpoch && l.brokerEpoch == b.Epoch
}

// logReports holds the latest report of each replica, by partition and broker ID.
type logReports map[kafkaproto.TopicPartition]map[int32]reportedLog

// currentReport returns the report of a broker's replica, if there is one that still describes its log.
func (e election) currentReport(topic kafkaproto.TopicID, p *Partition, broker int32) (reportedLog, bool) {
	l, reported := e.reports[kafkaproto.TopicPartition{Topic: topic, Partition: p.ID}][broker]
	if !reported || l.awaited {
		return reportedLog{}, false
	}
	b, registered := e.img.Broker(broker)
	return l, registered && l.current(p, b)
}

// compareLogs orders logs from the least to the most complete: by the leader epoch of the last record, then by log end
// offset. Among logs that end alike, an intact one is more complete than one with corrupt ranges. The log start offset only
// breaks a remaining tie, so that deleted records stay deleted.
func compareLogs(a, b reportedLog) int {
	byEpoch := 0
	if len(a.Epochs) > 0 && len(b.Epochs) > 0 {
		byEpoch = cmp.Compare(a.Epochs[0].Epoch, b.Epochs[0].Epoch)
	}
	return cmp.Or(byEpoch, cmp.Compare(a.End, b.End), cmp.Compare(a.integrity(), b.integrity()), cmp.Compare(a.Start, b.Start))
}

// integrity is 1 for an intact log, and otherwise 0.
func (l reportedLog) integrity() int {
	if l.Unusable {
		return 0
	}
	return 1
}

// contains reports whether l continues the other log. Each replica runs retention by itself, so either may start earlier.
//
//   - If l has deleted all of other's offsets, no records can conflict.
//   - If other has deleted all its records, they were committed. l must know its own to be committed that far
//     (but see extendsCandidates).
//   - Otherwise l must have other's last leader epoch up to at least the same offset. Each epoch has one leader, so the
//     logs are then identical up to that offset. Followers use the same test to detect divergence (KIP-101, KIP-279).
//
// For example, if other ends with epoch 0 at offset 100, a log in which epoch 0 ends at 100 and epoch 1 at 200 contains
// it. A log in which epoch 0 ends at 99 does not, although it is longer: it has a different record at offset 99.
func (l reportedLog) contains(other reportedLog) bool {
	switch {
	case l.End < other.End:
		return false
	case l.Start >= other.End:
		return true
	case len(other.Epochs) == 0:
		return l.HighWatermark >= other.End
	}
	last := other.Epochs[0]
	for _, e := range l.Epochs {
		if e.Epoch <= last.Epoch {
			return e.Epoch == last.Epoch && e.End >= last.End
		}
	}
	// All epochs in l's report are later than other's last one. If the report is complete, the logs have diverged. If
	// it was capped, l is at least MaxReportedEpochs epochs ahead. No replica stays in sync while it misses that many,
	// so other is an old copy.
	return len(l.Epochs) >= MaxReportedEpochs
}

// supersedes reports whether l has records of a later leader epoch that have certainly replaced the end of the other
// log, which is the best candidate's. witness is set if l is a witness that counts as a second candidate.
//
// contains is not enough, because a disk snapshot may end with uncommitted records that the replica truncated
// afterwards. No intact log contains such a snapshot, so it would win and truncate the others. But a later epoch alone
// proves nothing either. Consider these logs:
//
//	offsets        0-98     99       100-199
//	other          epoch 0  epoch 0
//	l              epoch 0  epoch 1  epoch 1     laterEpochsStart = 99
//
// Two histories produce them. In both, broker 1 leads in epoch 0 and appends offset 99, which broker 2 does not fetch.
// Broker 2 then leads in epoch 1 and appends offsets 99 to 199.
//
//   - History A: broker 1 truncates offset 99 and follows, and offsets 99 to 199 are committed. Later its disk is
//     restored from a snapshot that was taken in epoch 0. l must win.
//   - History B: broker 2 fails before any follower has fetched from it. Broker 1 leads again in epoch 2, and commits
//     its own offset 99 without appending a record. other must win.
//
// So l must have a later last epoch, and needs one of three proofs against history B:
//
//   - witness: l was in the ISR until the outage, so it has all committed records, like a candidate. In history B,
//     broker 2 had left the ISR before offset 99 was committed, and a witness expires when that becomes possible.
//   - fromLastLeader: l's last record is from the epoch just before the current, leaderless one. That leader had all
//     committed records, so the records in which other differs from it were uncommitted, and no later leader can have
//     committed them. In history B, the last leader's epoch is 2, not 1.
//   - l.HighWatermark > laterEpochsStart: a record of the later epochs is committed, so other's records from that
//     offset on cannot be. In history B, the high watermark of broker 2 is at most 99. This proof would suffice if high
//     watermarks were exact, but after a crash they may be far too low.
func (l reportedLog) supersedes(other reportedLog, witness bool) bool {
	if len(l.Epochs) == 0 || len(other.Epochs) == 0 || l.Epochs[0].Epoch <= other.Epochs[0].Epoch {
		return false
	}
	// laterEpochsStart is the offset at which l's records of epochs after other's last one begin.
	laterEpochsStart := l.Start
	if i := slices.IndexFunc(l.Epochs, func(e EpochEnd) bool { return e.Epoch <= other.Epochs[0].Epoch }); i >= 0 {
		laterEpochsStart = l.Epochs[i].End
	}
	gap := l.LeaderEpoch - 1 - l.Epochs[0].Epoch
	fromLastLeader := gap >= 0 && gap%skippedEpochs == 0 // skipped epochs have had no other leader (lost_history.go)
	return witness || fromLastLeader || l.HighWatermark > laterEpochsStart
}

// decide stores the reports, and proves the best replica of each partition that now has enough of them. It then runs an
// election for each reported partition. That also ends a suspension, or an unclean election, that was waiting for this
// broker.
func (c ReportLogs) decide(d *decision) error {
	if _, err := d.knownBroker(c.BrokerID, c.BrokerEpoch); err != nil {
		return err
	}
	d.sessions.confirm(c.BrokerID, d.runningTime)
	d.emit(UnprovenReplicas{d.img}.expiredWitnesses(d.sessions, d.defaults)...)
	if err := d.applyEmitted(); err != nil {
		return err
	}
	if err := c.withdrawOffline(d); err != nil {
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
		d.reports.add(reportedLog{LogReport: l, broker: c.BrokerID, brokerEpoch: c.BrokerEpoch, since: d.runningTime})
		t, _ := d.img.TopicByID(l.ID.Topic)
		rules := rulesOf(d.img, d.defaults, t)
		if logs := e.gatherReports(t.ID, p); logs.best.unproven() && !logs.mustWait(d, e, rules) {
			logs.proveBest(d, rules)
		}
	}
	if err := d.applyEmitted(); err != nil {
		return err
	}
	e = d.election()
	for _, id := range waiting {
		t, _ := d.img.TopicByID(id.Topic)
		if next := e.nextState(t.Partitions[id.Partition], rulesOf(d.img, d.defaults, t)); next != nil {
			d.emit(&PartitionChanged{Topic: t.ID, Partition: *next})
		}
	}
	return nil
}

// add stores a report. A repeated report keeps the time of the first, so that repetitions do not extend the waits in
// mustWait.
func (r logReports) add(l reportedLog) {
	if r[l.ID] == nil {
		r[l.ID] = map[int32]reportedLog{}
	}
	if old, ok := r[l.ID][l.broker]; ok && !old.awaited && old.LeaderEpoch == l.LeaderEpoch && old.brokerEpoch == l.brokerEpoch {
		l.since = old.since
	}
	r[l.ID][l.broker] = l
}

// forget drops the reports of the partitions that the events delete or elect a leader for.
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

// logComparison holds the current reports for one partition, classified by the standing of each replica.
type logComparison struct {
	img       *Image
	topic     kafkaproto.TopicID
	partition *Partition
	standings map[int32]standing // of the replicas on registered brokers
	claims    ackClaims          // the relevant ones

	missing   []int32 // those of them that have no current report, are offline or are not running
	usable    []reportedLog
	corrupt   []reportedLog
	trusted   []reportedLog // the usable candidates whose logs are at worst unsynced
	witnesses []int32
	best      standing // among the usable logs and the proven candidates

	reliedOn        []int32 // if no usable candidate has all its records for certain, the replicas that may have them
	lacksProtectors bool    // see Image.lacksProtectors

	firstJoined, lastJoined time.Time // when the first candidate, and the last replica, sent its first report
}

func (e election) gatherReports(topic kafkaproto.TopicID, p *Partition) *logComparison {
	return newLogComparison(e.claims(), topic, p, func(r int32) (reportedLog, bool) {
		l, ok := e.currentReport(topic, p, r)
		return l, ok && !l.offline() && e.running(r)
	})
}

// newLogComparison classifies the replicas of a partition. Logs with corrupt ranges count as usable only if no trusted candidate is
// intact: they may then have the most records, which a shorter log must not replace.
func newLogComparison(rules claimRules, topic kafkaproto.TopicID, p *Partition, logOf func(broker int32) (reportedLog, bool)) *logComparison {
	img := rules.img
	c := &logComparison{img: img, topic: topic, partition: p, standings: map[int32]standing{}, claims: rules.of(topic, p)}
	for _, r := range p.Replicas {
		if _, registered := img.Broker(r); !registered {
			continue
		}
		c.standings[r] = img.standingOf(topic, p, r)
		if c.standings[r] == standingProven && !p.inSync(r) && rules.behind(p, c.claims, r, false) {
			c.standings[r] = standingBehind
		}
		l, ok := logOf(r)
		switch {
		case !ok:
			c.missing = append(c.missing, r)
			continue
		case l.Unusable && c.standings[r] != standingProven:
			c.corrupt = append(c.corrupt, l)
		default:
			c.add(l)
		}
		if l.since.After(c.lastJoined) {
			c.lastJoined = l.since
		}
		if c.standings[r].candidate() && (c.firstJoined.IsZero() || l.since.Before(c.firstJoined)) {
			c.firstJoined = l.since
		}
	}
	if len(c.trusted) == 0 {
		for _, l := range c.corrupt {
			c.add(l)
		}
	}
	if c.best < standingCrashed {
		c.reliedOn = removeIf(UnprovenReplicas{img}.ReliedOn(topic, p), func(r int32) bool {
			_, registered := c.standings[r]
			return !registered
		})
		c.lacksProtectors = img.lacksProtectors(topic, p)
	}
	return c
}

func (c *logComparison) add(l reportedLog) {
	s := c.standings[l.broker]
	c.usable = append(c.usable, l)
	c.best = max(c.best, s)
	if s >= standingUnsynced {
		c.trusted = append(c.trusted, l)
	} else if s == standingWitness {
		c.witnesses = append(c.witnesses, l.broker)
	}
}

func (c *logComparison) reported(broker int32) bool {
	_, registered := c.standings[broker]
	return registered && !slices.Contains(c.missing, broker)
}

// mustWait reports whether the comparison needs more reports. Besides those that outage names, it waits briefly in two cases:
//
//   - It would rely on a single crashed log, and the controller has just become active. The whole cluster may be starting,
//     so the missing brokers get coldStartWait to register.
//   - A running broker has not reported yet, so its report should arrive soon. The wait ends after a session timeout,
//     so that a broker which sends none cannot block the partition.
func (c *logComparison) mustWait(d *decision, e election, rules topicRules) bool {
	o := c.outage(d.defaults, rules)
	if o.Reason != Electing && (!o.Temporary || d.runningTime.Sub(c.firstJoined) < d.defaults.ReturnWait) || !rules.unclean && c.longestIsCorrupt() {
		return true
	}
	if len(c.missing) > 0 && c.best < standingBehind && !c.corroborated() && d.runningTime.Sub(d.activeSince) < coldStartWait {
		return true
	}
	expected := func(r int32) bool { return e.running(r) && !e.offline(c.topic, c.partition, r) }
	return d.runningTime.Sub(c.lastJoined) < d.sessionTimeout() && slices.ContainsFunc(c.missing, expected)
}

// bestReplicas returns the replicas with the most complete log: one or more candidates with equal logs, or else one
// other replica. It returns none if no candidate has a usable log: a candidate's disk may only be unmounted, so only an
// unclean election can replace it.
//
// Another replica competes only if its log contains or supersedes the reference. Without a reference, all usable logs compete.
func (c *logComparison) bestReplicas() (brokers []int32) {
	if !c.best.candidate() {
		return nil
	}
	contenders := c.usable
	if reference, ok := c.reference(); ok {
		contenders = slices.DeleteFunc(slices.Clone(c.usable), func(l reportedLog) bool {
			// Two trusted candidates corroborate each other, so a witness then needs the same proof as any other
			// replica.
			witness := len(c.trusted) == 1 && slices.Contains(c.witnesses, l.broker)
			continues := (l.contains(reference) || l.supersedes(reference, witness)) && !c.undoesDeletion(l, reference)
			return l.broker != reference.broker && !c.extendsCandidates(l, reference) && !continues
		})
	}
	winner := slices.MaxFunc(contenders, compareLogs)
	for _, l := range contenders {
		if c.standings[l.broker].candidate() && compareLogs(l, winner) == 0 {
			brokers = append(brokers, l.broker)
		}
	}
	if brokers == nil {
		return []int32{winner.broker}
	}
	return brokers
}

// undoesDeletion reports whether a log that no acknowledged record depends on starts before the reference. Its replica was out of sync, so it
// may have missed a DeleteRecords request.
func (c *logComparison) undoesDeletion(l, reference reportedLog) bool {
	_, claimed := c.claims[l.broker]
	needed := claimed || c.standings[l.broker] >= standingWitness || c.partition.ledLast(l.broker) || slices.Contains(c.reliedOn, l.broker)
	return l.Start < reference.Start && !needed
}

// reference returns the best log among the trusted candidates, or among those that cannot be snapshots if there are any. There is none
// if the candidates may have gone back to an earlier history: unlike a protector, a replica that never syncs can also lose a truncation.
func (c *logComparison) reference() (reportedLog, bool) {
	if len(c.trusted) == 0 || c.lacksProtectors {
		return reportedLog{}, false
	}
	logs := c.trusted
	if c.best >= standingBehind {
		logs = slices.DeleteFunc(slices.Clone(logs), func(l reportedLog) bool { return c.standings[l.broker] < standingBehind })
	}
	return slices.MaxFunc(logs, compareLogs), true
}

// proveBest makes the best replicas electable. It removes the mark of a candidate, and adds any other replica to the
// ELR.
func (c *logComparison) proveBest(d *decision, rules topicRules) {
	best := c.bestReplicas()
	if cause := c.possibleLoss(d.defaults, rules); cause != "" {
		winner := c.usable[slices.IndexFunc(c.usable, func(l reportedLog) bool { return l.broker == best[0] })]
		var awaited []int32
		if cause == LossHandover {
			awaited = c.missingClaimants()
		}
		d.recordLossUnlessKept(c.topic, c.partition, cause, winner.End, awaited)
	}
	d.awardClaims(c.topic, c.partition, c.claims, best)
	for _, r := range best {
		if c.standings[r].candidate() {
			if c.img.storedMark(c.topic, c.partition, r) != unmarked {
				d.emit(removeMark(c.topic, c.partition, r))
			}
			continue
		}
		next := *c.partition
		next.ELR = append(slices.Clone(next.ELR), r)
		if len(next.Protectors) > 0 && !next.isProtector(r) { // it may not have synced the log that it has reported
			next.Protectors = append(slices.Clone(next.Protectors), r)
		}
		next.PartitionEpoch++
		d.emit(&PartitionChanged{Topic: c.topic, Partition: next})
	}
}

// running reports whether a broker has an unexpired session and is starting or serving. Unlike an active broker, it may
// still be fenced.
func (e election) running(id int32) bool {
	b, ok := e.img.Broker(id)
	return ok && !b.ShuttingDown && e.alive[id] && !e.sessions[id].wantsFenced
}
