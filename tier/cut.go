package tier

import (
	"slices"
	"sort"

	"github.com/streambus/streambus/kafkaproto"
)

// Local is what a leader's own log has.
type Local struct {
	Start, End kafkaproto.Offset
	OnDisk     kafkaproto.Offset // what lies below it is in the store alone
	Epochs     []EpochStart      // of its records
}

// endOf returns where the epoch at i ends.
func endOf(epochs []EpochStart, i int, end kafkaproto.Offset) kafkaproto.Offset {
	if i+1 < len(epochs) {
		return min(epochs[i+1].Start, end)
	}
	return end
}

// Agrees returns the offset up to which the tier's records are the log's own, as far as the log can tell: of what lies below its start it knows
// nothing. It is at most m.Next, and at most the log's end. The rule is that of a follower and its leader (KIP-101, KIP-279): two logs that both
// have records of a leader epoch are the same up to where the first of them leaves it.
func (m *Manifest) Agrees(l Local) kafkaproto.Offset {
	next := m.Next()
	i, j := len(m.Epochs)-1, len(l.Epochs)-1
	for i >= 0 && j >= 0 {
		switch mine, other := l.Epochs[j], m.Epochs[i]; {
		case mine.Start >= l.End || mine.Epoch > other.Epoch:
			j--
		case other.Start >= next || other.Epoch > mine.Epoch:
			i--
		default:
			return min(endOf(m.Epochs, i, next), endOf(l.Epochs, j, l.End))
		}
	}
	return min(next, l.Start)
}

// canCut tells whether nothing that is to be cut at that offset is in a page. Else the last page has to be unfolded first.
func (m *Manifest) canCut(to kafkaproto.Offset) bool {
	return len(m.Pages) == 0 || to >= m.Pages[len(m.Pages)-1].Next
}

// cut drops what lies at or behind an offset. An object with records on both sides stays, named up to there.
func (m *Manifest) cut(to kafkaproto.Offset, now kafkaproto.Timestamp) {
	if len(m.Pages) == 0 {
		m.Old = m.cutList(m.Old, to, now)
	}
	m.Objects = m.cutList(m.Objects, to, now)
	n := sort.Search(len(m.Epochs), func(i int) bool { return m.Epochs[i].Start >= to })
	m.Epochs = slices.Clone(m.Epochs[:n])
}

func (m *Manifest) cutList(list []Object, to kafkaproto.Offset, now kafkaproto.Timestamp) []Object {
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

// add appends an object with the epochs that the log has up to its end.
func (m *Manifest) add(o Object, epochs []EpochStart) {
	m.Objects = append(m.Objects, o)
	last := kafkaproto.NoLeaderEpoch
	if n := len(m.Epochs); n > 0 {
		last = m.Epochs[n-1].Epoch
	}
	for _, e := range epochs {
		if e.Epoch > last && e.Start < o.Next {
			m.Epochs = append(m.Epochs, e)
		}
	}
	if n := len(m.Epochs) - maxEpochs; n > 0 {
		m.Epochs = slices.Clone(m.Epochs[n:])
	}
}
