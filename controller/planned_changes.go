package controller

// A planned change replaces a leader that is still running. This file has the causes, and the successors that each allows. Every one
// goes through replaceLeader, which first has the leader hand over (handover.go).

import (
	"slices"
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// changeCause is ordered by urgency: a higher cause takes over the handover of a lower one.
type changeCause int8

const (
	noCause changeCause = iota

	// These changes are optional: they happen only if the successor has all records.
	causePreferred
	causeDrain
	causeReassignment // its completion removes the leader
	causeCancellation // of the reassignment that has added the leader

	// These happen in any case.
	causeSlowDisk
	causeShutdown
	causeCorruption
)

func (c changeCause) optional() bool { return c < causeSlowDisk }

// forCause returns the election in which the leader of p goes for that cause.
func (e election) forCause(p *Partition, cause changeCause) election {
	if cause >= causeShutdown {
		e.leaving = p.Leader
		e.leavingServes = true
		e.mayLackRecords = cause == causeCorruption
	}
	return e
}

// successors returns the replicas that may take over from the leader of p, the best first. It returns none if the cause has ended.
func (e election) successors(p *Partition, rules topicRules, cause changeCause) []int32 {
	if p.Leader == NoLeader {
		return nil
	}
	e = e.forCause(p, cause)
	electable := without(e.electable(rules.topic, p), p.Leader)
	inSync := removeIf(electable, func(r int32) bool { return !p.inSync(r) })
	unavoided := removeIf(inSync, func(r int32) bool { return e.avoids(rules.topic, p, r) })
	switch cause {
	case causePreferred:
		return removeIf(unavoided, func(r int32) bool { return r != p.Replicas[0] })
	case causeDrain:
		if !e.resigning[p.Leader] {
			return nil
		}
		if len(unavoided) > 0 {
			return unavoided
		}
		return removeIf(inSync, func(r int32) bool { return e.drained[r] })
	case causeReassignment:
		if !slices.Contains(p.Removing, p.Leader) || p.reassigned(e.active, rules.minISR) == nil {
			return nil
		}
		return minus(inSync, p.Removing)
	case causeCancellation:
		if !slices.Contains(p.Adding, p.Leader) {
			return nil
		}
		return minus(electable, p.Adding)
	case causeSlowDisk:
		return unavoided
	}
	return electable
}

// withSuccessor returns the partition after the change.
func (e election) withSuccessor(p *Partition, rules topicRules, cause changeCause, successor int32) *Partition {
	e = e.forCause(p, cause)
	e.successor = successor
	var replicas []int32
	switch cause {
	case causeReassignment:
		replicas = p.Targets()
	case causeCancellation:
		replicas = minus(p.Replicas, p.Adding)
	default:
		return e.nextState(p, rules)
	}
	n := p.withReplicas(replicas, func(r int32) bool { return r == successor })
	if n.Leader == NoLeader { // the successor is in the ELR
		n = e.nextState(n, rules)
	}
	n.PartitionEpoch = p.PartitionEpoch + 1
	return n
}

// replaceLeader begins a planned change. ok is false if there is no successor. Otherwise next is the changed partition, or nil if the
// change waits for a handover.
func (d *decision) replaceLeader(e election, t *Topic, p *Partition, cause changeCause) (next *Partition, ok bool) {
	rules := rulesOf(d.img, d.defaults, t)
	successors := e.successors(p, rules, cause)
	switch {
	case len(successors) == 0:
		return nil, false
	case !d.needsHandover(t, p):
		d.handedOver[kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}] = d.img.brokerServes(p.Leader) && p.inSync(successors[0])
		return e.withSuccessor(p, rules, cause, successors[0]), true
	}
	d.beginHandover(t.ID, p, cause, successors)
	return nil, true
}

// changeLeader is replaceLeader for a caller that has no other change to the partition.
func (d *decision) changeLeader(e election, t *Topic, p *Partition, cause changeCause) (ok bool) {
	next, ok := d.replaceLeader(e, t, p, cause)
	if next != nil {
		d.emit(&PartitionChanged{Topic: t.ID, Partition: *next})
	}
	return ok
}

// preferredCause returns the cause of a preferred election. A leader that is drained goes to any replica, preferred or not.
func (e election) preferredCause(p *Partition) changeCause {
	if e.resigning[p.Leader] {
		return causeDrain
	}
	return causePreferred
}

// owedChange returns the most urgent cause that the metadata itself shows. Such a change is postponed until it succeeds, even by a later
// controller.
func (img *Image) owedChange(p *Partition, resigning map[int32]bool) changeCause {
	switch {
	case p.Leader == NoLeader || !img.brokerServes(p.Leader):
		return noCause
	case !img.Active(p.Leader):
		return causeShutdown
	case slices.Contains(p.Removing, p.Leader) && len(minus(p.Adding, p.ISR)) == 0:
		return causeReassignment
	case resigning[p.Leader]:
		return causeDrain
	}
	return noCause
}

// owedChangesKey is the key of the timer that begins the owed changes.
const owedChangesKey = "owed changes"

// owedChangesDelay lets one scan of the partitions serve many decisions.
const owedChangesDelay = 100 * time.Millisecond

// beginOwedChanges scans all partitions.
func (d *decision) beginOwedChanges() {
	d.owedChangesAt = time.Time{}
	d.endPostponements()
	e := d.election()
	for t := range d.img.Topics() {
		for _, p := range t.Partitions {
			cause := d.img.owedChange(p, e.resigning)
			if cause == noCause {
				continue
			}
			began := d.changeLeader(e, t, p, cause)
			if !began && cause == causeReassignment {
				d.changeLeader(e, t, p, causeDrain)
			}
		}
	}
}

// watchOwedChanges sets the timer if an event of the decision leaves a change owed that is not under way.
func (d *decision) watchOwedChanges() {
	var resigning map[int32]bool
	for _, event := range d.events {
		c, ok := event.(*PartitionChanged)
		if !ok || len(c.Partition.Replicas) == 1 || d.handingOver(kafkaproto.TopicPartition{Topic: c.Topic, Partition: c.Partition.ID}) {
			continue
		}
		if resigning == nil {
			resigning = parseBrokerIDs(d.img.Config(BrokerConfig, "")[drainLeadersKey])
		}
		if d.img.owedChange(&c.Partition, resigning) != noCause {
			d.scheduleOwedChanges(owedChangesDelay)
			return
		}
	}
}

// scheduleOwedChanges sets the timer, unless it fires earlier.
func (d *decision) scheduleOwedChanges(delay time.Duration) {
	if at := d.now.Add(delay); d.owedChangesAt.IsZero() || at.Before(d.owedChangesAt) {
		d.owedChangesAt = at
		d.timers = append(d.timers, machine.Timer{Key: owedChangesKey, At: at})
	}
}
