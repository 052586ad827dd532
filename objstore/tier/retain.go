package tier

import (
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// Retention is a topic's retention policy. Time is retention.ms and Bytes is retention.bytes; a negative value means no
// limit.
type Retention struct {
	Time  time.Duration
	Bytes int64
	// MinAge exempts an object from both limits while it has a record younger than this.
	MinAge time.Duration
	// HeldFrom and HoldBytes keep records for a reader that retention waits for. Records from offset HeldFrom on are
	// exempt from both limits while they are among the newest HoldBytes of the log.
	HeldFrom  kafkaproto.Offset
	HoldBytes int64
}

// untiered returns the size of the records after a manifest. That may have newer objects than r.View, for example while
// it is being written. Counting their records twice would make retention.bytes delete too much.
func (r *Retain) untiered(m *Manifest) int64 {
	bytes := r.Untiered
	for i := len(m.Objects) - 1; r.View != nil && i >= 0 && m.Objects[i].Next > r.View.Next(); i-- {
		bytes -= int64(m.Objects[i].Size)
	}
	return max(bytes, 0)
}

// trim drops the objects below the log start offset. It returns the page that must be expanded before it can continue,
// or nil.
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

// dateUntimed gives the current time to objects whose records have no timestamps, and reports whether there were any. They would otherwise
// never expire, and keep all later objects too. Kafka uses the segment's modification time, as does an upload that knows it. A page is
// immutable, so its entry takes the time.
func (m *Manifest) dateUntimed(now kafkaproto.Timestamp) bool {
	changed := dateObjects(m.Old, now)
	for i := range m.Pages {
		if m.Pages[i].Oldest < 0 {
			m.Pages[i].Oldest = now
			changed = true
		}
	}
	return dateObjects(m.Objects, now) || changed
}

func dateObjects(objects []Object, at kafkaproto.Timestamp) (changed bool) {
	for i := range objects {
		if objects[i].Latest < 0 {
			objects[i].Latest = at
			changed = true
		}
	}
	return changed
}

// expired returns the log start offset that retention requires. If the first page must be expanded to continue, it
// returns that page too. As in Kafka, the oldest object expires if the log still has retention.bytes without it, or if
// its newest record is older than retention.ms. untiered is the size of the records that have not been uploaded yet.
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
	expireAll := func(list []Object) bool {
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
	if !expireAll(m.Old) {
		return start, nil
	}
	if len(m.Pages) > 0 {
		if p := &m.Pages[0]; expires(p.First+1, p.Head, p.Oldest) {
			return start, p
		}
		return start, nil
	}
	expireAll(m.Objects)
	return start, nil
}
