// Package leaderepoch maps the offsets of a log to the leader epochs in which they were written. Followers use it to find where
// their log diverges from the leader's. It takes no lock and does no I/O: package log keeps one Table for each log, replaces it when a
// batch or a control record is published, and stores it with the producers. Start with Table.Assign and Table.End.
package leaderepoch

import (
	"sort"

	"github.com/streambus/streambus/kafkaproto"
)

// Entry is the offset at which a leader epoch begins (KIP-101).
type Entry struct {
	Epoch kafkaproto.LeaderEpoch
	Start kafkaproto.Offset
}

// Table lists the leader epochs of a log (Kafka's LeaderEpochFileCache). Both epochs and start offsets increase. A
// table is immutable; each change returns a new one.
type Table []Entry

// Assign adds an epoch. It removes the conflicting entries: those with the same or a later epoch, and those with the
// same or a higher start offset.
func (t Table) Assign(epoch kafkaproto.LeaderEpoch, start kafkaproto.Offset) Table {
	n := len(t)
	if n > 0 && t[n-1].Epoch == epoch {
		// As in Kafka, a later assignment of the same epoch changes nothing.
		if t[n-1].Start <= start {
			return t
		}
	}
	for n > 0 && (t[n-1].Epoch >= epoch || t[n-1].Start >= start) {
		n--
	}
	return append(t[:n:n], Entry{epoch, start})
}

// Latest returns the last epoch and its start offset, or -1 for both.
func (t Table) Latest() (kafkaproto.LeaderEpoch, kafkaproto.Offset) {
	if len(t) == 0 {
		return kafkaproto.NoLeaderEpoch, kafkaproto.NoOffset
	}
	return t[len(t)-1].Epoch, t[len(t)-1].Start
}

// At returns the epoch that an offset belongs to, -1 if it is below all.
func (t Table) At(o kafkaproto.Offset) kafkaproto.LeaderEpoch {
	epoch, _ := t[:sort.Search(len(t), func(i int) bool { return t[i].Start > o })].Latest()
	return epoch
}

// Only returns the epoch of the offsets from first to last, and false if they have several. Offsets below all epochs count as the first one's,
// because Advance has removed theirs.
func (t Table) Only(first, last kafkaproto.Offset) (kafkaproto.LeaderEpoch, bool) {
	epoch := t.At(last)
	return epoch, len(t) == 0 || last < t[0].Start || t.At(max(first, t[0].Start)) == epoch
}

// End returns the largest epoch that is not above requested, and its end offset.
func (t Table) End(requested kafkaproto.LeaderEpoch, logEnd kafkaproto.Offset) (kafkaproto.LeaderEpoch, kafkaproto.Offset) {
	if requested < 0 || len(t) == 0 {
		return kafkaproto.NoLeaderEpoch, kafkaproto.NoOffset
	}
	if t[len(t)-1].Epoch == requested {
		return requested, logEnd
	}
	i := sort.Search(len(t), func(i int) bool { return t[i].Epoch > requested })
	switch {
	case i == len(t):
		return kafkaproto.NoLeaderEpoch, kafkaproto.NoOffset
	case i == 0:
		return requested, t[0].Start
	}
	return t[i-1].Epoch, t[i].Start
}

// Truncate removes the epochs that begin at or above an offset.
func (t Table) Truncate(to kafkaproto.Offset) Table {
	n := len(t)
	for n > 0 && t[n-1].Start >= to {
		n--
	}
	return t[:n:n]
}

// Advance removes the epochs that ended below start, and raises the start offset of the epoch that contains it.
func (t Table) Advance(start kafkaproto.Offset) Table {
	i := sort.Search(len(t), func(i int) bool { return t[i].Start > start })
	if i == 0 {
		return t
	}
	out := append(Table(nil), t[i-1:]...)
	out[0].Start = max(out[0].Start, start)
	return out
}
