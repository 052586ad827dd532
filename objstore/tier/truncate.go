package tier

import (
	"slices"
	"sort"

	"github.com/streambus/streambus/kafkaproto"
)

// Local describes the leader's own log, for comparison with a manifest. Start and End are its log start offset and log
// end offset.
type Local struct {
	Start, End kafkaproto.Offset
	OnDisk     kafkaproto.Offset // local log start offset; lower offsets are only in the store
	Epochs     []EpochStart      // leader epochs of the log's records
	// Uncommitted is the number of offsets at the end of the log that the leader can still discard.
	Uncommitted kafkaproto.Offset
}

// supersedes reports whether the manifest replaces a log from the offset agreed on. The log must have no records there, or only
// uncommitted or expired ones that a later leader has overwritten.
//
// Records of a later epoch than the manifest's stay even above the known high watermark, which may be stale:
// their leader has given up on the store, and may have acknowledged them.
func (m *Manifest) supersedes(l Local, agreed kafkaproto.Offset) bool {
	return agreed >= l.End || max(agreed, m.Start) >= l.End-l.Uncommitted && lastEpoch(m.Epochs) > lastEpoch(l.Epochs)
}

func lastEpoch(epochs []EpochStart) kafkaproto.LeaderEpoch {
	if len(epochs) == 0 {
		return kafkaproto.NoLeaderEpoch
	}
	return epochs[len(epochs)-1].Epoch
}

// endOf returns the end offset of epochs[i] in a log that ends at end.
func endOf(epochs []EpochStart, i int, end kafkaproto.Offset) kafkaproto.Offset {
	if i+1 < len(epochs) {
		return min(epochs[i+1].Start, end)
	}
	return end
}

// Agrees returns the offset up to which the tiered records match the local log. The result is at most m.Next() and at
// most the log end offset.
//
// It applies the rule by which a follower finds where it diverges from its leader (KIP-101, KIP-279): two logs that
// both have records of a leader epoch are identical up to the lower of their end offsets for that epoch. Agrees
// searches both epoch lists backwards for the latest such epoch. It skips an epoch that starts at or after the end of
// its own log, because that epoch has no records there. Without a common epoch the result is the log start offset,
// because the log cannot contradict records below its start.
//
// For example:
//
//	manifest:  epoch 1 at offsets 0-19, epoch 3 at offsets 20-29
//	local log: epoch 1 at offsets 0-14, epoch 2 at offsets 15-24
//
// The latest common epoch is 1. It ends at 20 in the manifest and at 15 in the log, so the result is 15.
func (m *Manifest) Agrees(l Local) kafkaproto.Offset {
	next := m.Next()
	i, j := len(m.Epochs)-1, len(l.Epochs)-1
	for i >= 0 && j >= 0 {
		switch local, remote := l.Epochs[j], m.Epochs[i]; {
		case local.Start >= l.End || local.Epoch > remote.Epoch:
			j--
		case remote.Start >= next || remote.Epoch > local.Epoch:
			i--
		default:
			return min(endOf(m.Epochs, i, next), endOf(l.Epochs, j, l.End))
		}
	}
	return min(next, l.Start)
}

// canTruncate reports whether all objects that a truncation to the offset affects are outside pages. Otherwise the
// caller must expand the last page first, because pages are immutable.
func (m *Manifest) canTruncate(to kafkaproto.Offset) bool {
	return len(m.Pages) == 0 || to >= m.Pages[len(m.Pages)-1].Next
}

// truncate drops the objects that start at or after an offset. An object that spans the offset stays in the store
// unchanged, and its entry is shortened to end there.
func (m *Manifest) truncate(to kafkaproto.Offset, now kafkaproto.Timestamp) {
	if len(m.Pages) == 0 {
		m.Old = m.truncateList(m.Old, to, now)
	}
	m.Objects = m.truncateList(m.Objects, to, now)
	n := sort.Search(len(m.Epochs), func(i int) bool { return m.Epochs[i].Start >= to })
	m.Epochs = slices.Clone(m.Epochs[:n])
}

func (m *Manifest) truncateList(list []Object, to kafkaproto.Offset, now kafkaproto.Timestamp) []Object {
	keep := sort.Search(len(list), func(i int) bool { return list[i].First >= to })
	for _, o := range list[keep:] {
		m.Dropped = append(m.Dropped, Dropped{o, now})
	}
	list = slices.Clone(list[:keep])
	if keep > 0 {
		list[keep-1].Next = min(list[keep-1].Next, to)
	}
	return list
}

// add appends an object, and the log's new leader epochs that start before the object's end.
func (m *Manifest) add(o Object, epochs []EpochStart) {
	m.Objects = append(m.Objects, o)
	last := lastEpoch(m.Epochs)
	for _, e := range epochs {
		if e.Epoch > last && e.Start < o.Next {
			// Readers require rising start offsets. The log's may be lower if it has diverged below its local log start offset.
			earlier := sort.Search(len(m.Epochs), func(i int) bool { return m.Epochs[i].Start >= e.Start })
			m.Epochs = append(m.Epochs[:earlier], e)
		}
	}
	if n := len(m.Epochs) - maxEpochs; n > 0 {
		m.Epochs = slices.Clone(m.Epochs[n:])
	}
}
