package telemetry

import (
	"slices"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streambus/streambus/controller"
)

// elections tracks the controller and partition leader elections that this node has observed.
type elections struct {
	controllerEpoch atomic.Int32 // of the last active controller
	unclean         atomic.Uint64
	previous        *controller.Image // belongs to the caller of CountElections
}

func newElections(r *prometheus.Registry) *elections {
	e := &elections{}
	opts := prometheus.CounterOpts{Name: "streambus_unclean_elections_total", Help: "Unclean leader elections that this controller has seen."}
	r.MustRegister(prometheus.NewCounterFunc(opts, func() float64 { return float64(e.unclean.Load()) }))
	return e
}

// CountElections is a metadata watcher that counts unclean elections. As in Kafka, every controller runs it, so that the count survives the
// loss of the active one. It skips snapshots, which lack the states that preceded their leaders' elections.
func (m *Metrics) CountElections(next *controller.Image, c controller.Changes) {
	previous := m.quorum.elections.previous
	m.quorum.elections.previous = next
	if previous == nil || c.All {
		return
	}
	for _, id := range c.Topics {
		before, existed := previous.TopicByID(id)
		after, exists := next.TopicByID(id)
		if !existed || !exists {
			continue
		}
		for i := range min(len(before.Partitions), len(after.Partitions)) {
			if electedUncleanly(before.Partitions[i], after.Partitions[i]) {
				m.quorum.elections.unclean.Add(1)
			}
		}
	}
}

// electedUncleanly applies Kafka's rule: the new leader was in neither the ISR nor the ELR. A replica can also join the ISR and become the
// leader within one change, as at the end of a reassignment. An unclean election differs from that by leaving the leader alone in the ISR.
func electedUncleanly(before, after *controller.Partition) bool {
	leader := after.Leader
	if leader == before.Leader || leader == controller.NoLeader || slices.Contains(before.ISR, leader) || slices.Contains(before.ELR, leader) {
		return false
	}
	reassigned := before.Leader != controller.NoLeader && slices.Contains(before.Adding, leader) && len(after.Adding) == 0
	return len(after.ISR) == 1 && !reassigned
}
