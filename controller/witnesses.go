package controller

import (
	"slices"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// A witness (silent_brokers.go) is stored as a mark. That would double the size of every failover after a kill, although the leaders
// nearly always turn out to run. So a fenced broker's replicas are first noted in memory, and marked only if their leaders are still
// unconfirmed after witnessDelay, or at the next failure. If the controller fails first, the partition has one witness less.

const (
	witnessKey   = "witnesses"
	witnessDelay = 200 * time.Millisecond
)

// departure is a replica that has left an ISR of silent brokers.
type departure struct {
	id             kafkaproto.TopicPartition
	broker         int32
	partitionEpoch int32 // without it
}

// settleWitnesses returns the events that mark the departures and remove the expired witnesses. It must precede every decision that ends
// a session or makes the others unconfirmed.
func (e election) settleWitnesses() []Event {
	events := UnprovenReplicas{e.img}.expiredWitnesses(e.sessions, e.defaults)
	for _, left := range *e.departures {
		p, ok := e.img.Partition(left.id)
		if ok && p.PartitionEpoch == left.partitionEpoch && e.sessions[p.Leader].confirmed.IsZero() {
			events = append(events, replicaMarkField.withKey(replicaKey(left.id.Topic, p)).set(brokerResource(left.broker), markWitness))
		}
	}
	*e.departures = nil
	return events
}

// expiredWitnesses returns the events that remove the witnesses of the partitions that can commit records under a leader which has been
// heard from since they left. A heartbeat must not produce events, so it runs with ReportLogs, the session timer, and before a session ends.
func (u UnprovenReplicas) expiredWitnesses(sessions sessionTable, defaults Defaults) (removals []Event) {
	if !u.witnessesExist() {
		return nil
	}
	for t := range u.Image.Topics() {
		minISR := rulesOf(u.Image, defaults, t).minISR
		for _, p := range t.Partitions {
			if sessions[p.Leader].confirmed.IsZero() || len(p.ISR) < min(minISR, len(p.Replicas)) {
				continue
			}
			for _, r := range p.Replicas {
				if u.stored(t.ID, p, r) == markWitness {
					removals = append(removals, removeMark(t.ID, p, r))
				}
			}
		}
	}
	return removals
}

func (u UnprovenReplicas) hasWitness(topic kafkaproto.TopicID, p *Partition) bool {
	return slices.ContainsFunc(p.Replicas, func(r int32) bool { return u.mark(topic, p, r) == markWitness })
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
