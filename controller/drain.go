package controller

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// An operator drains a broker before it is removed or restarted. Which ones are drained is a property of the cluster, so it is there after a
// restart of any node, and nodes of older releases can read it.
const (
	drainKey        = "broker.drain"         // no replicas
	drainLeadersKey = "broker.drain.leaders" // no leaderships
)

// DrainedBrokers returns the brokers that get no new replicas.
func (img *Image) DrainedBrokers() map[int32]bool {
	return parseBrokerIDs(img.Config(BrokerConfig, "")[drainKey])
}

// TakesNoLeaders returns true if a broker is elected only where no other can lead.
func (img *Image) TakesNoLeaders(id int32) bool { return img.takesNoLeaders()[id] }

// takesNoLeaders returns the brokers that are elected only where no other can lead.
func (img *Image) takesNoLeaders() map[int32]bool {
	all := parseBrokerIDs(img.Config(BrokerConfig, "")[drainLeadersKey])
	maps.Copy(all, parseBrokerIDs(img.Config(BrokerConfig, "")[drainKey]))
	return all
}

// parseBrokerIDs reads a comma-separated list.
func parseBrokerIDs(list string) map[int32]bool {
	ids := map[int32]bool{}
	for text := range strings.SplitSeq(list, ",") {
		if id, err := strconv.ParseInt(strings.TrimSpace(text), 10, 32); err == nil {
			ids[int32(id)] = true
		}
	}
	return ids
}

// leadersAfterDrains moves leaderships away from brokers that this Step has told to give them up, and back to those that are not drained any
// more. A broker that is to lose its replicas keeps each leadership until the replica goes: clients pause at every change of a leader, and
// this way there is one for each partition, and not all in the same moment.
func (d *decision) leadersAfterDrains() error {
	if !slices.ContainsFunc(d.events, func(e Event) bool {
		c, ok := e.(*ConfigChanged)
		return ok && (c.Key == drainKey || c.Key == drainLeadersKey)
	}) {
		return nil
	}
	was := d.Machine.img.takesNoLeaders()
	if err := d.applyEmitted(); err != nil {
		return err
	}
	e := d.election()
	for t := range d.img.Topics() {
		for _, p := range t.Partitions {
			if first := p.Replicas[0]; !e.resigning[p.Leader] && (!was[first] || e.drained[first]) {
				continue
			}
			if next := e.preferred(t.ID, p); next != nil {
				d.emit(&PartitionChanged{Topic: t.ID, Partition: *next})
			}
		}
	}
	return nil
}
