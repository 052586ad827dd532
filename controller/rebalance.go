package controller

import (
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// rebalanceKey is the key of the timer for preferred leader elections.
const rebalanceKey = "leaders"

// returnKey is the key of the timer for an additional round of these elections, returnDelay after a broker has returned.
const returnKey = "returned"

// returnDelay lets a broker rejoin its ISRs. Each return restarts it, so a broker that flaps waits for the periodic round.
const returnDelay = 30 * time.Second

// maxRebalanced limits the elections in one batch, as in Kafka. The remaining ones follow in the next batch.
const maxRebalanced = 1000

// scheduleRebalance sets the timer, unless automatic leader rebalancing is disabled.
func (d *decision) scheduleRebalance() {
	if every := d.defaults.RebalanceInterval; every > 0 {
		d.timers = append(d.timers, machine.Timer{Key: rebalanceKey, At: d.now.Add(every)})
	}
}

// scheduleReturn is called when a broker returns that was fenced while it was running, as during a pause. Unlike after a
// restart, no operator is there to restore its leaderships.
func (d *decision) scheduleReturn() {
	if d.defaults.RebalanceInterval > returnDelay {
		d.timers = append(d.timers, machine.Timer{Key: returnKey, At: d.now.Add(returnDelay)})
	}
}

// rebalanceTimer moves leaderships back to preferred replicas that are in sync (auto.leader.rebalance.enable), like
// Kafka's maybeBalancePartitionLeaders. As in KRaft, there is no imbalance threshold.
func (d *decision) rebalanceTimer() {
	e, moved := d.election(), 0
	for t := range d.img.Topics() {
		for _, p := range t.Partitions {
			if p.Leader == p.Replicas[0] && !e.resigning[p.Leader] || d.handingOver(kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}) {
				continue
			}
			if moved == maxRebalanced {
				d.timers = append(d.timers, machine.Timer{Key: rebalanceKey, At: d.now})
				return
			}
			began := d.changeLeader(e, t, p, e.preferredCause(p))
			if began {
				moved++
			}
		}
	}
	d.scheduleRebalance()
}
