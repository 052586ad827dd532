package controller

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
)

// A broker that registers with new log directories has lost its replicas, so it leaves every ISR and ELR, even as the
// last member. A partition without another candidate then stays offline, because an empty leader would restart at
// offset 0 and truncate its followers.
//
// The disk may only be unmounted. For each offline partition, the controller therefore records which directories hold
// the replica, and whether it was a candidate. When the broker registers with those directories again, the replica is
// reinstated. An unclean election accepts the loss instead: it bumps the leader epoch, which invalidates the record.
// Out-of-sync replicas of an offline partition are recorded too, so that the unclean election prefers a replica that
// still has records.
//
// For example, broker 1 is the only candidate of a partition that is offline in leader epoch 7. It last registered with
// directory A, and now registers with directory B. It leaves the ELR, and the controller records {leader epoch 7,
// eligible, last leader, directory A}. If it registers with A while the epoch is still 7, it is a candidate again.
// After an unclean election the epoch is 8, and A returns as an ordinary out-of-sync replica.
//
// A protector (protectors.go) is recorded even if its partition still has a leader, which may have lost power and the records that only
// the protector has synced. That record lasts until the leader drops the protector, or adds it to the ISR.
//
// The records are private metadata (lostReplicaField), so this protection needs no new level of streambus.version.

// lostReplica records a replica of an offline partition whose log directories are missing.
type lostReplica struct {
	leaderEpoch kafkaproto.LeaderEpoch // the record is valid while the partition has no leader in this epoch
	eligible    bool                   // the replica was in the ISR or ELR
	lastLeader  bool
	directories []string // the IDs of the missing directories
	invalid     bool     // the stored record does not parse, so the other fields are unknown
}

// whileProtector is the leaderEpoch of a record that is valid in every epoch.
const whileProtector = kafkaproto.NoLeaderEpoch

func (l lostReplica) couldLead() bool { return l.eligible || l.lastLeader }

const lostReplicaFormat = "%d %t %t %s"

var lostReplicaCodec = fieldCodec[lostReplica]{
	format: func(l lostReplica) string {
		return fmt.Sprintf(lostReplicaFormat, l.leaderEpoch, l.eligible, l.lastLeader, strings.Join(l.directories, ","))
	},
	parse: func(text string) (l lostReplica, ok bool) {
		var directories string
		_, err := fmt.Sscanf(text, lostReplicaFormat, &l.leaderEpoch, &l.eligible, &l.lastLeader, &directories)
		l.directories = strings.Split(directories, ",")
		return l, err == nil
	},
}

// restoreLostReplicas is the restore rule of the lost-replica records. It drops them if the logs are restored too.
// Otherwise the replicas stay lost, so it moves the records to the partitions' new leader epochs.
func restoreLostReplicas(r restoreInput) (events []Event) {
	if r.full() {
		return dropOnRestore(r)
	}
	for broker := range r.img.ConfigNames(r.kind) {
		records := r.img.Config(r.kind, broker)
		for _, key := range slices.Sorted(maps.Keys(records)) {
			field := lostReplicaField.withKey(key)
			if l := field.in(records); !l.invalid && l.leaderEpoch != whileProtector {
				l.leaderEpoch += restoredEpochs
				events = append(events, field.set(broker, l))
			}
		}
	}
	return events
}

func directoryNames(ids [][16]byte) []string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = kafkaproto.TopicID(id).String()
	}
	return names
}

// foundIn reports whether all directories that may hold the replica are present.
func (l lostReplica) foundIn(directories [][16]byte) bool {
	present := directoryNames(directories)
	return !slices.ContainsFunc(l.directories, func(id string) bool { return !slices.Contains(present, id) })
}

// lostReplica returns the record of the broker's replica, and reports whether there is one that is still valid.
func (img *Image) lostReplica(topic kafkaproto.TopicID, p *Partition, broker int32) (lostReplica, bool) {
	if p.Leader != NoLeader && !p.isProtector(broker) {
		return lostReplica{}, false
	}
	l, ok := lostReplicaField.ofReplica(img, topic, p, broker)
	if l.leaderEpoch == whileProtector {
		return l, p.isProtector(broker) && !slices.Contains(p.candidates(), broker)
	}
	return l, ok && !l.invalid && p.Leader == NoLeader && l.leaderEpoch == p.LeaderEpoch
}

// forgetLostProtectors removes the records that a leader's change of a partition ends.
func (d *decision) forgetLostProtectors(topic kafkaproto.TopicID, before, after *Partition) {
	for _, r := range before.Protectors {
		l, _ := lostReplicaField.ofReplica(d.img, topic, before, r)
		if l.leaderEpoch == whileProtector && (!after.isProtector(r) || slices.Contains(after.ISR, r)) {
			d.emit(lostReplicaField.withKey(replicaKey(topic, before)).remove(brokerResource(r)))
		}
	}
}

