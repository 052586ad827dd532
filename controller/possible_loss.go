package controller

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// An election that may lose acknowledged records says so in the metadata, in the decision that settles it. Health, the metric of unclean
// elections and a leader's wait for the object store all follow from that record. A failover has none, although it can lose the last acks=1
// records, because nothing shows whether there were any.

// LossCause says why an election may have lost records. Its text is stored.
type LossCause string

// The causes.
const (
	// LossUnsynced means that all compared replicas had crashed with unsynced records. None can know whether it has lost any.
	LossUnsynced LossCause = "unsynced"
	// LossUnclean means that the election did without a replica that may have more committed records, or that its log is an older copy.
	LossUnclean LossCause = "unclean"
	// LossHandover means that a leader had to go before any follower had fetched all its acks=1 records, or has not returned in time.
	LossHandover LossCause = "handover"
)

// PossibleLoss records the latest election of a partition that may have lost acknowledged records.
type PossibleLoss struct {
	At    time.Time
	From  kafkaproto.Offset // the end of the elected log, or -1 if it is unknown; lost records had offsets from here on
	Cause LossCause
}

// Release 0.7.0 neither writes nor reads the cause.
var possibleLossCodec = fieldCodec[PossibleLoss]{
	format: func(l PossibleLoss) string { return fmt.Sprintf("%d %d %s", l.At.UnixMilli(), l.From, l.Cause) },
	parse: func(text string) (l PossibleLoss, ok bool) {
		var millis int64
		fields, _ := fmt.Sscanf(text, "%d %d %s", &millis, &l.From, &l.Cause)
		l.At = time.UnixMilli(millis).UTC()
		l.Cause = cmp.Or(l.Cause, LossUnsynced)
		return l, fields >= 2
	},
}

func possibleLossOf(id kafkaproto.PartitionID) privateField[PossibleLoss] {
	return possibleLossField.withKey(strconv.Itoa(int(id)))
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

// NewLosses returns the records that differ from those of an earlier image.
func (u UnprovenReplicas) NewLosses(before *Image) map[kafkaproto.TopicPartition]PossibleLoss {
	added := map[kafkaproto.TopicPartition]PossibleLoss{}
	for name := range u.Image.ConfigNames(possibleLossConfig) {
		topic, _ := kafkaproto.ParseTopicID(name) // recordLoss has formatted it
		known := before.Config(possibleLossConfig, name)
		for key, text := range u.Image.Config(possibleLossConfig, name) {
			if id, err := strconv.Atoi(key); err == nil && known[key] != text {
				added[kafkaproto.TopicPartition{Topic: topic, Partition: kafkaproto.PartitionID(id)}] = possibleLossField.decode(text)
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
	d.emit(possibleLossOf(p.ID).set(topic.String(), PossibleLoss{At: d.now, From: from, Cause: cause}))
	if t, ok := d.img.TopicByID(topic); ok && cause == LossUnclean {
		d.recordRewind(t, p)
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
	case cause != "", c.best >= standingCrashed:
		return cause
	case c.best == standingStale, c.longestIsCorrupt():
		return LossUnclean
	case c.best == standingUnsynced && !protected:
		return LossUnsynced
	}
	return ""
}

// uncleanChoice is a leader that may lack acknowledged records.
type uncleanChoice struct {
	leader int32
	end    kafkaproto.Offset
	cause  LossCause
}

// noteUncleanChoice is called with the result of an unclean election, which the decision may still discard.
func (e election) noteUncleanChoice(rules topicRules, p *Partition, leader int32) {
	if leader == NoLeader {
		return
	}
	choice := uncleanChoice{leader, kafkaproto.NoOffset, LossUnclean}
	if e.standing(rules.topic, p, leader) >= standingCrashed {
		rules.unclean = false
		choice.cause = e.defaults.outageOf(e.img, rules, p, e.up).lossIfIgnored(e.forced)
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
			d.recordLoss(e.Topic, &e.Partition, choice.cause, choice.end)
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
		if stored, ok := field.lookup(d.img.Config(possibleLossConfig, l.ID.Topic.String())); ok && stored.At.Equal(l.At) {
			d.emit(field.remove(l.ID.Topic.String()))
		}
	}
	return nil
}
