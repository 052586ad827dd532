package replication

import (
	"testing"

	"github.com/streambus/streambus/kafkaproto"
)

func TestAlternatingLogStartOffsetsWakeOnlyOnce(t *testing.T) {
	l := Leader{self: 1, replicas: []replica{{id: 2, start: kafkaproto.NoOffset}}}
	for i, c := range []struct {
		start kafkaproto.Offset
		wakes bool
	}{{0, true}, {5, true}, {0, false}, {5, false}, {6, true}} {
		wakes := l.ReportStart(2, c.start)
		if low := l.LowWatermark(10, func(int32) bool { return true }); wakes != c.wakes || low != c.start {
			t.Errorf("report %d: wakes %v, low watermark %d", i, wakes, low)
		}
	}
}