// ReplicaLost reports whether a partition is offline and the broker's replica, which could lead it, is in a missing log
// directory.
func (img *Image) ReplicaLost(topic kafkaproto.TopicID, p *Partition, broker int32) bool {
	l, lost := img.lostReplica(topic, p, broker)
	return lost && l.couldLead()
}

// replicaEmpty is like ReplicaLost, but includes replicas that were out of sync. A record that does not parse counts
// too, unless the replica is a candidate, which a lost replica never is.
func (img *Image) replicaEmpty(topic kafkaproto.TopicID, p *Partition, broker int32) bool {
	l, lost := img.lostReplica(topic, p, broker)
	return lost || l.invalid && !slices.Contains(p.candidates(), broker)
}

// electForRegistration is electForBroker for a registration c, which replaces the registration latest (nil for a new
// broker). It also rewrites the broker's lost-replica records and replica marks. For each replica, one of these cases
// applies:
//
//   - It was lost, could lead, and its directories are back: it is reinstated.
//   - It was lost and its directories are still missing: its record is kept, and the partition does not change.
//   - Otherwise the broker leaves the ISR, and an ordinary election follows. If the broker's directories are all new
//     and the partition ends up offline, the replica is recorded as lost.
func (d *decision) electForRegistration(e election, latest *Broker, c RegisterBroker) {
	broker := c.ID
	current := c.Directories
	var before [][16]byte
	if latest != nil {
		before = latest.Directories
	}
	marks := map[string]replicaMark{}
	replaced := len(before) > 0 && !shareDirectory(before, current)
	records := map[string]lostReplica{}
	unflushed := make(map[kafkaproto.TopicID]bool, len(c.Unflushed))
	for _, id := range c.Unflushed {
		unflushed[id] = true
	}
	for t := range d.img.Topics() {
		rules := rulesOf(d.img, d.defaults, t)
		for _, p := range t.Partitions {
			if !slices.Contains(p.Replicas, broker) {
				continue
			}
			record, lost := d.img.lostReplica(t.ID, p, broker)
			found := lost && record.foundIn(current)
			e.emptyDisk = replaced && !found
			e.mayLackRecords = e.emptyDisk || !c.Clean // Clean does not imply a clean shutdown
			e.mark = e.markAtRegistration(t.ID, p, c, latest, c.AllUnflushed || unflushed[t.ID])
			d.checkClaimedLog(e, t.ID, p, c, latest)
			var next *Partition
			switch {
			case found && record.couldLead():
				next = e.reinstated(p, record, rules)
			case lost && !found:
				records[replicaKey(t.ID, p)] = record
				continue
			case e.affects(p):
				next = e.nextState(p, rules)
			}
			if next == nil {
				next = p
			} else {
				d.emit(&PartitionChanged{Topic: t.ID, Partition: *next})
			}
			if mark := e.markToStore(t.ID, p, next, c); mark != unmarked {
				marks[replicaKey(t.ID, p)] = mark
			}
			if e.emptyDisk && next.Leader == NoLeader {
				records[replicaKey(t.ID, p)] = lostReplica{
					leaderEpoch: next.LeaderEpoch,
					eligible:    slices.Contains(p.ISR, broker) || slices.Contains(p.ELR, broker),
					lastLeader:  p.Leader == broker || slices.Contains(p.LastKnownELR, broker),
					directories: directoryNames(before),
				}
			} else if e.emptyDisk && next.isProtector(broker) {
				records[replicaKey(t.ID, p)] = lostReplica{leaderEpoch: whileProtector, directories: directoryNames(before)}
			}
		}
	}
	d.emit(lostReplicaField.replaceAll(d.img, brokerResource(broker), records)...)
	d.emit(replicaMarkField.replaceAll(d.img, brokerResource(broker), marks)...)
}

// reinstated returns the partition after the registering broker has brought back its lost replica. The replica returns
// to the lists that it was removed from, and an election follows.
func (e election) reinstated(p *Partition, l lostReplica, rules topicRules) *Partition {
	n := *p
	if e.img.Features()[EligibleReplicas] == 0 {
		n.ISR = append(slices.Clone(p.ISR), e.registering)
	} else {
		if l.eligible {
			n.ELR = append(slices.Clone(p.ELR), e.registering)
		}
		if l.lastLeader {
			n.LastKnownELR = []int32{e.registering}
		}
	}
	if next := e.nextState(&n, rules); next != nil {
		return next
	}
	n.PartitionEpoch++
	return &n
}
