package quorum

import (
	"github.com/streambus/streambus/internal/system/resources"
)

// Limits on connections that have not completed their handshake. A queued connection costs only a descriptor and a goroutine. The limits
// per host keep one caller's stalled connections from delaying the other nodes.
const (
	maxHandshakes        = 128
	maxHandshakesPerHost = 16
	maxPending           = 2048 // running or queued; further connections wait to be accepted
	maxPendingPerHost    = 256  // further connections are closed
)

// newHandshakeSlots returns the semaphore for running handshakes, whose keys are hosts.
func newHandshakeSlots() *resources.Semaphore[string] {
	return resources.NewSemaphore[string](resources.SemaphoreLimits{
		Slots:            maxHandshakes,
		SlotsPerKey:      maxHandshakesPerHost,
		MaxPendingPerKey: maxPendingPerHost,
	})
}
