package broker

// librdkafka since 2.10 can hang in send_offsets_to_transaction. It caches the group's coordinator, and keeps that entry when it discards the
// broker: because Metadata has stopped listing it, or because all its connections have closed, which behind a gateway may be just one. After
// AddOffsetsToTxn, it then waits for a connection that it will never open. It looks up the coordinator again only when any of its
// connections opens or closes.
//
// So the broker closes a connection on which such a client falls silent between AddOffsetsToTxn and EndTxn. That connection serves only the
// transaction coordinator, and the transaction continues on the next one. An application that is merely slow reconnects needlessly.

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/librdkafka"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/monotime"
)

const (
	staleCoordinatorSilence  = 2 * time.Second
	coordinatorQueryInterval = time.Second
)

// noteTransactionStep is called by the reader for every request.
func (c *conn) noteTransactionStep(key kmsg.Key) {
	switch key {
	case kmsg.AddOffsetsToTxn:
		c.sendsOffsets.Store(c.cachesStaleCoordinators())
	case kmsg.EndTxn, kmsg.InitProducerID:
		c.sendsOffsets.Store(false)
	}
}

// mayAwaitStaleCoordinator reports whether the connection should be closed.
func (c *conn) mayAwaitStaleCoordinator(now monotime.Instant) bool {
	return c.sendsOffsets.Load() && c.idleFor(now, staleCoordinatorSilence)
}

// awaitCoordinatorQueryInterval delays the lookup of a transaction coordinator on a gateway's new connection.
//
// A client that loses its connections just after AddOffsetsToTxn has none left to be closed, and looks for the group's coordinator at most
// once per coordinatorQueryInterval. Its first attempt finds no broker. Its last chance is when it connects to the transaction coordinator
// again, so that must not happen within the interval.
func (c *conn) awaitCoordinatorQueryInterval() {
	if c.options.Gateway == nil || !c.cachesStaleCoordinators() {
		return
	}
	clock := c.s.env.Clock
	if left := c.opened.Add(coordinatorQueryInterval).Sub(clock.Now()); left > 0 {
		env.Sleep(c.ctx, clock, left)
	}
}

func (c *conn) cachesStaleCoordinators() bool {
	return librdkafka.IdentifiesBrokersByID(c.software, c.softwareVersion)
}
