package controller

// The inputs of a partition's minimum ISR (package minisr): the topic's setting, and the partition's history.
//
// The history is part of the Partition, so a leader learns of a new minimum together with the ISR that has caused it. decision.emit
// updates it in every event. With nothing set, a topic that grows from one broker to three goes through these states:
//
//	event            replicas  ISR      learners  had full ISR  minimum
//	(start)          [1]       [1]      []        no            1
//	2 joins          [1 2]     [1]      [2]       no            1        also with min.insync.replicas=2
//	2 catches up     [1 2]     [1 2]    []        no            1        2 with min.insync.replicas=2
//	3 joins          [1 2 3]   [1 2]    [3]       no            1
//	3 catches up     [1 2 3]   [1 2 3]  []        yes           2
//	2 and 3 fail     [1 2 3]   [1]      []        yes           2        acks=all is rejected
//	3 is drained     [1 2]     [1 2]    []        no            1        after 2 has returned

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/minisr"
	"github.com/streambus/streambus/kafkaproto"
)

// MinISRLevel is the first level of streambus.version at which partitions have a history. A leader of an earlier release would ignore it,
// and commit records without the replicas that the controller considers eligible.
const MinISRLevel = 10

// InternalMinISRKeys has the broker property that sets min.insync.replicas of an internal topic, if it has one. As in Kafka, such a topic
// does not follow the cluster's default.
var InternalMinISRKeys = map[string]string{
	kafkaproto.TransactionsTopic: "transaction.state.log.min.isr",
	kafkaproto.ShareGroupsTopic:  "share.coordinator.state.topic.min.isr",
}

// ISRHistory returns the partition's input for minisr.Setting.Effective.
func (p *Partition) ISRHistory() minisr.History {
	return minisr.History{Learners: len(p.Learners), HadFullISR: p.HadFullISR}
}

// MinISR returns the partition's effective minimum ISR under its topic's setting.
func (p *Partition) MinISR(s minisr.Setting) int { return s.Effective(len(p.Replicas), p.ISRHistory()) }

// MinISR returns the setting, or else the lowest default of the topic's partitions.
func (t *Topic) MinISR(s minisr.Setting) int {
	lowest := math.MaxInt
	for _, p := range t.Partitions {
		lowest = min(lowest, s.Value(p.ISRHistory()))
	}
	return lowest
}

func (p *Partition) underMinISR(s minisr.Setting) bool { return len(p.ISR) < p.MinISR(s) }

func (p *Partition) hasISRHistory() bool { return len(p.Learners) > 0 || p.HadFullISR }

// updateISRHistory changes a copy of a partition, whose replicas or ISR may have changed, for an event at the given level.
//
// The replicas that a reassignment adds do not make a full ISR. A partition with two replicas has three in sync while it moves. If that
// counted, a cancellation would lower the minimum of a partition that may have an ELR.
func (p *Partition) updateISRHistory(level int16) {
	if level < MinISRLevel {
		p.Learners = nil
		return
	}
	p.Learners = removeIf(p.Learners, func(r int32) bool { return slices.Contains(p.ISR, r) || !slices.Contains(p.Replicas, r) })
	full := len(p.ISR) >= minisr.FullISR && len(p.Replicas)-len(p.Adding) >= minisr.FullISR
	p.HadFullISR = full || (p.HadFullISR && len(p.Replicas) >= minisr.FullISR)
}

// assignReplicas changes the replicas of a copy of a partition. The new ones are learners.
func (p *Partition) assignReplicas(replicas []int32) {
	p.Learners = slices.Concat(p.Learners, minus(replicas, p.Replicas))
	p.Replicas = replicas
}

// DefaultMinISR returns the minimum that a new topic reaches if nothing is set.
func (img *Image) DefaultMinISR() int {
	return minisr.Unset.Value(minisr.History{HadFullISR: img.level() >= MinISRLevel && img.DefaultReplicas() >= minisr.FullISR})
}

// MinISR returns the setting of a topic on a node with the configuration c, which includes the dynamic broker configs.
func (img *Image) MinISR(topic string, c *config.Config) minisr.Setting {
	if c.Origin(minisr.Key) == config.OriginDefault {
		return img.minISR(topic, minisr.Unset)
	}
	return img.minISR(topic, minisr.Setting(c.Int(minisr.Key)))
}

// minISR returns the setting of a topic on the controller.
func (d Defaults) minISR(img *Image, topic string) minisr.Setting {
	return img.minISR(topic, cmp.Or(img.storedMinISR(BrokerConfig, ""), d.MinInSyncReplicas))
}

func (img *Image) minISR(topic string, ofNode minisr.Setting) minisr.Setting {
	own := img.storedMinISR(TopicConfig, topic)
	switch {
	case own != minisr.Unset, InternalMinISRKeys[topic] != "" && img.level() >= MinISRLevel:
		return own
	case img.IgnoresMinISRProperty():
		return img.storedMinISR(BrokerConfig, "")
	}
	return ofNode
}

