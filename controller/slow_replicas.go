package controller

import (
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
)

// A broker reports the replicas on a disk that syncs far more slowly than its peers' (partition/slow_disks.go). The controller marks them
// and moves their leaderships. It does not change an ISR: each leader reads the marks, and removes a slow follower where it can spare it
// (replication.View.Slow). A mark never makes a replica ineligible, it only makes elections prefer others. So a wrong or outdated mark
// can cost neither records nor availability.
//
// The marks are private configs, which every release replays; an older controller or leader ignores them. Each names the broker epoch
// in which it was set, and is void in any other, because the next process may run a release that would never remove it.

type slowMark string

const (
	notSlow slowMark = ""
	// markSlow: the replica is on a slow disk.
	markSlow slowMark = "slow"
	// markResigned: it is, and has given up the leadership for which it is the preferred replica.
	markResigned slowMark = "resigned"
	// markReturning: its disk has recovered, and it gets that leadership back once it is in the ISR.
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

// ReportSlowReplicas lists all replicas of a broker that are on slow disks, and so replaces its previous report. The broker repeats it
// while SlowReplicas.Outdated. Answered with nil.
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
	for _, e := range (SlowReplicas{d.img}).changes(c) {
		d.emit(e)
	}
	return nil
}

// SlowReplicas tells which replicas of an image are on slow disks.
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
func (s SlowReplicas) Outdated(c ReportSlowReplicas) bool { return len(s.changes(c)) > 0 }

// Of returns the slow replicas of a partition. One that a reassignment is adding does not count, because the reassignment can only end
// after it has joined the ISR.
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

// changes returns the events that a report causes.
func (s SlowReplicas) changes(c ReportSlowReplicas) (events []Event) {
	listed := make(map[kafkaproto.TopicPartition]bool, len(c.Partitions))
	for _, id := range c.Partitions {
		listed[id] = true
	}
	drained := s.Image.takesNoLeaders()
	marks := map[string]slowReplica{}
	for t := range s.Image.Topics() {
		for _, p := range t.Partitions {
			if !slices.Contains(p.Replicas, c.BrokerID) {
				continue
			}
			mark, leader := s.next(t.ID, p, c.BrokerID, listed[kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}], drained)
			if mark != notSlow {
				marks[replicaKey(t.ID, p)] = slowReplica{mark, c.BrokerEpoch}
			}
			if leader != p.Leader {
				n := *p
				n.Leader = leader
				n.LeaderEpoch++
				n.PartitionEpoch++
				events = append(events, &PartitionChanged{Topic: t.ID, Partition: n})
			}
		}
	}
	return append(events, slowReplicaField.replaceAll(s.Image, brokerResource(c.BrokerID), marks)...)
}

// next returns the mark of a broker's replica and the partition's leader after a report.
func (s SlowReplicas) next(topic kafkaproto.TopicID, p *Partition, broker int32, slow bool, drained map[int32]bool) (slowMark, int32) {
	mayLead := func(r int32) bool { return p.inSync(r) && s.Image.Active(r) && !drained[r] }
	leader := p.Leader
	if slow && leader == broker {
		if i := slices.IndexFunc(p.Replicas, func(r int32) bool { return r != broker && mayLead(r) && !s.has(topic, p, r) }); i >= 0 {
			leader = p.Replicas[i]
		}
	}
	old := s.mark(topic, p, broker)
	owed := p.Replicas[0] == broker && leader != broker && (p.Leader == broker || old == markResigned || old == markReturning)
	switch {
	case slow && owed:
		return markResigned, leader
	case slow:
		return markSlow, leader
	case owed && mayLead(broker):
		return notSlow, broker
	case owed && !drained[broker]:
		return markReturning, leader
	}
	return notSlow, leader
}

// avoids reports whether a replica should lead only if no other can.
func (e election) avoids(topic kafkaproto.TopicID, p *Partition, broker int32) bool {
	return e.drained[broker] || SlowReplicas{e.img}.has(topic, p, broker)
}
