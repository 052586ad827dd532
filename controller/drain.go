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
func (img *Image) DrainedBrokers() map[int32]bool { return img.brokersIn(drainKey) }

// LeavesLeaders returns true if a broker leads only what no other can.
func (img *Image) LeavesLeaders(id int32) bool { return img.leavesLeaders()[id] }

// leavesLeaders returns the brokers that lead only what no other can.
func (img *Image) leavesLeaders() map[int32]bool {
	all := img.brokersIn(drainLeadersKey)
	maps.Copy(all, img.brokersIn(drainKey))
	return all
}

func (img *Image) brokersIn(key string) map[int32]bool {
	ids := map[int32]bool{}
	for text := range strings.SplitSeq(img.Config(BrokerConfig, "")[key], ",") {
		if id, err := strconv.ParseInt(strings.TrimSpace(text), 10, 32); err == nil {
			ids[int32(id)] = true
		}
	}
	return ids
}

// leadersAfterDrains moves leaderships away from brokers that this Step has drained, and back to those that are not drained any more.
func (d *decision) leadersAfterDrains() error {
	if !slices.ContainsFunc(d.events, func(e Event) bool {
		c, ok := e.(*ConfigChanged)
		return ok && (c.Key == drainKey || c.Key == drainLeadersKey)
	}) {
		return nil
	}
	was := d.Machine.img.leavesLeaders()
	if err := d.applyEmitted(); err != nil {
		return err
	}
	e := d.election()
	for t := range d.img.Topics() {
		for _, p := range t.Partitions {
			if first := p.Replicas[0]; !e.drained[p.Leader] && (!was[first] || e.drained[first]) {
				continue
			}
			if next := e.preferred(p); next != nil {
				d.emit(&PartitionChanged{Topic: t.ID, Partition: *next})
			}
		}
	}
	return nil
}
