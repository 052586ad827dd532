package disk

import (
	"testing"
	"time"
)

func TestQueueAppliesLatencyAndBothLimits(t *testing.T) {
	for name, tc := range map[string]struct {
		operations, bytes int
		want              time.Duration // until the last one completes, if all arrive at once
	}{
		"idle":      {1, 4096, time.Millisecond},
		"IOPS":      {3000, 4096, 1001 * time.Millisecond},
		"bandwidth": {500, 250_000, 1001 * time.Millisecond},
	} {
		var q queue
		for _, now := range []time.Time{time.Unix(0, 0), time.Unix(60, 0)} { // idle time earns no credit
			var done time.Time
			for range tc.operations {
				done = q.admit(now, tc.bytes)
			}
			if got := done.Sub(now).Round(time.Millisecond); got != tc.want {
				t.Errorf("%s: got %s, want %s", name, got, tc.want)
			}
		}
	}
}
