package replication

import (
	"testing"

	"github.com/streambus/streambus/kafkaproto"
)

func TestHighWatermarkFallsBeforeTruncation(t *testing.T) {
	f := Follow(1, 5, LocalLog{Ends: Ends{Written: 40, Flushed: 40}, Start: 10}, 30, Backoff{})
	for _, c := range []struct{ to, high kafkaproto.Offset }{{35, 30}, {20, 20}, {25, 20}, {3, 10}} {
		f.Cutting(c.to)
		if got := f.HighWatermark(); got != c.high {
			t.Errorf("the high watermark is %d when the log is about to end at %d, want %d", got, c.to, c.high)
		}
	}
}
