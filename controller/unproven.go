package controller

import (
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// A directory id does not prove that the directory's contents are current, because a disk snapshot has the same id. Only a clean shutdown
// in the broker's latest epoch does (KIP-966). After any other start, the broker's replicas are unproven.
//
// Usually that changes nothing: the replica leaves the ISR, and rejoins it by fetching. If it remains a candidate for election, the
// controller marks it, and no election chooses it until it has rejoined the ISR or won a comparison of the logs (log_comparison.go).
//
// The marks are private configs, which every release replays. A controller of an older release ignores them.

type replicaMark string

const (
	unmarked replicaMark = ""
	// markUnclean: the broker crashed, or its disk is a snapshot of the running broker. The two look the same.
	markUnclean replicaMark = "unclean"
	// markStale: a directory has missed a broker epoch, so it is known to be an older copy.
	markStale replicaMark = "stale"
	// markWitness: the replica is no candidate, but it left the ISR while no other member was known to run, as after a power failure
	// (silent_brokers.go). Its log is as good a reference as theirs, until a leader can commit records without it (expiredWitnesses).
	markWitness replicaMark = "witness"
)

func (m replicaMark) unproven() bool { return m == markUnclean || m == markStale }

// PreviousRun is what a broker's log directories record about the last process that used them.
type PreviousRun struct {
	Epoch         int64 // the lowest broker epoch in any directory; 0 if none has one
	CleanShutdown bool  // every directory was closed cleanly in that epoch
}

// Stale reports whether a directory is older than the broker's latest registration.
func (r PreviousRun) Stale(latest *Broker) bool { return r.Epoch > 0 && r.Epoch < latest.Epoch }

// mark returns the mark that a registration gives to the broker's candidate replicas. latest is nil for a new broker.
func (c RegisterBroker) mark(latest *Broker) replicaMark {
	switch {
	case c.Previous == nil:
		return unmarked
	case latest == nil || !shareDirectory(latest.Directories, c.Directories):
		return markUnclean // a disk that was unmounted for a while has missed epochs, but no records (lost_replicas.go)
	case c.Previous.Stale(latest):
		return markStale
	case c.Previous.Epoch == latest.Epoch && c.Previous.CleanShutdown:
		return unmarked
	}
	return markUnclean
}

// candidates returns the replicas that a clean election chooses from.
func (p *Partition) candidates() []int32 {
	if len(p.ISR)+len(p.ELR) == 0 {
		return p.LastKnownELR[:min(1, len(p.LastKnownELR))]
	}
	return slices.Concat(p.ISR, p.ELR)
}

// inSync reports whether a replica is the leader or in sync with it.
func (p *Partition) inSync(broker int32) bool {
	return p.Leader != NoLeader && slices.Contains(p.ISR, broker)
}

// needs reports whether a mark has a meaning in this state of the partition.
func (p *Partition) needs(m replicaMark, broker int32) bool {
	if m == unmarked || p.inSync(broker) || !slices.Contains(p.Replicas, broker) {
		return false
	}
	return m == markWitness || slices.Contains(p.candidates(), broker) || slices.Contains(p.LastKnownELR, broker)
}

// UnprovenReplicas tells which replicas of an image must be compared with others before they can lead.
type UnprovenReplicas struct{ Image *Image }

// Exist reports cheaply whether any partition may have one.
func (u UnprovenReplicas) Exist() bool {
	for range u.Image.ConfigNames(replicaMarksConfig) {
		return true
	}
	return false
}

// Of returns the unproven candidates of a partition without a leader.
func (u UnprovenReplicas) Of(topic kafkaproto.TopicID, p *Partition) []int32 {
	if p.Leader != NoLeader {
		return nil
	}
	return removeIf(p.candidates(), func(r int32) bool { return !u.mark(topic, p, r).unproven() })
}

// Stale returns those of them that are known to be older copies.
func (u UnprovenReplicas) Stale(topic kafkaproto.TopicID, p *Partition) []int32 {
	return removeIf(u.Of(topic, p), func(r int32) bool { return u.mark(topic, p, r) != markStale })
}

// Awaited returns the candidates of a partition without a leader whose brokers do not serve.
func (u UnprovenReplicas) Awaited(p *Partition) []int32 {
	if p.Leader != NoLeader {
		return nil
	}
	return removeIf(p.candidates(), u.Image.Active)
}

func (u UnprovenReplicas) stored(topic kafkaproto.TopicID, p *Partition, broker int32) replicaMark {
	mark, _ := replicaMarkField.ofReplica(u.Image, topic, p, broker) // unmarked if absent
	return mark
}

// mark ignores a mark that a controller of an older release has left behind.
func (u UnprovenReplicas) mark(topic kafkaproto.TopicID, p *Partition, broker int32) replicaMark {
	if p.inSync(broker) {
		return unmarked
	}
	if m := u.stored(topic, p, broker); p.needs(m, broker) {
		return m
	}
	return unmarked
}

func removeMark(topic kafkaproto.TopicID, p *Partition, broker int32) *ConfigChanged {
	return replicaMarkField.withKey(replicaKey(topic, p)).remove(brokerResource(broker))
}

// obsoleteMarks returns the events that remove the marks which other events have made meaningless. It skips a broker that these events
// register, because a registration rewrites all of its marks.
func (u UnprovenReplicas) obsoleteMarks(events []Event) (removals []Event) {
	if len(events) == 0 || !u.Exist() {
		return nil
	}
	registered := NoLeader
	removed := map[ConfigChanged]bool{}
	check := func(topic kafkaproto.TopicID, before, after *Partition) {
		for _, r := range before.Replicas {
			if r == registered || u.stored(topic, before, r) == unmarked || after.needs(u.mark(topic, before, r), r) {
				continue
			}
			if removal := removeMark(topic, before, r); !removed[*removal] {
				removed[*removal] = true
				removals = append(removals, removal)
			}
		}
	}
	for _, e := range events {
		switch e := e.(type) {
		case *BrokerRegistered:
			registered = e.Broker.ID
		case *ConfigChanged:
			removed[*e] = e.Value == nil
		case *PartitionChanged:
			if before, ok := u.Image.Partition(kafkaproto.TopicPartition{Topic: e.Topic, Partition: e.Partition.ID}); ok {
				check(e.Topic, before, &e.Partition)
			}
		}
	}
	return removals
}

// markAtRegistration returns the mark of one replica of the registering broker. A clean restart does not remove an earlier doubt.
func (e election) markAtRegistration(topic kafkaproto.TopicID, p *Partition, c RegisterBroker, latest *Broker) replicaMark {
	if c.Previous == nil || len(p.Replicas) == 1 {
		return unmarked // nothing can be compared
	}
	now := c.mark(latest)
	if earlier := (UnprovenReplicas{e.img}).mark(topic, p, c.ID); earlier.unproven() && now != markStale {
		return earlier
	}
	return now
}

// markToStore returns the mark that the registering broker's replica keeps after a partition change.
func (e election) markToStore(topic kafkaproto.TopicID, before, after *Partition, c RegisterBroker) replicaMark {
	switch {
	case after.needs(e.mark, c.ID):
		return e.mark
	case c.Previous == nil || e.mark == markStale || e.lostData || slices.Contains(after.candidates(), c.ID):
		return unmarked
	case slices.Contains(before.ISR, c.ID) && e.allSilent(after.ISR),
		UnprovenReplicas{e.img}.mark(topic, before, c.ID) == markWitness:
		return markWitness
	}
	return unmarked
}

// unproven reports whether a candidate must not be elected yet.
func (e election) unproven(topic kafkaproto.TopicID, p *Partition, broker int32) bool {
	if broker == e.registering {
		return e.mark.unproven()
	}
	return UnprovenReplicas{e.img}.mark(topic, p, broker).unproven()
}
