package controller

import (
	"slices"

	"github.com/streambus/streambus/controller/brokerepoch"
	"github.com/streambus/streambus/kafkaproto"
)

// replicaMark records what the controller knows about the log of a replica that is not in sync with a leader. It determines the replica's
// standing (standing.go).
//
// A directory ID does not prove that the directory's contents are current, because a disk snapshot has the same ID.
// Only a clean shutdown in the broker's latest epoch proves that (KIP-966).
//
// Usually a restart leaves no mark: the replica leaves the ISR, and rejoins it by fetching from the leader. But if it remains
// a candidate, the controller marks it until it has rejoined the ISR or won a log comparison.
//
// The marks are private metadata (private_metadata.go), which every release replays. A release reads those that it does not know as
// markUnclean.
type replicaMark string

const (
	unmarked replicaMark = ""
	// markStopped is what release 0.8.0 has stored after some clean shutdowns. It has no effect, because claims replace it.
	markStopped replicaMark = "stopped"
	// markKilled is markUnclean for a protector whose file system has kept running, and with it all unsynced writes.
	markKilled replicaMark = "killed"
	// markUnclean means that the broker crashed, or that its disk is a snapshot of the running broker. The controller
	// cannot distinguish these cases. An offline replica has this mark too (offline_replicas.go).
	markUnclean replicaMark = "unclean"
	// markUnsynced is markUnclean under a flush policy that acknowledges unsynced records without protectors.
	markUnsynced replicaMark = "unsynced"
	// markRestored means that the metadata has gone back in time, so its ISR says nothing about the logs.
	markRestored replicaMark = "restored"
	// markStale means that a log directory has missed a broker epoch, so it is known to be an older copy, or that the
	// operator has discarded its corrupt records.
	markStale replicaMark = "stale"
	// markWitness means that the replica is not a candidate, but left the ISR while no other member was known to be
	// running, as after a power failure (silent_brokers.go). Its log is as good a reference as theirs, until a leader
	// can commit records without it (expiredWitnesses).
	markWitness replicaMark = "witness"
)

// candidateMarks are ordered from the mildest to the worst.
var candidateMarks = []replicaMark{markKilled, markUnclean, markUnsynced, markRestored, markStale}

// worse returns the worse of two marks of a candidate. A later run cannot prove that the log was complete before.
func (m replicaMark) worse(other replicaMark) replicaMark {
	if slices.Index(candidateMarks, other) > slices.Index(candidateMarks, m) {
		return other
	}
	return m
}

var replicaMarkCodec = fieldCodec[replicaMark]{
	format: func(m replicaMark) string { return string(m) },
	parse: func(text string) (replicaMark, bool) {
		m := replicaMark(text)
		return m, slices.Contains(candidateMarks, m) || m == markWitness || m == markStopped
	},
}

// PreviousRun is what a broker's log directories record about the last process that used them.
type PreviousRun struct {
	// Epoch is the lowest broker epoch in any directory, or 0 if none has one. It is -1, older than any registration, if
	// the operator has discarded corrupt records: like an old copy, the logs may then end before other replicas' do.
	Epoch         int64
	CleanShutdown bool // every directory was closed cleanly in that epoch
}

// Stale reports whether a log directory is older than the broker's latest registration.
func (r PreviousRun) Stale(latest *Broker) bool { return r.Epoch != 0 && r.Epoch < latest.Epoch }

// inSync reports whether the partition has a leader and the broker is in its ISR.
func (p *Partition) inSync(broker int32) bool {
	return p.Leader != NoLeader && slices.Contains(p.ISR, broker)
}

// markApplies reports whether a mark on the broker's replica is meaningful in this state of the partition. No mark
// applies to a replica that is in sync, because fetching from the leader has verified its log. An unproven mark matters
// only while the replica is a candidate, or can become one as the last known leader.
func (p *Partition) markApplies(m replicaMark, broker int32) bool {
	if m == unmarked || p.inSync(broker) || !slices.Contains(p.Replicas, broker) {
		return false
	}
	return m == markWitness || slices.Contains(p.candidates(), broker) || slices.Contains(p.LastKnownELR, broker)
}

// UnprovenReplicas is a view of the replica marks in an image. It finds the replicas whose logs must be compared before
// they can lead.
type UnprovenReplicas struct{ Image *Image }

// Exist reports whether any replica has a mark. It is cheap, so callers use it to skip a scan of all partitions.
func (u UnprovenReplicas) Exist() bool {
	for range u.Image.ConfigNames(replicaMarksConfig) {
		return true
	}
	return false
}

