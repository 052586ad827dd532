package broker

// librdkafka since 2.10 can hang in send_offsets_to_transaction. It caches the group's coordinator, and keeps that entry when it discards the
// broker: because Metadata has stopped listing it, or because all its connections have closed, which behind a gateway may be just one. After
// AddOffsetsToTxn, it then waits for a connection that it will never open. It looks up the coordinator again only when any of its
// connections opens or closes.
//
// So the broker closes a connection on which such a client falls silent between AddOffsetsToTxn and EndTxn. That connection serves only the
// transaction coordinator, and the transaction continues on the next one. An application that is merely slow reconnects needlessly, so a
// regular listener does this only while a cache entry from before a change of the brokers may exist.

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
)

const (
	staleCoordinatorSilence = 2 * time.Second
	// coordinatorCacheTime is the default of librdkafka's metadata.max.age.ms.
	coordinatorCacheTime = 15 * time.Minute
)

// noteTransactionStep is called by the reader for every request.
func (c *conn) noteTransactionStep(key kmsg.Key) {
	switch key {
	case kmsg.AddOffsetsToTxn:
		version, isLibrdkafka := librdkafkaVersion(c.software, c.softwareVersion)
		c.sendsOffsets.Store(isLibrdkafka && identifiesBrokersByID(version))
	case kmsg.EndTxn, kmsg.InitProducerID:
		c.sendsOffsets.Store(false)
	}
}

// mayAwaitStaleCoordinator reports whether the connection should be closed. now is in Unix nanoseconds.
func (c *conn) mayAwaitStaleCoordinator(now int64, brokersChanged bool) bool {
	return c.sendsOffsets.Load() && (brokersChanged || c.options.Gateway != nil) && c.idleFor(now, staleCoordinatorSilence)
}

// brokerChanges tracks when the set of unfenced broker registrations last changed. Server.mu guards it.
type brokerChanges struct {
	epochs int64 // their sum
	last   time.Time
}

// recent reports whether that was within coordinatorCacheTime. The first call counts as a change.
func (b *brokerChanges) recent(image *controller.Image, now time.Time) bool {
	var epochs int64
	for broker := range image.Brokers() {
		if !broker.Fenced {
			epochs += broker.Epoch
		}
	}
	if epochs != b.epochs {
		b.epochs = epochs
		b.last = now
	}
	return now.Sub(b.last) < coordinatorCacheTime
}
