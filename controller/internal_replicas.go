package controller

import (
	"encoding/binary"
	"maps"
	"slices"
	"strconv"

	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/internal/config"
)

// addInternalReplicas adds replicas to the internal topics when brokers join. A topic that was created in a
// single-broker cluster would otherwise be lost with that broker. It changes only topics whose replication factor is
// not configured (Defaults.InternalReplicas), and never removes a replica. New replicas join the ISR when they have
// caught up.
func (d *decision) addInternalReplicas() error {
	if len(d.defaults.InternalReplicas) == 0 {
		return nil
	}
	if err := d.applyEmitted(); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(d.defaults.InternalReplicas)) {
		if name == topicconfig.Topic && !topicconfig.Owned(d.img.Config(TopicConfig, name)) {
			continue
		}
		if t, ok := d.img.Topic(name); ok {
			d.addReplicas(t, int(d.defaults.InternalReplicas[name]))
		}
	}
	return nil
}

// raiseInternalMinISR sets an internal topic's configured min.insync.replicas if this Step has given it enough
// replicas. A topic that is created with fewer starts with min.insync.replicas=1. A value that an operator sets later
// is kept.
func (d *decision) raiseInternalMinISR() error {
	if len(d.events) == 0 {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(d.defaults.InternalMinISR)) {
		want := d.defaults.InternalMinISR[name]
		before, ok := d.Machine.img.Topic(name)
		if !ok || before.ReplicationFactor() >= want || !slices.ContainsFunc(d.events, func(e Event) bool {
			c, ok := e.(*PartitionChanged)
			return ok && c.Topic == before.ID && len(c.Partition.Replicas) >= want
		}) {
			continue
		}
		if err := d.applyEmitted(); err != nil {
			return err
		}
		if t, ok := d.img.Topic(name); ok && t.ReplicationFactor() >= want && config.Canonical(d.img.Config(TopicConfig, name), minISRKey) == "1" {
			value := strconv.Itoa(want)
			d.emit(&ConfigChanged{Resource: ConfigResource{TopicConfig, name}, Key: minISRKey, Value: &value})
		}
	}
	return nil
}

func (d *decision) addReplicas(t *Topic, target int) {
	ring := newRing(d.img, binary.BigEndian.Uint64(t.ID[:]))
	for i, p := range t.Partitions {
		if p.Moving() {
			continue // the operator's reassignment determines its replicas
		}
		replicas := ring.extend(p.Replicas, min(target, ring.active), i)
		if len(replicas) == len(p.Replicas) {
			continue
		}
		n := *p
		n.Replicas = replicas
		n.PartitionEpoch++
		d.emit(&PartitionChanged{Topic: t.ID, Partition: n})
	}
}

// extend adds active brokers to a partition's replicas until there are factor of them, preferring racks that the
// partition does not use yet. To spread the leaders, it orders the replicas of the i-th partition along the ring,
// starting at the i-th broker.
func (r *ring) extend(replicas []int32, factor, i int) []int32 {
	if len(replicas) >= factor {
		return replicas
	}
	rotated := append(slices.Clone(r.brokers[i%r.active:r.active]), r.brokers[:i%r.active]...)
	racks := map[string]bool{}
	for _, s := range r.brokers {
		if slices.Contains(replicas, s.id) {
			racks[s.rack] = true
		}
	}
	all := slices.Clone(replicas)
	for _, anyRack := range []bool{false, true} {
		for _, s := range rotated {
			if len(all) < factor && !slices.Contains(all, s.id) && (anyRack || !racks[s.rack]) {
				all = append(all, s.id)
				racks[s.rack] = true
			}
		}
	}
	ordered := make([]int32, 0, len(all))
	for _, s := range rotated {
		if slices.Contains(all, s.id) {
			ordered = append(ordered, s.id)
		}
	}
	for _, id := range all {
		if !slices.Contains(ordered, id) {
			ordered = append(ordered, id) // not an active broker of the ring
		}
	}
	return ordered
}
