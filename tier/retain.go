package tier

import (
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// Retention is a topic's: retention.ms and retention.bytes, -1 for none.
type Retention struct {
	Time  time.Duration
	Bytes int64
	// MinAge protects objects with a younger record from both limits.
	MinAge time.Duration
	// Both limits spare the newest HoldBytes of the records from HeldFrom on.
	HeldFrom  kafkaproto.Offset
	HoldBytes int64
}

// trim drops the objects that lie below the log start offset. It returns the page that has to be unfolded before it can go on, or nil.
func (m *Manifest) trim(now kafkaproto.Timestamp) *PageRef {
	for len(m.Epochs) > 1 && m.Epochs[1].Start <= m.Start {
		m.Epochs = m.Epochs[1:]
	}
	m.Old = m.trimList(m.Old, now)
	switch {
	case len(m.Old) > 0:
	case len(m.Pages) == 0:
		m.Objects = m.trimList(m.Objects, now)
	case m.Pages[0].First < m.Start:
		return &m.Pages[0]
	}
	return nil
}

func (m *Manifest) trimList(list []Object, now kafkaproto.Timestamp) []Object {
	n := 0
	for n < len(list) && list[n].Next <= m.Start {
		m.Dropped = append(m.Dropped, Dropped{list[n], now})
		n++
	}
	if n == 0 {
		return list
	}
	return append([]Object(nil), list[n:]...)
}

// expired returns where the log should start by its retention, and the page that has to be unfolded to know more, or nil. As in Kafka, the oldest
// objects go as long as the log has retention.bytes without them, or while their latest record is older than retention.ms. untiered is the size of
// what is on the disk alone.
func (m *Manifest) expired(now kafkaproto.Timestamp, r Retention, untiered int64) (kafkaproto.Offset, *PageRef) {
	logBytes := int64(m.Bytes()) + untiered
	expires := func(next kafkaproto.Offset, size uint32, latest kafkaproto.Timestamp) bool {
		remaining := logBytes - int64(size)
		held := r.HoldBytes > 0 && next > r.HeldFrom && remaining < r.HoldBytes
		if held || r.MinAge > 0 && latest >= after(now, -r.MinAge) {
			return false
		}
		return r.Bytes >= 0 && remaining >= r.Bytes || r.Time >= 0 && latest >= 0 && latest <= after(now, -r.Time)
	}
	start := m.Start
	all := func(list []Object) bool {
		for i := range list {
			o := &list[i]
			if o.Next > m.Start && !expires(o.Next, o.Size, o.Latest) {
				return false
			}
			logBytes -= int64(o.Size)
			start = max(start, o.Next)
		}
		return true
	}
	if !all(m.Old) {
		return start, nil
	}
	if len(m.Pages) > 0 {
		if p := &m.Pages[0]; expires(p.First+1, p.Head, p.Oldest) {
			return start, p
		}
		return start, nil
	}
	all(m.Objects)
	return start, nil
}
