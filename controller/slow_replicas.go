package controller

import (
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
)

// slowMark is the state of a replica on a slow disk.
//
// A broker reports the replicas on a disk that syncs far more slowly than its peers' disks (partition/slow_disks.go).
// The controller marks them and moves their leaderships. It does not change any ISR: each leader reads the marks, and
// removes a slow follower if enough other members remain (replication.View.Slow). A mark never makes a replica
// ineligible; elections only prefer others. So a wrong or outdated mark cannot cost records or availability.
//
// The marks are private metadata, which every release replays. An older controller or leader ignores them. Each mark is
// valid only in the broker epoch in which it was set, because the next process may run a release that would never
// remove it.
type slowMark string

const (
	notSlow slowMark = ""
	// markSlow means that the replica is on a slow disk.
	markSlow slowMark = "slow"
	// markResigned is markSlow for a preferred replica that has given up its leadership.
	markResigned slowMark = "resigned"
	// markReturning means that the disk of a resigned replica has recovered. The replica leads again once it is in the
	// ISR.
	markReturning slowMark = "returning"
)

// slowReplica is the stored form of a mark.
type slowReplica struct {
	mark        slowMark
	brokerEpoch int64
}

var slowReplicaCodec = fieldCodec[slowReplica]{
	format: func(s slowReplica) string { return string(s.mark) + " " + strconv.FormatInt(s.brokerEpoch, 10) },
	parse: func(text string) (slowReplica, bool) {
		word, number, _ := strings.Cut(text, " ")
		mark := slowMark(word)
		epoch, err := strconv.ParseInt(number, 10, 64)
		return slowReplica{mark, epoch}, err == nil && (mark == markSlow || mark == markResigned || mark == markReturning)
	},
}

// ReportSlowReplicas lists all replicas of a broker that are on slow disks, and replaces its previous report. The
// broker repeats it while SlowReplicas.Outdated is true. The result is nil.
//
// Errors: STALE_BROKER_EPOCH, BROKER_ID_NOT_REGISTERED.
type ReportSlowReplicas struct {
	BrokerID    int32
	BrokerEpoch int64
	Partitions  []kafkaproto.TopicPartition
}

func (ReportSlowReplicas) command() {}

func (c *ReportSlowReplicas) code(w *coder) {
	w.int32(&c.BrokerID)
	w.int64(&c.BrokerEpoch)
	sliceOf(w, &c.Partitions, codeTopicPartition)
}

func (c ReportSlowReplicas) decide(d *decision) error {
	if _, err := d.knownBroker(c.BrokerID, c.BrokerEpoch); err != nil {
		return err
	}
	marks, moves := SlowReplicas{d.img}.changes(c)
	d.emit(marks...)
	if err := d.applyEmitted(); err != nil {
		return err
	}
	e := d.election()
	for _, id := range moves {
		t, _ := d.img.TopicByID(id.Topic)
		p := t.Partitions[id.Partition]
		cause := causePreferred
		if p.Leader == c.BrokerID {
			cause = causeSlowDisk
		}
		d.changeLeader(e, t, p, cause)
	}
	return nil
}

// SlowReplicas is a view of the slow-disk marks in an image.
type SlowReplicas struct{ Image *Image }

// Exist reports cheaply whether any replica may be slow.
func (s SlowReplicas) Exist() bool {
	for range s.Image.ConfigNames(slowReplicasConfig) {
		return true
	}
	return false
}

// Changed reports whether the marks may be among the changes.
func (SlowReplicas) Changed(c Changes) bool { return c.ConfigsOf(slowReplicasConfig) }

// Marked reports whether a broker has marks, which its reports must remove.
func (s SlowReplicas) Marked(broker int32) bool {
	return len(s.Image.Config(slowReplicasConfig, brokerResource(broker))) > 0
}

// Outdated reports whether the controller would act on a report.
func (s SlowReplicas) Outdated(c ReportSlowReplicas) bool {
	marks, moves := s.changes(c)
	return len(marks)+len(moves) > 0
}

// Of returns the slow replicas of a partition. It omits those that a reassignment is adding, because the reassignment
// can complete only after they have joined the ISR.
func (s SlowReplicas) Of(topic kafkaproto.TopicID, p *Partition) []int32 {
	if !s.Exist() {
		return nil
	}
	return removeIf(p.Replicas, func(r int32) bool { return !s.has(topic, p, r) || slices.Contains(p.Adding, r) })
}

func (s SlowReplicas) has(topic kafkaproto.TopicID, p *Partition, broker int32) bool {
	m := s.mark(topic, p, broker)
	return m == markSlow || m == markResigned
}

func (s SlowReplicas) mark(topic kafkaproto.TopicID, p *Partition, broker int32) slowMark {
	stored, ok := slowReplicaField.ofReplica(s.Image, topic, p, broker)
	if !ok {
		return notSlow
	}
	if b, ok := s.Image.Broker(broker); !ok || b.Epoch != stored.brokerEpoch {
		return notSlow
	}
	return stored.mark
}

// changes returns the events that update the marks after a report, and the partitions whose leadership should leave or return to the broker.
func (s SlowReplicas) changes(c ReportSlowReplicas) (_ []Event, moves []kafkaproto.TopicPartition) {
	listed := make(map[kafkaproto.TopicPartition]bool, len(c.Partitions))
	for _, id := range c.Partitions {
		listed[id] = true
	}
	drained := s.Image.avoidedLeaders()
	marks := map[string]slowReplica{}
	for t := range s.Image.Topics() {
		for _, p := range t.Partitions {
			if !slices.Contains(p.Replicas, c.BrokerID) {
				continue
			}
			id := kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}
			mark, move := s.next(t.ID, p, c.BrokerID, listed[id], drained)
			if mark != notSlow {
				marks[replicaKey(t.ID, p)] = slowReplica{mark, c.BrokerEpoch}
			}
			if move {
				moves = append(moves, id)
			}
		}
	}
	return slowReplicaField.replaceAll(s.Image, brokerResource(c.BrokerID), marks), moves
}

// next returns the mark of a broker's replica after a report, and whether the leadership should move.
func (s SlowReplicas) next(topic kafkaproto.TopicID, p *Partition, broker int32, slow bool, drained map[int32]bool) (_ slowMark, move bool) {
	mayLead := func(r int32) bool { return p.inSync(r) && s.Image.Active(r) && !drained[r] }
	resigns := slow && p.Leader == broker && slices.ContainsFunc(p.Replicas, func(r int32) bool { return r != broker && mayLead(r) && !s.has(topic, p, r) })
	old := s.mark(topic, p, broker)
	// The leadership must return to this broker if it is the preferred replica, and gives it up now or has done so earlier
	// because of its disk.
	leadershipOwed := p.Replicas[0] == broker && (resigns || p.Leader != broker && (old == markResigned || old == markReturning))
	switch {
	case slow && leadershipOwed:
		return markResigned, resigns
	case slow:
		return markSlow, resigns
	case leadershipOwed && !drained[broker]:
		return markReturning, mayLead(broker)
	}
	return notSlow, false
}

// avoids reports whether a replica should lead only if no other can.
func (e election) avoids(topic kafkaproto.TopicID, p *Partition, broker int32) bool {
	return e.drained[broker] || SlowReplicas{e.img}.has(topic, p, broker)
}
