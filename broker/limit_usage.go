package broker

import (
	"sync"
	"time"
)

// usageWait is how long LimitUsage waits for the coordinators, before it returns their previous measurement.
const usageWait = 200 * time.Millisecond

// LimitUsage returns the used fraction of each limit on the state of clients, by the name that docs/limits.md gives it. For a limit per
// principal, it is that of the principal that is closest to a rejection.
func (s *Server) LimitUsage() map[string]float64 {
	m := &s.memory
	s.refreshLedgers()
	now := s.env.Clock.Now()
	m.producers.Measure() // updates producerPeak
	return map[string]float64{
		"groups":            m.groups.ledger.Usage(),
		"transactional_ids": m.transactions.ledger.Usage(),
		"producer_ids":      float64(m.producerPeak.Value(now)) / float64(m.producers.Limit),
		"request_size":      float64(m.largestCost.Value(now)) / float64(m.maxCost),
		"sessions":          max(m.quotaUsage(clientSessions), m.quotaUsage(followerSessions)),
	}
}

func (s *Server) refreshLedgers() {
	now := s.env.Clock.Now()
	done := make(chan struct{})
	go func() { // measureState ends with the server
		defer close(done)
		var groups sync.WaitGroup
		groups.Go(func() { s.memory.groups.ledger.Refresh(now) })
		s.memory.transactions.ledger.Refresh(now)
		groups.Wait()
	}()
	timeout := s.env.Clock.NewTimer(usageWait)
	defer timeout.Stop()
	select {
	case <-done:
	case <-timeout.C():
	}
}

func (m *memoryPools) quotaUsage(id quotaID) (usage float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, a := range m.accounts {
		usage = max(usage, m.quotas[id].Usage(&a.quotas[id]))
	}
	return usage
}
