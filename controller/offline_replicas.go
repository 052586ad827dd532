package controller

import (
	"slices"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// A replica is offline if its broker runs but cannot serve it: the log directory has failed, is not mounted or was
// replaced, or the log may have lost records to corruption. The broker says so in its log reports. For that partition,
// the elections then treat the broker as if it had crashed and were still down, as Kafka's handleDirectoriesOffline does:
//
//   - It gives up the leadership, even if no other replica can take over.
//   - It stays a candidate, because the directory may return with all committed records. It is marked as unproven
//     (standing.go), so it leads only after it has reported a log again.
//   - A log comparison counts it as missing, and an unclean election does not choose it.
//
// For example, with min.insync.replicas=1, broker 1 is the last member of the ISR when its directory fails:
//
//	event                          leader  ISR  ELR
//	(start)                        1       [1]  []
//	1 reports its replica offline  none    []   [1]  2 and 3 may lack records, so neither can be elected cleanly
//	1 restarts with a new disk     none    []   []   1 is the last known leader, and its replica is still offline
//	an unclean election            2       [2]  []   2 has the most complete log; 1 now creates an empty one
//
// Had broker 1 restarted with the original disk, it would have won the log comparison. A broker never creates an empty
// log in place of a candidate's while the partition has other replicas (partition/dirs.go).
//
// An offline follower leaves the ISR and ELR through ReplicasCorrupted. So does a leader that another replica can
// replace, if that command arrives first.

// offline reports whether the broker cannot serve the replica at all. A log with corrupt ranges is not offline: it is
// reported with its offsets, and can serve its other records.
func (l LogReport) offline() bool { return l.Unusable && l.End == 0 }

// withdrawOffline removes the broker from the leadership of the partitions whose replicas it reports as offline, and
// marks those that remain candidates. It ignores a report from an earlier leader epoch.
func (c ReportLogs) withdrawOffline(d *decision) error {
	if !slices.ContainsFunc(c.Logs, LogReport.offline) || planted.Is(planted.OfflineLeaderKept) {
		return nil
	}
	broker := c.BrokerID
	e := d.election()
	e.leaving = broker
	seen := map[kafkaproto.TopicPartition]bool{}
	for _, l := range c.Logs {
		p, ok := d.img.Partition(l.ID)
		if !ok || !l.offline() || seen[l.ID] || p.LeaderEpoch != l.LeaderEpoch {
			continue
		}
		seen[l.ID] = true
		t, _ := d.img.TopicByID(l.ID.Topic)
		mark := d.img.mark(t.ID, p, broker)
		if p.Leader == broker {
			p = e.nextState(p, rulesOf(d.img, d.defaults, t)) // not nil, because the leader changes
			d.emit(&PartitionChanged{Topic: t.ID, Partition: *p})
		}
		if markUnclean.worse(mark) != mark && p.markApplies(markUnclean, broker) {
			d.emit(replicaMarkField.withKey(replicaKey(t.ID, p)).set(brokerResource(broker), markUnclean))
		}
	}
	return d.applyEmitted()
}

// offline reports whether the current report of a broker's replica says that it is offline.
func (e election) offline(topic kafkaproto.TopicID, p *Partition, broker int32) bool {
	l, ok := e.currentReport(topic, p, broker)
	return ok && l.offline()
}

// ReportOfflineReplicas lists all offline replicas of a broker, and replaces its previous report. It only informs clients (KIP-112), and
// affects no election. The broker repeats it while OfflineReplicas.Outdated is true. The result is nil.
//
// Errors: STALE_BROKER_EPOCH, BROKER_ID_NOT_REGISTERED.
type ReportOfflineReplicas struct {
	BrokerID    int32
	BrokerEpoch int64
	Partitions  []kafkaproto.TopicPartition
}

func (ReportOfflineReplicas) command() {}

func (c ReportOfflineReplicas) decide(d *decision) error {
	if _, err := d.knownBroker(c.BrokerID, c.BrokerEpoch); err != nil {
		return err
	}
	d.emit(OfflineReplicas{d.img}.changes(c)...)
	return nil
}

// OfflineReplicas is a view of the brokers' reports in an image.
type OfflineReplicas struct{ Image *Image }

// Has reports whether a broker has reported its replica as offline. A report ends with the broker epoch, because the next process may
// run a release that would never withdraw it.
func (o OfflineReplicas) Has(topic kafkaproto.TopicID, p *Partition, broker int32) bool {
	epoch, reported := offlineReplicaField.ofReplica(o.Image, topic, p, broker)
	if !reported {
		return false
	}
	b, ok := o.Image.Broker(broker)
	return ok && uint64(b.Epoch) == epoch
}

// Exist reports cheaply whether any replica may be offline.
func (o OfflineReplicas) Exist() bool {
	for range o.Image.ConfigNames(offlineReplicasConfig) {
		return true
	}
	return false
}

// Outdated reports whether the controller would act on a report.
func (o OfflineReplicas) Outdated(c ReportOfflineReplicas) bool { return len(o.changes(c)) > 0 }

func (o OfflineReplicas) changes(c ReportOfflineReplicas) []Event {
	epochs := make(map[string]uint64, len(c.Partitions))
	for _, id := range c.Partitions {
		if p, ok := o.Image.Partition(id); ok && slices.Contains(p.Replicas, c.BrokerID) {
			epochs[replicaKey(id.Topic, p)] = uint64(c.BrokerEpoch)
		}
	}
	return offlineReplicaField.replaceAll(o.Image, brokerResource(c.BrokerID), epochs)
}
