package liveness

import (
	"context"
	"errors"
	"time"

	"github.com/streambus/streambus/controller"
)

// BrokerChanged compares what the metadata says of a broker with what it said before.
func (m *Monitor) BrokerChanged(old, b *controller.Broker) {
	if b == nil || !b.Fenced || !old.Active() {
		return
	}
	m.mu.Lock()
	m.departed[b.ID] = m.o.Clock.Now().Add(m.o.SessionTimeout)
	m.mu.Unlock()
	m.o.Go(func() { m.check(b.ID) })
}

// refusalTimeout is how long a host has to say that nobody listens.
const refusalTimeout = time.Second

// check drops a broker whose host is silent: its session is over already, and clients would wait for their connections.
func (m *Monitor) check(id int32) {
	if err := m.requestVersions(id, refusalTimeout); errors.Is(err, context.DeadlineExceeded) {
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
