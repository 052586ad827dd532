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

// epochTable lists the leader epochs of a log. Epochs and offsets rise. The entries never change; each change makes a new table.
type epochTable []epochEntry

// assign adds an epoch. It removes the entries that contradict it: those with the same or a later epoch, and those that begin at its
// start or behind.
func (t epochTable) assign(epoch kafkaproto.LeaderEpoch, start offset) epochTable {
	n := len(t)
	if n > 0 && t[n-1].epoch == epoch {
		// Kafka: an epoch begins once; a later assignment of the same epoch changes nothing.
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

// end returns the largest epoch that is not above asked, and the offset where it ended.
func (t epochTable) end(asked kafkaproto.LeaderEpoch, logEnd offset) (kafkaproto.LeaderEpoch, offset) {
	if asked < 0 || len(t) == 0 {
		return kafkaproto.NoLeaderEpoch, kafkaproto.NoOffset
	}
	if t[len(t)-1].epoch == asked {
		return asked, logEnd
	}
	i := sort.Search(len(t), func(i int) bool { return t[i].epoch > asked })
	switch {
	case i == len(t):
		return kafkaproto.NoLeaderEpoch, kafkaproto.NoOffset
	case i == 0:
		return asked, t[0].start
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

// advance removes the epochs that ended below start. The epoch that start belongs to then begins at start.
func (t epochTable) advance(start offset) epochTable {
	i := sort.Search(len(t), func(i int) bool { return t[i].start > start })
	if i == 0 {
		return t
	}
	out := append(epochTable(nil), t[i-1:]...)
	out[0].start = max(out[0].start, start)
	return out
}