// Of returns the candidates of a partition without a leader that have crashed, or are unproven for a worse reason.
func (u UnprovenReplicas) Of(topic kafkaproto.TopicID, p *Partition) []int32 {
	if p.Leader != NoLeader {
		return nil
	}
	return removeIf(p.candidates(), func(r int32) bool { return u.Image.standingOf(topic, p, r) > standingCrashed })
}

// Stale returns the unproven candidates that are known to be older copies.
func (u UnprovenReplicas) Stale(topic kafkaproto.TopicID, p *Partition) []int32 {
	return removeIf(u.Of(topic, p), func(r int32) bool { return u.Image.standingOf(topic, p, r) != standingStale })
}

func (img *Image) storedMark(topic kafkaproto.TopicID, p *Partition, broker int32) replicaMark {
	mark, _ := replicaMarkField.ofReplica(img, topic, p, broker) // unmarked if absent
	return mark
}

// mark returns the stored mark if it still applies. A controller of an older release does not remove marks, so a stored
// one may be obsolete.
func (img *Image) mark(topic kafkaproto.TopicID, p *Partition, broker int32) replicaMark {
	if p.inSync(broker) {
		return unmarked
	}
	if m := img.storedMark(topic, p, broker); p.markApplies(m, broker) {
		return m
	}
	return unmarked
}

func removeMark(topic kafkaproto.TopicID, p *Partition, broker int32) *ConfigChanged {
	return replicaMarkField.withKey(replicaKey(topic, p)).remove(brokerResource(broker))
}

// obsoleteMarks returns the events that remove the marks which no longer apply after the given events. u is the image
// before those events. It skips a broker that they register, because a registration rewrites all of that broker's
// marks.
func (u UnprovenReplicas) obsoleteMarks(events []Event) (removals []Event) {
	if len(events) == 0 || !u.Exist() {
		return nil
	}
	registered := NoLeader
	removed := map[ConfigChanged]bool{}
	check := func(topic kafkaproto.TopicID, before, after *Partition) {
		for _, r := range before.Replicas {
			if r == registered || u.Image.storedMark(topic, before, r) == unmarked || after.markApplies(u.Image.mark(topic, before, r), r) {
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

// markAtRegistration returns the mark of one replica of the registering broker. latest is nil for a new broker.
func (e election) markAtRegistration(topic kafkaproto.TopicID, p *Partition, c RegisterBroker, latest *Broker, unflushed bool) replicaMark {
	if c.Previous == nil || len(p.Replicas) == 1 {
		return unmarked // the broker is being unregistered, or there is no other log to compare with
	}
	// A disk that was unmounted for a while has missed broker epochs but no records, so it is not stale (lost_replicas.go).
	sameDirectories := latest != nil && shareDirectory(latest.Directories, c.Directories)
	// The latest registration may be that of a process which ended before it learned its epoch, and so never served.
	unused := sameDirectories && brokerepoch.SameLineage(latest.Incarnation, c.Incarnation)
	current := unused || (sameDirectories && c.Previous.Epoch == latest.Epoch)
	mark := markUnclean
	switch {
	case c.Previous.Epoch < 0, sameDirectories && !unused && c.Previous.Stale(latest):
		mark = markStale
	case unflushed || !c.Clean:
		mark = markUnsynced
	case current && c.Previous.CleanShutdown:
		mark = unmarked
	case current && c.Killed && p.isProtector(c.ID):
		mark = markKilled
	}
	return mark.worse(e.img.mark(topic, p, c.ID))
}

// markToStore returns the mark to store for the registering broker's replica, given the partition before and after the
// election.
//
//   - A replica that is still a candidate and not in sync keeps the mark of the registration.
//   - A replica cannot be a witness if its broker is being unregistered, if it may have lost
//     records, or if it is a proven candidate.
//   - Any other replica is a witness if it has just left an ISR whose remaining members are silent, or if it was one
//     before this restart.
func (e election) markToStore(topic kafkaproto.TopicID, before, after *Partition, c RegisterBroker) replicaMark {
	switch {
	case after.markApplies(e.mark, c.ID):
		return e.mark
	case c.Previous == nil, e.mayLackRecords, e.mark.standing(before.isProtector(c.ID)) < standingCrashed, slices.Contains(after.candidates(), c.ID):
		return unmarked
	case slices.Contains(before.ISR, c.ID) && e.allSilent(after.ISR),
		e.img.mark(topic, before, c.ID) == markWitness:
		return markWitness
	}
	return unmarked
}
