package lag

import (
	"cmp"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// Log is what a coordinator knows of a partition. All its groups share it.
type Log struct {
	partition.UnreadBounds
	End kafkaproto.Offset // the last known high watermark, or the due offset of a delayed topic
	// Responded is set if the leader has sent End in this sample, and Described if it has also sent the Bounds.
	Responded, Described bool

	observedAt monotime.Instant // of End, or 0
	arrivals   []arrival        // only for the newest sample, which modifies them in place
}

// arrival says that the records from the previous arrival's end up to this one's have arrived between two observations.
type arrival struct {
	end       kafkaproto.Offset
	after, by monotime.Instant // after is 0 for the records that the first observation has found
}

// arrivalPrecision bounds the arrivals to about a hundred for a week: two are merged if they span less than this fraction of their age.
const arrivalPrecision = 8

// Observe records the end of the log.
func (l *Log) Observe(now monotime.Instant, end kafkaproto.Offset) {
	if end < l.End { // truncated, so the offsets will be used again
		l.arrivals = nil
		l.observedAt = 0
	}
	if end > l.End || l.observedAt == 0 {
		kept := l.arrivals[:0]
		for _, a := range append(l.arrivals, arrival{end, l.observedAt, now}) {
			if n := len(kept) - 1; n >= 0 && a.by.Sub(kept[n].after) < max(now.Sub(a.by)/arrivalPrecision, time.Second) {
				kept[n].end = a.end
				kept[n].by = a.by
			} else {
				kept = append(kept, a)
			}
		}
		l.arrivals = kept
	}
	l.End = end
	l.Responded = true
	l.observedAt = now
}

// arrivalOf requires an offset below End.
func (l *Log) arrivalOf(offset kafkaproto.Offset) arrival {
	i, _ := slices.BinarySearchFunc(l.arrivals, offset+1, func(a arrival, end kafkaproto.Offset) int { return cmp.Compare(a.end, end) })
	return l.arrivals[i]
}
