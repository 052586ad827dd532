package telemetry

import (
	"context"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
)

// Kafka's exporters report the whole cluster even while it has no controller, which is when alerts need them most. Every node has the
// metadata, but only one may report it, or sums over the nodes would be wrong. That reporter is the active controller. A broker that knows
// of none pings the other brokers at each scrape, and stands in unless one with a lower ID responds.
//
// A broker that is cut off cannot distinguish that from the loss of all other nodes, so it stands in too. If Prometheus still reaches it,
// the series then exist twice. Silence would be worse: they would not exist at all after the loss of a majority.

// pingTimeout is well below Prometheus' default scrape timeout of 10 s.
const pingTimeout = 2 * time.Second

// reportingDuty is what a node reports in addition to its own state.
type reportingDuty struct {
	cluster     bool           // brokers, topics, and partitions without a running leader
	unreachable map[int32]bool // brokers that did not respond, and that no controller can fence
}

// covers reports whether this node reports a partition in place of its leader.
func (d reportingDuty) covers(p *controller.Partition) bool {
	return d.cluster && (p.Leader == controller.NoLeader || d.unreachable[p.Leader])
}

// duty returns this node's duty for one scrape.
func (s *Source) duty() reportingDuty {
	if id, _, ok := s.Controller(); ok {
		return reportingDuty{cluster: id == s.NodeID}
	}
	if s.Ping == nil {
		return reportingDuty{}
	}
	unreachable := s.pingBrokers()
	for id, failed := range unreachable {
		if id < s.NodeID && !failed {
			return reportingDuty{}
		}
	}
	return reportingDuty{cluster: true, unreachable: unreachable}
}

// pingBrokers returns, for each other registered broker, whether it failed to respond.
func (s *Source) pingBrokers() map[int32]bool {
	ctx, cancel := context.WithTimeout(context.Background(), pingTimeout)
	defer cancel()
	var mu sync.Mutex
	var pings sync.WaitGroup
	unreachable := map[int32]bool{}
	for b := range s.Image().Brokers() {
		if b.ID == s.NodeID {
			continue
		}
		pings.Go(func() {
			err := s.Ping(ctx, b.ID)
			mu.Lock()
			defer mu.Unlock()
			unreachable[b.ID] = err != nil
		})
	}
	pings.Wait()
	return unreachable
}
