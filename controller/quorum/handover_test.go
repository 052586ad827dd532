package quorum

import (
	"os"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/pause"
)

func TestHandoverIsRepeatedIfTheControllerWasPaused(t *testing.T) {
	inner := env.NewFakeClock(time.Now())
	clock := pause.Watch(inner, func(time.Duration) {})
	defer clock.Stop()
	var q Quorum
	q.options.Env.Clock = clock
	var h handovers
	if h.worthRepeating(&q, os.ErrDeadlineExceeded) {
		t.Error("a leader that does not respond gets another round")
	}
	inner.Advance(5 * time.Second)
	if !h.worthRepeating(&q, os.ErrDeadlineExceeded) {
		t.Error("a round that expired during a pause is not repeated")
	}
	if h.worthRepeating(&q, errBrokerFailed) {
		t.Error("a failover waits for another round")
	}
}
