package link

import (
	"testing"
	"time"

	"github.com/streambus/streambus/migration/link/wire"
)

func TestOnlyAShrinkingFirstBacklogCountsAsAFirstCopy(t *testing.T) {
	type sample struct {
		records int64
		seconds float64
		want    bool
	}
	for name, minutes := range map[string][]sample{
		"it gains":             {{0, -1, false}, {900, 9000, true}, {800, 8000, true}, {700, 7000, true}},
		"it stands still":      {{900, 9000, true}, {900, 9060, false}, {800, 8000, true}},
		"the writes outrun it": {{900, 9000, true}, {950, 8000, false}},
		"it had caught up":     {{0, 0.5, false}, {900, 9000, false}, {800, 8000, false}},
	} {
		var f firstCopy
		for i, s := range minutes {
			r := report{Partitions: []partitionReport{{LinkPartition: wire.LinkPartition{Topic: "t", RecordsBehind: s.records, SecondsBehind: s.seconds}}}}
			f.mark(time.Unix(int64(60*i), 0), r.Partitions)
			if got := r.lag().FirstCopy; got != s.want {
				t.Errorf("%s: after %d minutes: %v", name, i, got)
			}
		}
	}
}
