package controller

import (
	"slices"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// A witness (silent_brokers.go) is stored as a replica mark. Writing the marks immediately would double the size of
// every failover after a killed process, although the leaders nearly always turn out to be running. So the controller
// first records a fenced broker's replicas in memory, as departures. It marks them only if their leaders are still
// unconfirmed after witnessDelay, or at the next failure. If the controller fails before that, the partition has one
// witness fewer.

const (
	witnessKey   = "witnesses"
	witnessDelay = 200 * time.Millisecond
)

// departure is a replica that has left an ISR of silent brokers, and is not marked as a witness yet.
type departure struct {
	id             kafkaproto.TopicPartition
	broker         int32
	partitionEpoch int32 // of the change that removed it from the ISR
}

// updateWitnesses returns the events that remove expired witnesses and turn departures into witnesses, and clears the
// departures. It skips a departure if the partition has changed since, or if its leader is confirmed and so may have
// committed records without the replica.
//
// It must run before every decision that ends a session or makes brokers unconfirmed, because those erase the
// confirmations that it reads.
func (e election) updateWitnesses() []Event {
	events := UnprovenReplicas{e.img}.expiredWitnesses(e.sessions, e.defaults)
	for _, dep := range *e.departures {
		p, ok := e.img.Partition(dep.id)
		if ok && p.PartitionEpoch == dep.partitionEpoch && e.sessions[p.Leader].confirmed.IsZero() {
			events = append(events, replicaMarkField.withKey(replicaKey(dep.id.Topic, p)).set(brokerResource(dep.broker), markWitness))
		}
	}
	*e.departures = nil
	return events
}

// expiredWitnesses returns the events that remove the witnesses which may have missed committed records. That is the
// case if the partition's leader has been confirmed since they left, and its ISR satisfies min.insync.replicas, so that
// the high watermark can advance.
//
// A routine heartbeat must not produce events, so this runs on ReportLogs, on the session timer, and before a session
// ends.
func (u UnprovenReplicas) expiredWitnesses(sessions sessionTable, defaults Defaults) (removals []Event) {
	if !u.witnessesExist() {
		return nil
	}
	for t := range u.Image.Topics() {
		minISR := rulesOf(u.Image, defaults, t).minISR
		for _, p := range t.Partitions {
			if sessions[p.Leader].confirmed.IsZero() || p.underMinISR(minISR) {
				continue
			}
			for _, r := range p.Replicas {
				if u.Image.storedMark(t.ID, p, r) == markWitness {
					removals = append(removals, removeMark(t.ID, p, r))
				}
			}
		}
	}
	return removals
}

func (u UnprovenReplicas) hasWitness(topic kafkaproto.TopicID, p *Partition) bool {
	return slices.ContainsFunc(p.Replicas, func(r int32) bool { return u.Image.mark(topic, p, r) == markWitness })
}

func (u UnprovenReplicas) witnessesExist() bool {
	for broker := range u.Image.ConfigNames(replicaMarksConfig) {
		for _, m := range u.Image.Config(replicaMarksConfig, broker) {
			if replicaMarkField.decode(m) == markWitness {
				return true
			}
		}
	}
	return false
}
