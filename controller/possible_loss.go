package controller

import (
	"slices"
	"strconv"
	"time"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// An election that may lose acknowledged records says so in the metadata, in the decision that settles it. Health, the metric of unclean
// elections and a leader's wait for the object store all follow from that record. If the election did without replicas that are down, the
// record is provisional: it is withdrawn once they have all returned with nothing to truncate. A failover within the ISR has a record only
// when the former leader returns and truncates acks=1 records. Claims tell both (ack_claims.go).

// LossCause says why an election may have lost records. Its text is stored.
type LossCause string

// The causes.
const (
	// LossUnsynced means that all compared replicas had crashed with unsynced records. None can know whether it has lost any.
	LossUnsynced LossCause = "unsynced"
	// LossUnclean means that the election did without a replica that may have more committed records, or that its log is an older copy.
	LossUnclean LossCause = "unclean"
	// LossHandover means that a leader was replaced before its successor had fetched all its acks=1 records, or has not returned in time.
	LossHandover LossCause = "handover"
)

// PossibleLoss sums up the elections of a partition that may have lost acknowledged records, since the last dismissal.
type PossibleLoss struct {
	At    time.Time         // of the latest one
	From  kafkaproto.Offset // the lowest end of an elected log, or -1 if one is unknown; lost records had offsets from here on
	Cause LossCause         // the worst one
}

func possibleLossOf(id kafkaproto.PartitionID) privateField[storedLoss] {
	return storedLossField.withKey(strconv.Itoa(int(id)))
}

// PossibleLosses returns the records of a topic, by partition.
func (u UnprovenReplicas) PossibleLosses(topic kafkaproto.TopicID) map[kafkaproto.PartitionID]PossibleLoss {
	records := u.Image.Config(possibleLossConfig, topic.String())
	if len(records) == 0 {
		return nil
	}
	losses := make(map[kafkaproto.PartitionID]PossibleLoss, len(records))
	for key, text := range records {
		if id, err := strconv.Atoi(key); err == nil {
			losses[kafkaproto.PartitionID(id)] = possibleLossField.decode(text)
		}
	}
	return losses
}

// NewLosses returns the records to which an election has added since an earlier image, each with the cause of that election.
func (u UnprovenReplicas) NewLosses(before *Image) map[kafkaproto.TopicPartition]PossibleLoss {
	added := map[kafkaproto.TopicPartition]PossibleLoss{}
	for name := range u.Image.ConfigNames(possibleLossConfig) {
		topic, _ := kafkaproto.ParseTopicID(name) // recordLoss has formatted it
		known := before.Config(possibleLossConfig, name)
		for key, text := range u.Image.Config(possibleLossConfig, name) {
			id, err := strconv.Atoi(key)
			if err != nil || known[key] == text {
				continue
			}
			if stored := storedLossField.decode(text); stored.latest != amended {
				l := stored.total()
				l.Cause = stored.latest
				added[kafkaproto.TopicPartition{Topic: topic, Partition: kafkaproto.PartitionID(id)}] = l
			}
		}
	}
	return added
}

// LossesChanged reports whether the records may be among the changes.
func (UnprovenReplicas) LossesChanged(c Changes) bool { return c.ConfigsOf(possibleLossConfig) }

// recordLoss emits the record for a partition whose next or new leader has an epoch of at least p.LeaderEpoch. The object store has only
// committed and synced records, so only LossUnclean can have given up some of those (rewinds.go).
func (d *decision) recordLoss(topic kafkaproto.TopicID, p *Partition, cause LossCause, from kafkaproto.Offset) {
	d.recordLossUnlessKept(topic, p, cause, from, nil)
}

// recordLossUnlessKept is recordLoss for a loss that the awaited replicas can rule out. It gives each a claim, so that it will say.
func (d *decision) recordLossUnlessKept(topic kafkaproto.TopicID, p *Partition, cause LossCause, from kafkaproto.Offset, awaited []int32) {
	id := kafkaproto.TopicPartition{Topic: topic, Partition: p.ID}
	silent := func(r int32) bool {
		return !slices.Contains(p.Replicas, r) || (d.defaults.ReturnWait == 0 && !d.img.opensClaims(r))
	}
	if slices.ContainsFunc(awaited, silent) {
		awaited = nil
	}
	var refs []claimRef
	for _, r := range awaited {
		c, claimed := d.storedClaims(topic, p)[r]
		if !claimed {
			c = ackClaim{epoch: p.LeaderEpoch, log: logIntact, assumed: true}
			if p.isProtector(r) {
				c.log = logUnsynced
			}
		}
		c.scope = scopeReported
		refs = append(refs, claimRef{r, c.epoch})
		d.setClaim(topic, p, r, c)
	}
	d.storeLoss(id, d.storedLoss(id).with(PossibleLoss{At: d.now, From: from, Cause: cause}, refs))
	if t, ok := d.img.TopicByID(topic); ok && cause == LossUnclean {
		d.recordRewind(t, p)
	}
}

// withdrawLoss is called when the records that a replica has had under a claim have survived.
func (d *decision) withdrawLoss(id kafkaproto.TopicPartition, broker int32, c ackClaim) {
	ref := claimRef{broker, c.epoch}
	if l := d.storedLoss(id); c.log != logSuspect && slices.Contains(l.awaited, ref) && !planted.Is(planted.LossNeverWithdrawn) {
		d.storeLoss(id, l.without(ref))
	}
}

// confirmLoss is called when they have not. The logs may diverge before the end of the elected one. A dismissed loss stays dismissed.
func (d *decision) confirmLoss(id kafkaproto.TopicPartition, broker int32, c ackClaim, from kafkaproto.Offset) {
	l := d.storedLoss(id)
	if !slices.Contains(l.awaited, claimRef{broker, c.epoch}) {
		return
	}
	if from < l.provisional.From || (l.provisional.From == kafkaproto.NoOffset && len(l.awaited) == 1) {
		l.provisional.From = from
	}
	l.final = l.final.merge(l.provisional)
	d.storeLoss(id, l.without(claimRef{broker, c.epoch}))
}

// storedLoss returns the record of a partition, with the changes of this decision. It is zero if there is none.
func (d *decision) storedLoss(id kafkaproto.TopicPartition) storedLoss {
	if l, changed := d.losses[id]; changed {
		return l
	}
	return possibleLossOf(id.Partition).get(d.img, id.Topic.String())
}

func (d *decision) storeLoss(id kafkaproto.TopicPartition, l storedLoss) {
	d.losses[id] = l
	if field := possibleLossOf(id.Partition); l.total().Cause == "" {
		d.emit(field.remove(id.Topic.String()))
	} else {
		d.emit(field.set(id.Topic.String(), l))
	}
}

// lossIfIgnored returns what an election risks if it ends an outage without the awaited replicas. Only an operator's election counts the
// chance of a snapshot: a topic that allows unclean elections would otherwise report a loss after every crash of all its replicas.
func (o Outage) lossIfIgnored(forced bool) LossCause {
	switch {
	case o.Reason == AwaitsLastLeader:
		return LossHandover
	case o.Reason == Electing, o.Temporary, o.Reason == AwaitsSecondLog && !forced:
		return ""
	}
	return LossUnclean
}

// possibleLoss returns why the winner of a comparison may lack acknowledged records, or "".
func (c *logComparison) possibleLoss(d Defaults, rules topicRules) LossCause {
	rules.unclean = false
	// A witness has lost nothing. As a protector, it has every record that was committed without a sync.
	protected := !c.lacksProtectors && slices.ContainsFunc(c.witnesses, c.partition.isProtector)
	switch cause := c.outage(d, rules).lossIfIgnored(false); {
	case cause != "":
		return cause
	case c.best >= standingCrashed:
		if slices.ContainsFunc(c.missingClaimants(), func(r int32) bool { return !c.claims[r].assumed }) {
			return LossHandover
		}
	case c.best == standingStale, c.longestIsCorrupt():
		return LossUnclean
	case c.best == standingUnsynced && !protected:
		return LossUnsynced
	}
	return ""
}

// uncleanChoice is a leader that may lack acknowledged records.
type uncleanChoice struct {
	leader  int32
	end     kafkaproto.Offset
	cause   LossCause
	awaited []int32 // the replicas that can rule the loss out
}

// noteUncleanChoice is called with the result of an unclean election, which the decision may still discard.
func (e election) noteUncleanChoice(rules topicRules, p *Partition, leader int32) {
	if leader == NoLeader {
		return
	}
	choice := uncleanChoice{leader: leader, end: kafkaproto.NoOffset, cause: LossUnclean}
	rules.unclean = false
	o := e.defaults.outageOf(e.claims(), rules, p, e.up)
	if e.standing(rules.topic, p, leader) >= standingCrashed {
		choice.cause = o.lossIfIgnored(e.forced)
	}
	doubtful := func(r int32) bool {
		return e.standing(rules.topic, p, r) < standingCrashed || e.offline(rules.topic, p, r)
	}
	if len(o.Lost) == 0 && !slices.ContainsFunc(o.Awaited, doubtful) {
		choice.awaited = o.Awaited
	}
	if l, ok := e.currentReport(rules.topic, p, leader); ok {
		choice.end = l.End
	}
	if choice.cause != "" {
		e.uncleanChoices[kafkaproto.TopicPartition{Topic: rules.topic, Partition: p.ID}] = choice
	}
}

// recordUncleanElections records the unclean choices that the decision has emitted.
func (d *decision) recordUncleanElections() {
	for _, event := range d.events {
		e, ok := event.(*PartitionChanged)
		if !ok {
			continue
		}
		id := kafkaproto.TopicPartition{Topic: e.Topic, Partition: e.Partition.ID}
		if choice, chosen := d.uncleanChoices[id]; chosen && choice.leader == e.Partition.Leader {
			delete(d.uncleanChoices, id)
			d.recordLossUnlessKept(e.Topic, &e.Partition, choice.cause, choice.end, choice.awaited)
		}
		d.endRewind(id, &e.Partition)
	}
}

// DismissLosses removes records of possible losses. A record that is not the named one stays, so that a later loss is never dismissed
// unseen. The result is nil.
type DismissLosses struct{ Losses []DismissedLoss }

// DismissedLoss names a record.
type DismissedLoss struct {
	ID kafkaproto.TopicPartition
	At time.Time
}

func (DismissLosses) command() {}

func (v *DismissLosses) code(c *coder) {
	sliceOf(c, &v.Losses, func(c *coder, l *DismissedLoss) {
		codeTopicPartition(c, &l.ID)
		codeTime(c, &l.At)
	})
}

func (c DismissLosses) decide(d *decision) error {
	if len(c.Losses) > maxEventsPerRequest {
		return errTooManyChanges
	}
	for _, l := range c.Losses {
		field := possibleLossOf(l.ID.Partition)
		if stored, ok := field.lookup(d.img.Config(possibleLossConfig, l.ID.Topic.String())); ok && stored.total().At.Equal(l.At) {
			d.emit(field.remove(l.ID.Topic.String()))
		}
	}
	return nil
}
