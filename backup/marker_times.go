package backup

// Under transaction version 1, a producer's transactions share its epoch, so only time tells which decision a marker belongs to. A decision,
// its markers, its completion and the next decision follow each other in that order. But times have milliseconds, and a fast producer
// completes several transactions in one. In such a tie, the earlier markers of the partition are matched with the decisions one by one.

import (
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// markerTimes are the times of a producer's last markers in a partition, the oldest first.
type markerTimes []kafkaproto.Timestamp

// maxMarkerTimes markers span several milliseconds at any rate.
const maxMarkerTimes = 32

func (m markerTimes) add(at kafkaproto.Timestamp) markerTimes {
	if len(m) == maxMarkerTimes {
		m = slices.Delete(m, 0, 1)
	}
	return append(m, at)
}

// last returns 0 if there is no marker.
func (m markerTimes) last() kafkaproto.Timestamp {
	if len(m) == 0 {
		return 0
	}
	return m[len(m)-1]
}

// precede reports whether the markers all belong to earlier decisions than the producer's decision with an index.
func (m markerTimes) precede(decisions []outcome, index int, where place) bool {
	d := &decisions[index]
	if d.at != m.last() {
		return d.at > m.last()
	}
	return d.previous >= d.at && index >= m.firstUnmatched(decisions, where)
}

// firstUnmatched gives each marker to the first decision that it can belong to, and returns the index after the last such decision. The first
// marker may get a decision that is too early. The next change of the millisecond between a completion and a marker corrects that.
func (m markerTimes) firstUnmatched(decisions []outcome, where place) int {
	next := len(decisions)
	for next > 0 && len(m) > 0 && !decisions[next-1].completedBefore(m[0]) {
		next--
	}
	for _, marker := range m {
		for next < len(decisions) && (decisions[next].completedBefore(marker) || !decisions[next].places[where]) {
			next++
		}
		if next < len(decisions) && decisions[next].at <= marker {
			next++
		}
	}
	return next
}
