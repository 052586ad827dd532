package controller

import (
	"slices"
	"strconv"
)

// minISRKey is the config for the minimum number of replicas that have each committed record.
const minISRKey = "min.insync.replicas"

// prepareEligibleReplicas prepares the configs for the ELR feature, as Kafka does. The ELR is correct only if the
// controller and all leaders use the same min.insync.replicas. So it sets a cluster-wide default, and removes the
// values of individual brokers.
func (d *decision) prepareEligibleReplicas() {
	cluster := ConfigResource{Kind: BrokerConfig}
	if _, set := d.img.Config(BrokerConfig, "")[minISRKey]; !set {
		value := strconv.Itoa(max(1, d.defaults.MinInSyncReplicas))
		d.emit(&ConfigChanged{Resource: cluster, Key: minISRKey, Value: &value})
	}
	for name := range d.img.ConfigNames(BrokerConfig) {
		if _, set := d.img.Config(BrokerConfig, name)[minISRKey]; set && name != "" {
			d.emit(&ConfigChanged{Resource: ConfigResource{BrokerConfig, name}, Key: minISRKey})
		}
	}
}

// clearObsoleteELRs runs after a change of min.insync.replicas. It clears the ELR of each partition whose ISR now
// satisfies the minimum, because its leader commits records without the replicas in the ELR.
func (d *decision) clearObsoleteELRs() error {
	if d.img.Features()[EligibleReplicas] == 0 || !slices.ContainsFunc(d.events, func(e Event) bool {
		c, ok := e.(*ConfigChanged)
		return ok && c.Key == minISRKey
	}) {
		return nil
	}
	if err := d.applyEmitted(); err != nil {
		return err
	}
	for t := range d.img.Topics() {
		for _, p := range t.Partitions {
			if len(p.ELR) == 0 || len(p.ISR) < min(rulesOf(d.img, d.defaults, t).minISR, len(p.Replicas)) {
				continue
			}
			n := *p
			n.ELR, n.LastKnownELR = nil, nil
			n.PartitionEpoch++
			d.emit(&PartitionChanged{Topic: t.ID, Partition: n})
		}
	}
	return nil
}
