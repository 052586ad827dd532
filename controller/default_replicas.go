package controller

// A topic whose replication factor is not configured gets MaxDefaultReplicas replicas. If the cluster has fewer brokers, the topic starts
// with one replica on each, and is marked as growing. It then gets further replicas as brokers join, because it would otherwise be lost with
// the first broker of a cluster, or keep too few replicas for having been created while the cluster was starting.

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"strconv"

	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

// MaxDefaultReplicas is the replication factor of a topic for which none is configured, once the cluster has that many brokers.
const MaxDefaultReplicas = 3

// DefaultReplicas returns the replication factor with which a topic is created if none is configured. It counts fenced brokers, which
// catch up when they return, but no drained or cordoned ones.
func (img *Image) DefaultReplicas() int16 { return newRing(img, 0).defaultReplicas() }

func (r *ring) defaultReplicas() int16 { return int16(max(1, min(MaxDefaultReplicas, len(r.brokers)))) }

// ConfiguredReplicas returns the replication factor in a broker property, or DefaultReplicas if that is not set.
func (img *Image) ConfiguredReplicas(c *config.Config, key string) int16 {
	if c.Origin(key) == config.OriginDefault {
		return img.DefaultReplicas()
	}
	return int16(c.Int(key))
}

// hasInternalReplicas reports whether a topic's replication factor comes from Defaults.InternalReplicas.
func hasInternalReplicas(name string, configs map[string]string) bool {
	return kafkaproto.InternalTopic(name) || (name == topicconfig.Topic && topicconfig.Owned(configs))
}

// targetReplicas returns the replication factor that a growing topic must reach.
func (d Defaults) targetReplicas(name string, configs map[string]string) int {
	if hasInternalReplicas(name, configs) {
		return int(d.InternalReplicas[name])
	}
	return int(cmp.Or(d.ReplicationFactor, MaxDefaultReplicas))
}

// markGrowing marks a new topic if it has too few replicas, and its creator has not chosen them. Brokers compute the replication factor of
// an internal topic themselves, so it is in the request.
func (d *decision) markGrowing(t CreateTopic, id kafkaproto.TopicID, factor int, configs map[string]string) {
	chosen := len(t.Assignments) > 0 || (t.ReplicationFactor != -1 && !hasInternalReplicas(t.Name, configs))
	if !chosen && factor < d.defaults.targetReplicas(t.Name, configs) {
		d.emit(growingField.set(id.String(), true))
	}
}

// growTopics adds replicas to the growing topics, and removes the marks of those that have enough. It runs when a broker is unfenced, and
// with the session timer for all other causes, such as the end of a drain or of a reassignment.
func (d *decision) growTopics() error {
	if !d.img.hasGrowingTopics() {
		return nil
	}
	if err := d.applyEmitted(); err != nil {
		return err
	}
	active := newRing(d.img, 0).active
	if active < 2 {
		return nil // without visiting the topics of a single broker, all of which are growing
	}
	for resource := range d.img.ConfigNames(growingConfig) {
		id, _ := kafkaproto.ParseTopicID(resource) // no topic has the zero ID
		t, exists := d.img.TopicByID(id)
		if exists && growingField.get(d.img, resource) {
			target := d.defaults.targetReplicas(t.Name, d.img.Config(TopicConfig, t.Name))
			target = int(min(int64(target), d.policyOf(t).upperLimit(config.MaxReplicasKey)))
			if t.ReplicationFactor() < min(target, active) {
				d.addReplicas(t, target)
			}
			if active < target || slices.ContainsFunc(t.Partitions, (*Partition).Moving) {
				continue
			}
		}
		d.emit(growingField.remove(resource))
	}
	return nil
}

func (img *Image) hasGrowingTopics() bool {
	for range img.ConfigNames(growingConfig) {
		return true
	}
	return false
}

// addInternalReplicas grows the internal topics when a broker is unfenced, even those without a mark: releases up to 0.9.0 set none.
func (d *decision) addInternalReplicas() error {
	if len(d.defaults.InternalReplicas) == 0 {
		return nil
	}
	if err := d.applyEmitted(); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(d.defaults.InternalReplicas)) {
		if t, ok := d.img.Topic(name); ok && hasInternalReplicas(name, d.img.Config(TopicConfig, name)) {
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

// addReplicas never removes a replica. The new ones join the ISR when they have caught up.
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
