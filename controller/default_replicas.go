package controller

// A topic whose replication factor is not configured gets MaxDefaultReplicas replicas. If the cluster has fewer brokers, the topic starts
// with one replica on each, and is marked as growing. It then gets further replicas as brokers join, because it would otherwise be lost with
// the first broker of a cluster, or keep too few replicas for having been created while the cluster was starting.
//
// The mark stays until an operator chooses a replication factor. It permits a drain to take replicas back if no other broker can hold them
// (package balance), after which the topic grows again.

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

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

// Growing reports whether a topic's number of replicas follows the number of brokers.
func (img *Image) Growing(t *Topic) bool { return growingField.get(img, t.ID.String()) }

// EndGrowth makes a topic keep its current number of replicas. The result is nil.
//
// Errors: UNKNOWN_TOPIC_OR_PARTITION.
type EndGrowth struct{ Topic string }

func (EndGrowth) command() {}

func (c EndGrowth) decide(d *decision) error {
	t, ok := d.img.Topic(c.Topic)
	if !ok {
		return kafkaproto.ErrUnknownTopicOrPartition.With("Unable to find a topic named %s.", c.Topic)
	}
	if d.img.Growing(t) {
		d.emit(growingField.remove(t.ID.String()))
	}
	return nil
}

// growTopics adds replicas to the growing topics. It runs when a broker is unfenced, and with the session timer for all other causes, such
// as the end of a drain or of a reassignment.
func (d *decision) growTopics() error {
	if err := d.applyEmitted(); err != nil {
		return err
	}
	if d.img.brokers.Len() < 2 {
		return nil // without visiting the topics of a single broker, all of which are growing
	}
	ring := newRing(d.img, 0)
	for resource := range d.img.ConfigNames(growingConfig) {
		id, _ := kafkaproto.ParseTopicID(resource) // no topic has the zero ID
		t, exists := d.img.TopicByID(id)
		if !exists || !growingField.get(d.img, resource) {
			d.emit(growingField.remove(resource))
			continue
		}
		configs := d.img.Config(TopicConfig, t.Name)
		target := int(min(int64(d.defaults.targetReplicas(t.Name, configs)), d.policyOf(t).upperLimit(config.MaxReplicasKey)))
		if slices.ContainsFunc(t.Partitions, func(p *Partition) bool { return ring.canExtend(p, target) }) {
			d.addReplicas(t, target)
		} else if t.ReplicationFactor() >= target && d.defaults.configuresReplicas(t.Name, configs) {
			d.emit(growingField.remove(resource))
		}
	}
	return nil
}

// configuresReplicas reports whether a property sets the replication factor for a topic.
func (d Defaults) configuresReplicas(name string, configs map[string]string) bool {
	if hasInternalReplicas(name, configs) {
		return d.InternalReplicas[name] == 0
	}
	return d.ReplicationFactor != 0
}

// markInternalTopics marks the internal topics with too few replicas when a broker is unfenced: releases up to 0.9.0 set no marks.
func (d *decision) markInternalTopics() {
	for _, name := range slices.Sorted(maps.Keys(d.defaults.InternalReplicas)) {
		t, ok := d.img.Topic(name)
		if !ok || d.img.Growing(t) || !hasInternalReplicas(name, d.img.Config(TopicConfig, name)) {
			continue
		}
		if t.ReplicationFactor() < int(d.defaults.InternalReplicas[name]) {
			d.emit(growingField.set(t.ID.String(), true))
		}
	}
}

// addReplicas never removes a replica. The new ones are learners until they have caught up (min_isr.go).
func (d *decision) addReplicas(t *Topic, target int) {
	ring := newRing(d.img, binary.BigEndian.Uint64(t.ID[:]))
	for i, p := range t.Partitions {
		if !ring.canExtend(p, target) {
			continue
		}
		n := *p
		n.assignReplicas(ring.extend(p.Replicas, target, i))
		n.PartitionEpoch++
		d.emit(&PartitionChanged{Topic: t.ID, Partition: n})
	}
}

// canExtend reports whether a partition has fewer than factor replicas, and an active broker lacks one. An operator's reassignment takes
// precedence.
func (r *ring) canExtend(p *Partition, factor int) bool {
	lacksReplica := func(b rackedBroker) bool { return !slices.Contains(p.Replicas, b.id) }
	return len(p.Replicas) < factor && !p.Moving() && slices.ContainsFunc(r.brokers[:r.active], lacksReplica)
}

// extend adds active brokers to a partition's replicas until there are factor of them or none is left, preferring racks that the
// partition does not use yet. To spread the leaders, it orders the replicas of the i-th partition along the ring,
// starting at the i-th broker.
func (r *ring) extend(replicas []int32, factor, i int) []int32 {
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
