package controller

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// An operator drains a broker before removing or restarting it. The drained brokers are listed in cluster-wide dynamic
// configs, so the lists survive restarts, and nodes of older releases can read them.
const (
	drainKey        = "broker.drain"         // brokers that should have no replicas
	drainLeadersKey = "broker.drain.leaders" // brokers that should have no leaderships
)

// DrainedBrokers returns the brokers that get no new replicas.
func (img *Image) DrainedBrokers() map[int32]bool {
	return parseBrokerIDs(img.Config(BrokerConfig, "")[drainKey])
}

// TakesNoLeaders reports whether a broker is drained, so that it is elected only if no other replica can lead.
func (img *Image) TakesNoLeaders(id int32) bool { return img.avoidedLeaders()[id] }

// avoidedLeaders returns the brokers in either drain list. They are elected only if no other replica can lead.
func (img *Image) avoidedLeaders() map[int32]bool {
	all := parseBrokerIDs(img.Config(BrokerConfig, "")[drainLeadersKey])
	maps.Copy(all, parseBrokerIDs(img.Config(BrokerConfig, "")[drainKey]))
	return all
}

// parseBrokerIDs parses a comma-separated list, and skips invalid elements.
func parseBrokerIDs(list string) map[int32]bool {
	ids := map[int32]bool{}
	for text := range strings.SplitSeq(list, ",") {
		if id, err := strconv.ParseInt(strings.TrimSpace(text), 10, 32); err == nil {
			ids[int32(id)] = true
		}
	}
	return ids
}

// electAfterDrainChange runs if this Step has changed a drain list. It moves leaderships away from the brokers in
// drainLeadersKey, and back to the brokers that are no longer drained.
//
// A broker that is only in drainKey keeps each leadership until that replica is reassigned. Clients pause at every
// leader change, and this way each partition has only one, and not all at the same time.
func (d *decision) electAfterDrainChange() error {
	if !slices.ContainsFunc(d.events, func(e Event) bool {
		c, ok := e.(*ConfigChanged)
		return ok && (c.Key == drainKey || c.Key == drainLeadersKey)
	}) {
		return nil
	}
	wasAvoided := d.Machine.img.avoidedLeaders()
	if err := d.applyEmitted(); err != nil {
		return err
	}
	e := d.election()
	for t := range d.img.Topics() {
		for _, p := range t.Partitions {
			if first := p.Replicas[0]; !e.resigning[p.Leader] && (!wasAvoided[first] || e.drained[first]) {
				continue
			}
			d.changeLeader(e, t, p, e.preferredCause(p))
		}
	}
	return nil
}
