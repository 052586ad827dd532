package telemetry

import (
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

// CountElections is a metadata watcher that counts the elections that may have lost committed records. As in Kafka, every controller runs it, so that the count survives the
// loss of the active one. It skips snapshots, whose records may be old.
func (m *Metrics) CountElections(next *controller.Image, c controller.Changes) {
	previous := m.quorum.elections.previous
	m.quorum.elections.previous = next
	if previous == nil || c.All {
		return
	}
	losses := controller.UnprovenReplicas{Image: next}
	if losses.LossesChanged(c) {
		for _, l := range losses.NewLosses(previous) {
			if l.Cause != controller.LossHandover { // those records were not committed
				m.quorum.elections.unclean.Add(1)
			}
		}
	}
}
