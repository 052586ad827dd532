package controller

import (
	"slices"

	"github.com/streambus/streambus/internal/minisr"
)

// prepareEligibleReplicas prepares the configs for the ELR feature, as Kafka does. The ELR is correct only if the
// controller and all leaders use the same min.insync.replicas. So it sets a cluster-wide default, and removes the
// values of individual brokers. From MinISRLevel on, the absence of a default is such a common value too.
func (d *decision) prepareEligibleReplicas(level int16) {
	setting := d.defaults.MinInSyncReplicas
	if level < MinISRLevel {
		setting = max(1, setting)
	}
	if setting != minisr.Unset && d.img.storedMinISR(BrokerConfig, "") == minisr.Unset {
		d.emit(minISRChange(BrokerConfig, "", setting))
	}
	for name := range d.img.ConfigNames(BrokerConfig) {
		if _, set := d.img.Config(BrokerConfig, name)[minisr.Key]; set && name != "" {
			d.emit(&ConfigChanged{Resource: ConfigResource{BrokerConfig, name}, Key: minisr.Key})
		}
	}
}

// applyMinISRChange runs after a change that can affect the default of min.insync.replicas or a topic's value.
func (d *decision) applyMinISRChange() error {
	if err := d.storeMinISRProperty(); err != nil {
		return err
	}
	return d.clearObsoleteELRs()
}

// clearObsoleteELRs runs after a change of min.insync.replicas. It clears the ELR of each partition whose ISR now
// satisfies the minimum, because its leader commits records without the replicas in the ELR.
func (d *decision) clearObsoleteELRs() error {
	if d.img.Features()[EligibleReplicas] == 0 || !slices.ContainsFunc(d.events, func(e Event) bool {
		c, ok := e.(*ConfigChanged)
		return ok && c.Key == minisr.Key
	}) {
		return nil
	}
	if err := d.applyEmitted(); err != nil {
		return err
	}
	for t := range d.img.Topics() {
		for _, p := range t.Partitions {
			if len(p.ELR) == 0 || p.underMinISR(d.defaults.minISR(d.img, t.Name)) {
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
