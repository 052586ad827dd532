package modeltest

import (
	"strings"
	"testing"
)

func TestModelRejectsWrongViews(t *testing.T) {
	t.Parallel()
	plain := topicConfig{Policy: "delete"}
	compacted := topicConfig{Policy: "compact"}
	for name, c := range map[string]struct {
		config   topicConfig
		level    isolation
		logStart int64
		offsets  []int
		want     string
	}{
		"complete":             {plain, readUncommitted, 0, []int{0, 1, 2, 3, 4}, ""},
		"committed only":       {plain, readCommitted, 0, []int{0, 1, 2, 3}, ""},
		"aborted visible":      {plain, readCommitted, 0, []int{0, 1, 2, 3, 4}, "is visible"},
		"lost":                 {plain, readCommitted, 0, []int{1, 2, 3}, "is missing"},
		"repeated":             {plain, readCommitted, 0, []int{0, 1, 1, 2, 3}, "repeated"},
		"deleted early":        {plain, readCommitted, 1, []int{1, 2, 3}, "neither deleted nor expired"},
		"fully compacted":      {compacted, readUncommitted, 0, []int{1}, ""},
		"superseded by abort":  {compacted, readUncommitted, 0, []int{4}, "is missing"},
		"resurrected":          {compacted, readCommitted, 0, []int{1, 2}, "deleted key is back"},
		"tombstone lost early": {topicConfig{Policy: "compact", KeepTombstones: true}, readCommitted, 0, []int{1}, "is missing"},
		"compacted early":      {topicConfig{Policy: "compact", DelayCompaction: true}, readCommitted, 0, []int{1, 3}, "is missing"},
	} {
		p := (&topic{config: c.config}).addPartition()
		p.newBatch(1, "aabB", nil).base = 0
		p.newBatch(2, "a", &transaction{outcome: aborted}).base = 4
		v := view{level: c.level, logStart: c.logStart, from: c.logStart, to: 5}
		for _, i := range c.offsets {
			rec := p.records[i]
			v.records = append(v.records, fetchedRecord{rec.offset(), rec.timestamp, rec.id, rec.key, rec.value, false})
		}
		if _, err := p.check(v); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}
