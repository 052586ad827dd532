package link

import (
	"sync"
	"time"

	"github.com/streambus/streambus/internal/health"
)

// firstCopy distinguishes the lag of a copy that has only begun from one that needs attention. A partition is in its first copy until it has come
// within health.MaxLinkLag under this leader, provided that the backlog of all such partitions shrinks.
type firstCopy struct {
	mu      sync.Mutex
	current map[topicPartition]bool // the partitions whose first copy has ended

	// The backlog at the start of the current period.
	since      time.Time
	partitions int
	records    int64
	shrinks    bool // during the period before
}

// mark sets FirstCopy in the reports of all partitions that this node leads.
func (f *firstCopy) mark(now time.Time, reports []partitionReport) {
	f.mu.Lock()
	defer f.mu.Unlock()
	current := map[topicPartition]bool{}
	partitions, records := 0, int64(0)
	for _, p := range reports {
		if f.current[p.topicPartition()] || (p.SecondsBehind >= 0 && p.SecondsBehind <= health.MaxLinkLag.Seconds()) {
			current[p.topicPartition()] = true
		} else if p.RecordsBehind > 0 {
			partitions++
			records += p.RecordsBehind
		}
	}
	f.current = current
	// The backlog of further partitions becomes known with their first responses, and is no growth.
	if joined := partitions > f.partitions; joined || now.Sub(f.since) >= health.MaxLinkLag {
		f.shrinks = joined || records < f.records || partitions == 0
		f.since = now
		f.partitions = partitions
		f.records = records
	}
	for i := range reports {
		reports[i].FirstCopy = f.shrinks && !current[reports[i].topicPartition()]
	}
}
