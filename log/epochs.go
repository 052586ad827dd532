package log

import (
	"sort"

	"github.com/streambus/streambus/kafkaproto"
)

// epochEntry is the offset at which a leader epoch begins (KIP-101).
type epochEntry struct {
	epoch kafkaproto.LeaderEpoch
	start offset
}

// epochTable lists the leader epochs of a log (Kafka's LeaderEpochFileCache). Both epochs and start offsets increase. A
// table is immutable; each change returns a new one.
type epochTable []epochEntry

// assign adds an epoch. It removes the conflicting entries: those with the same or a later epoch, and those with the
// same or a higher start offset.
func (t epochTable) assign(epoch kafkaproto.LeaderEpoch, start offset) epochTable {
	n := len(t)
	if n > 0 && t[n-1].epoch == epoch {
		// As in Kafka, a later assignment of the same epoch changes nothing.
		if t[n-1].start <= start {
			return t
		}
	}
	for n > 0 && (t[n-1].epoch >= epoch || t[n-1].start >= start) {
		n--
	}
	return append(t[:n:n], epochEntry{epoch, start})
}

func (t epochTable) latest() (kafkaproto.LeaderEpoch, offset) {
	if len(t) == 0 {
		return kafkaproto.NoLeaderEpoch, kafkaproto.NoOffset
	}
	return t[len(t)-1].epoch, t[len(t)-1].start
}

// at returns the epoch that an offset belongs to, -1 if it is below all.
func (t epochTable) at(o offset) kafkaproto.LeaderEpoch {
	epoch, _ := t[:sort.Search(len(t), func(i int) bool { return t[i].start > o })].latest()
	return epoch
}

// end returns the largest epoch that is not above requested, and its end offset.
func (t epochTable) end(requested kafkaproto.LeaderEpoch, logEnd offset) (kafkaproto.LeaderEpoch, offset) {
	if requested < 0 || len(t) == 0 {
		return kafkaproto.NoLeaderEpoch, kafkaproto.NoOffset
	}
	if t[len(t)-1].epoch == requested {
		return requested, logEnd
	}
	i := sort.Search(len(t), func(i int) bool { return t[i].epoch > requested })
	switch {
	case i == len(t):
		return kafkaproto.NoLeaderEpoch, kafkaproto.NoOffset
	case i == 0:
		return requested, t[0].start
	}
	return t[i-1].epoch, t[i].start
}

func (t epochTable) truncate(to offset) epochTable {
	n := len(t)
	for n > 0 && t[n-1].start >= to {
		n--
	}
	return t[:n:n]
}

// advance removes the epochs that ended below start, and raises the start offset of the epoch that contains it.
func (t epochTable) advance(start offset) epochTable {
	i := sort.Search(len(t), func(i int) bool { return t[i].start > start })
	if i == 0 {
		return t
	}
	out := append(epochTable(nil), t[i-1:]...)
	out[0].start = max(out[0].start, start)
	return out
}