// IgnoresMinISRProperty reports whether min.insync.replicas in a node's own properties has no direct effect. With the ELR, all nodes must
// use the same value, so only the metadata counts. The active controller stores its property there (storeMinISRProperty). Below
// MinISRLevel, a stored default always exists, and overrides the property.
func (img *Image) IgnoresMinISRProperty() bool {
	return img.level() >= MinISRLevel && img.Features()[EligibleReplicas] > 0
}

func (img *Image) storedMinISR(kind ConfigKind, name string) minisr.Setting {
	n, err := strconv.Atoi(config.Canonical(img.Config(kind, name), minisr.Key))
	if err != nil { // absent; a value is validated when it is set
		return minisr.Unset
	}
	return minisr.Setting(max(1, n))
}

// minISRChange returns the event that stores a setting, or removes it if it is Unset.
func minISRChange(kind ConfigKind, name string, s minisr.Setting) *ConfigChanged {
	e := &ConfigChanged{Resource: ConfigResource{kind, name}, Key: minisr.Key}
	if s != minisr.Unset {
		e.Value = new(strconv.Itoa(int(s)))
	}
	return e
}

// storeMinISRProperty makes this controller's property the cluster's default, if the property is set and there is no default.
func (d *decision) storeMinISRProperty() error {
	if d.defaults.MinInSyncReplicas == minisr.Unset {
		return nil
	}
	if err := d.applyEmitted(); err != nil {
		return err
	}
	if d.img.IgnoresMinISRProperty() && d.img.storedMinISR(BrokerConfig, "") == minisr.Unset {
		d.emit(minISRChange(BrokerConfig, "", d.defaults.MinInSyncReplicas))
	}
	return nil
}

// raiseInternalMinISR takes the place of the history below MinISRLevel. An internal topic that is created with too few replicas then has
// min.insync.replicas=1, which is raised in the Step that gives it enough. A value that an operator sets later is kept.
func (d *decision) raiseInternalMinISR() error {
	if len(d.events) == 0 || d.level >= MinISRLevel {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(d.defaults.InternalMinISR)) {
		want := cmp.Or(d.defaults.InternalMinISR[name], minisr.Replicated)
		before, ok := d.Machine.img.Topic(name)
		if !ok || before.ReplicationFactor() >= int(want) || !slices.ContainsFunc(d.events, func(e Event) bool {
			c, ok := e.(*PartitionChanged)
			return ok && c.Topic == before.ID && len(c.Partition.Replicas) >= int(want)
		}) {
			continue
		}
		if err := d.applyEmitted(); err != nil {
			return err
		}
		if t, ok := d.img.Topic(name); ok && t.ReplicationFactor() >= int(want) && d.img.storedMinISR(TopicConfig, name) == 1 {
			d.emit(minISRChange(TopicConfig, name, want))
		}
	}
	return nil
}

// enableDefaultMinISR runs when the cluster reaches MinISRLevel. It starts the history of each partition, and removes the values that
// the lower levels have stored in place of a default. The metadata cannot distinguish those from an operator's, so this controller's
// properties decide.
func (d *decision) enableDefaultMinISR() error {
	if err := d.applyEmitted(); err != nil {
		return err
	}
	for t := range d.img.Topics() {
		for _, p := range t.Partitions {
			n := *p
			n.updateISRHistory(d.level)
			if n.HadFullISR {
				n.PartitionEpoch++
				d.emit(&PartitionChanged{Topic: t.ID, Partition: n})
			}
		}
	}
	if err := d.applyEmitted(); err != nil {
		return err
	}
	if d.img.IgnoresMinISRProperty() && d.defaults.MinInSyncReplicas == minisr.Unset && d.img.storedMinISR(BrokerConfig, "") == 1 {
		d.emit(minISRChange(BrokerConfig, "", minisr.Unset))
	}
	for t := range d.img.Topics() {
		if InternalMinISRKeys[t.Name] != "" {
			d.replaceInternalMinISR(t)
		}
	}
	return nil
}

// replaceInternalMinISR handles the config that an internal topic was created with below MinISRLevel: the property's value, whose default
// was 2, or 1 if the cluster was too small for that. A 2 stays if the new default would lower the minimum of a topic with three replicas.
func (d *decision) replaceInternalMinISR(t *Topic) {
	stored, property := d.img.storedMinISR(TopicConfig, t.Name), d.defaults.InternalMinISR[t.Name]
	lacksHistory := func(p *Partition) bool { return len(p.Replicas) >= minisr.FullISR && !p.HadFullISR }
	wasDefault := stored == minisr.Replicated && property == minisr.Unset && !slices.ContainsFunc(t.Partitions, lacksHistory)
	if wasDefault || (stored == 1 && property != 1) {
		d.emit(minISRChange(TopicConfig, t.Name, property))
	}
}
