package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
)

// departed are the brokers whose processes have just died. Metadata goes on naming them for the time of a session: so does Kafka, which
// notices a death only then. They lead nothing any more.
//
// librdkafka since 2.10 depends on it. It stops the connection to a broker that metadata does not name any more, but a producer that commits
// offsets in a transaction waits for that connection if the broker was the group's coordinator, often for minutes. While the broker is
// named, each attempt to connect makes the producer look for the new coordinator.
type departed struct {
	n *Node

	mu    sync.Mutex
	until map[int32]time.Time // by node id
}

// changed compares what the metadata says of a broker with what it said before.
func (d *departed) changed(old, b *controller.Broker) {
	if b == nil || !b.Fenced || !old.Active() {
		return
	}
	d.mu.Lock()
	if d.until == nil {
		d.until = make(map[int32]time.Time)
	}
	d.until[b.ID] = d.n.o.Env.Clock.Now().Add(d.n.settings.defaults.SessionTimeout)
	d.mu.Unlock()
	d.n.running.Go(func() { d.check(b.ID) })
}

// silence is how long a host has to say that nobody listens.
const silence = time.Second

// check drops a broker whose host is silent: its session is over already, and clients would wait for their connections.
func (d *departed) check(id int32) {
	if err := d.n.liveness.requestVersions(id, silence); errors.Is(err, context.DeadlineExceeded) {
		d.mu.Lock()
		delete(d.until, id)
		d.mu.Unlock()
	}
}

// has returns whether metadata still names a fenced broker.
func (d *departed) has(id int32) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	until, ok := d.until[id]
	if ok && !d.n.o.Env.Clock.Now().Before(until) {
		delete(d.until, id)
		ok = false
	}
	return ok
}
