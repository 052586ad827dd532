package markerchannel

import (
	"testing"

	"github.com/streambus/streambus/coordinator/txns"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

func TestMarkerIsNotDatedBeforeItsDecision(t *testing.T) {
	const now = 100_000 // on the leader
	for decided, want := range map[kafkaproto.Timestamp]kafkaproto.Timestamp{0: now, now - 5: now, now + 5: now + 5, now + 60_000: now} {
		req := markersRequest([]marker{{Marker: txns.Marker{Version: 1, DecidedAt: decided}}})
		received := partition.Marker{DecidedAt: decidedAt(&req.Markers[0].UnknownTags)}
		if got := received.Batch(now).MaxTimestamp(); got != want {
			t.Errorf("the marker of a decision at %d has the timestamp %d, want %d", decided, got, want)
		}
	}
}
