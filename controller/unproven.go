package controller

import (
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// replicaMark records what the controller knows about the log of a replica that is not in sync with a leader.
//
// A directory ID does not prove that the directory's contents are current, because a disk snapshot has the same ID.
// Only a clean shutdown in the broker's latest epoch proves that (KIP-966). After any other start, the broker's
// replicas are unproven. Electing one could truncate committed records from the intact replicas.
//
// Usually this has no effect: the replica leaves the ISR, and rejoins it by fetching from the leader. But if it remains
// a candidate, the controller marks it, and no clean election chooses it until it has rejoined the ISR or won a log
// comparison (log_comparison.go). When no in-sync replica is running, a returning candidate is therefore treated as
// follows:
//
//	previous run                      mark         the partition gets a leader
//	clean shutdown                    unmarked     immediately
//	crash, all records flushed        markUnclean  when a second candidate or a witness has reported its log
//	crash, unflushed records at risk  (leaves ELR) when another candidate returns, or none is left
//	crash of a protector              markUnclean  when all protectors have reported too (protectors.go)
//	older than its last registration  markStale    when the other candidates, or else all replicas, have reported
//	corrupt records were discarded    markStale    likewise
//
// The third row is Kafka's rule for every unclean shutdown (see RegisterBroker.Clean). logComparison.hasEnoughReports
// has the exceptions to the second.
//
// The marks are private metadata (private_metadata.go), which every release replays. A controller of an older release
// ignores them.
type replicaMark string

const (
	unmarked replicaMark = ""
	// markUnclean means that the broker crashed, or that its disk is a snapshot of the running broker. The controller
	// cannot distinguish these cases. An offline replica has this mark too (offline_replicas.go).
	markUnclean replicaMark = "unclean"
	// markStale means that a log directory has missed a broker epoch, so it is known to be an older copy, or that the
	// operator has discarded its corrupt records.
	markStale replicaMark = "stale"
	// markWitness means that the replica is not a candidate, but left the ISR while no other member was known to be
	// running, as after a power failure (silent_brokers.go). Its log is as good a reference as theirs, until a leader
	// can commit records without it (expiredWitnesses).
	markWitness replicaMark = "witness"
)

func (m replicaMark) unproven() bool { return m == markUnclean || m == markStale }

var replicaMarkCodec = fieldCodec[replicaMark]{
	format: func(m replicaMark) string { return string(m) },
	parse: func(text string) (replicaMark, bool) {
		m := replicaMark(text)
		return m, m.unproven() || m == markWitness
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

// mark returns the mark that a registration gives to the broker's candidate replicas. latest is nil for a new broker.
func (c RegisterBroker) mark(latest *Broker) replicaMark {
	switch {
	// The broker or the controller runs an older release, which supplies no evidence.
	case c.Previous == nil:
		return unmarked
	case c.Previous.Epoch < 0:
		return markStale
	case latest == nil || !shareDirectory(latest.Directories, c.Directories):
		// The directories are not those of the latest registration. A disk that was unmounted for a while has missed
		// broker epochs but no records, so it is not stale (lost_replicas.go).
		return markUnclean
	case c.Previous.Stale(latest):
		return markStale
	case c.Previous.Epoch == latest.Epoch && c.Previous.CleanShutdown && c.Clean:
		return unmarked
	}
	return markUnclean
}

// candidates returns the replicas that a clean election chooses from: the ISR and ELR or, if both are empty, the last
// known leader.
func (p *Partition) candidates() []int32 {
	if len(p.ISR)+len(p.ELR) == 0 {
		return p.LastKnownELR[:min(1, len(p.LastKnownELR))]
	}
	return slices.Concat(p.ISR, p.ELR)
}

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

// Of returns the unproven candidates of a partition without a leader.
func (u UnprovenReplicas) Of(topic kafkaproto.TopicID, p *Partition) []int32 {
	if p.Leader != NoLeader {
		return nil
	}
	return removeIf(p.candidates(), func(r int32) bool { return !u.mark(topic, p, r).unproven() })
}

// Stale returns the unproven candidates that are known to be older copies.
func (u UnprovenReplicas) Stale(topic kafkaproto.TopicID, p *Partition) []int32 {
	return removeIf(u.Of(topic, p), func(r int32) bool { return u.mark(topic, p, r) != markStale })
}

// Awaited returns the candidates of a leaderless partition whose brokers are not active.
func (u UnprovenReplicas) Awaited(p *Partition) []int32 {
	if p.Leader != NoLeader {
		return nil
	}
	return removeIf(p.candidates(), u.Image.Active)
}

func (u UnprovenReplicas) storedMark(topic kafkaproto.TopicID, p *Partition, broker int32) replicaMark {
	mark, _ := replicaMarkField.ofReplica(u.Image, topic, p, broker) // unmarked if absent
	return mark
}

// mark returns the stored mark if it still applies. A controller of an older release does not remove marks, so a stored
// one may be obsolete.
func (u UnprovenReplicas) mark(topic kafkaproto.TopicID, p *Partition, broker int32) replicaMark {
	if p.inSync(broker) {
		return unmarked
	}
	if m := u.storedMark(topic, p, broker); p.markApplies(m, broker) {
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
			if r == registered || u.storedMark(topic, before, r) == unmarked || after.markApplies(u.mark(topic, before, r), r) {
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

// markAtRegistration returns the mark of one replica of the registering broker. A replica that is already unproven
// keeps its mark unless the new one is markStale: a clean restart does not prove that the log was complete before.
func (e election) markAtRegistration(topic kafkaproto.TopicID, p *Partition, c RegisterBroker, latest *Broker) replicaMark {
	if c.Previous == nil || len(p.Replicas) == 1 {
		return unmarked // an older release, or there is no other log to compare with
	}
	current := c.mark(latest)
	if earlier := (UnprovenReplicas{e.img}).mark(topic, p, c.ID); earlier.unproven() && current != markStale {
		return earlier
	}
	return current
}

// markToStore returns the mark to store for the registering broker's replica, given the partition before and after the
// election.
//
//   - A replica that is still a candidate and not in sync keeps the mark of the registration.
//   - A replica cannot be a witness if its broker sends no log reports (an older release), if it is stale or may have
//     lost records, or if it is a proven candidate.
//   - Any other replica is a witness if it has just left an ISR whose remaining members are silent, or if it was one
//     before this restart.
func (e election) markToStore(topic kafkaproto.TopicID, before, after *Partition, c RegisterBroker) replicaMark {
	switch {
	case after.markApplies(e.mark, c.ID):
		return e.mark
	case c.Previous == nil || e.mark == markStale || e.mayLackRecords || slices.Contains(after.candidates(), c.ID):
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
