package gapcheck

import (
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

func TestRecentMarkers(t *testing.T) {
	batches, end := parseLog(t, strings.Repeat("a ", 500))
	for offset, written := range map[kafkaproto.Offset]kafkaproto.Timestamp{10: 1000, 20: 7000, 300: 9000, 400: 60_000} {
		batches[offset] = kafkaproto.ControlBatch(kafkaproto.ControlCommit, producer, 0, 0, written)
		batches[offset].SetBaseOffset(offset)
	}
	for _, c := range []struct {
		start, end, want kafkaproto.Offset
		maxBytes         int
	}{
		{0, 500, 400, 1 << 20},
		{0, 400, 20, 1 << 20},
		{21, 400, 300, 1 << 20},
		{0, 10, 10, 1 << 20},
		{0, 500, 500, 1},
	} {
		if got, err := RecentMarkers(readerOf(batches, end), c.start, c.end, 5*time.Second, c.maxBytes); got != c.want || err != nil {
			t.Errorf("%+v: got %d, %v", c, got, err)
		}
	}
}
