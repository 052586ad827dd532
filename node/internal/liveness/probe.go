package liveness

import (
	"errors"
	"time"

	"github.com/streambus/streambus/partition/interbroker"
)

const (
	// stoppedProbeInterval is the minimum time between two probes of a broker for Stopped.
	stoppedProbeInterval = 250 * time.Millisecond
	// reachTimeout allows for a new connection and its handshakes on a slow network. It is also how long the result of
	// a probe is valid.
	reachTimeout = 5 * time.Second
	// maxReachProbes bounds the connections that ReachesAnyBroker opens.
	maxReachProbes = 8
)

// probeResult is the outcome of the probes of one broker for Stopped.
type probeResult struct {
	notListening bool
	finished     time.Time
	running      bool
}

// Stopped reports whether the last probe of a broker ended with "connection refused", and starts another probe. It does
// not block, so the first call returns false.
func (m *Monitor) Stopped(id int32) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	last := m.probes[id]
	age := m.o.Clock.Now().Sub(last.finished)
	if !last.running && age >= stoppedProbeInterval && m.ctx.Err() == nil {
		last.running = true
		m.probes[id] = last
		go func() { // ends with m.ctx
			notListening := errors.Is(m.requestVersions(id, reachTimeout), interbroker.ErrRefused)
			m.mu.Lock()
			defer m.mu.Unlock()
			m.probes[id] = probeResult{notListening: notListening, finished: m.o.Clock.Now()}
		}()
	}
	return last.notListening && age < reachTimeout
}

// ReachesAnyBroker reports whether another active broker responds. It tries only a few.
func (m *Monitor) ReachesAnyBroker(self int32) bool {
	responses := make(chan bool, maxReachProbes)
	probes := 0
	for b := range m.o.Image().Brokers() {
		if b.ID != self && b.Active() && probes < maxReachProbes {
			probes++
			go func() { responses <- m.requestVersions(b.ID, reachTimeout) == nil }()
		}
	}
	for range probes {
		if <-responses {
			return true
		}
	}
	return false
}
