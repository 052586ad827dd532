package liveness

import (
	"context"
	"errors"
	"time"

	"github.com/streambus/streambus/controller"
)

// BrokerChanged is called with a broker's previous and current registration. If the broker was fenced, after a crash or in a controlled shutdown,
// it starts the period in which JustDied reports it.
func (m *Monitor) BrokerChanged(old, b *controller.Broker) {
	if b == nil || !b.Fenced || old.Fenced {
		return
	}
	m.mu.Lock()
	m.departed[b.ID] = m.o.Clock.Now().Add(m.o.SessionTimeout)
	m.mu.Unlock()
	m.o.Go(func() { m.dropIfUnreachable(b.ID) })
}

// hostProbeTimeout is how long the host of a fenced broker has to accept or reset a connection.
const hostProbeTimeout = time.Second

// dropIfUnreachable stops listing a fenced broker whose host does not respond. Its session has already expired, and
// clients would wait for their connection attempts to time out.
func (m *Monitor) dropIfUnreachable(id int32) {
	if err := m.requestVersions(id, hostProbeTimeout); errors.Is(err, context.DeadlineExceeded) {
		m.mu.Lock()
		delete(m.departed, id)
		m.mu.Unlock()
	}
}

// JustDied reports whether Metadata still lists a fenced broker, which leads nothing. It does so for one session timeout, like Kafka,
// which only notices the death then.
//
// librdkafka since 2.10 depends on this. It closes the connection to an unlisted broker, but a producer that commits offsets in a
// transaction waits for that connection, often for minutes, if the broker was the group's coordinator. While the broker is listed, each
// failed attempt to connect makes the producer look for the new coordinator.
func (m *Monitor) JustDied(id int32) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	until, ok := m.departed[id]
	if ok && !m.o.Clock.Now().Before(until) {
		delete(m.departed, id)
		ok = false
	}
	return ok
}
