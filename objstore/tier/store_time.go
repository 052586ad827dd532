package tier

// A Machine deals with three clocks:
//
//   - The time of Step is monotonic, and measures all intervals.
//   - Retention compares the records' timestamps with the wall clock, as in Kafka (Retain.WallTime).
//   - Dropped.At must mean the same to the next leader, whose wall clock may be wrong. It is by the store's clock, which all leaders share,
//     unless the wall clock is later: an early date would shorten the delay once the store's clock is corrected.
//
// The machine adds an offset to the time of Step, and so works in the later of those two times. That is only a guess until the first
// StoreTime, and nothing depends on the age of a dropped object until then.
//
// When the offset changes, all times that the machine has measured move with it, so that no delay becomes shorter or longer. The
// manifest is then written again, so that the same holds for the next leader. This matters for a directory, whose clock is a node's own.
//
// A new leader has measured nothing, so the other clock must confirm the age of the objects that it inherits (extraDelay).

import (
	"time"

	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
)

// clockTolerance is the difference between two clocks that is ignored. Stores report whole seconds, and a request takes time.
const clockTolerance = 10 * time.Second

// storeClock is a Machine's knowledge of the store's clock.
type storeClock struct {
	offset time.Duration // from the time of Step
	// skew is the least difference from the wall clock that this leader has seen. A step that it has watched needs no confirmation.
	skew  time.Duration
	known bool
	// inherited is the number of leading entries of Dropped that were read from the store. Their times do not depend on the guess.
	inherited int
}

// setStoreTime applies a StoreTime, and returns the corrected now.
func (m *Machine) setStoreTime(now kafkaproto.Timestamp, in StoreTime) kafkaproto.Timestamp {
	later := max(in.Now, in.WallTime)
	by := between(now, later)
	if by.Abs() > clockTolerance {
		m.shiftTimes(now, by)
		now = later
	}
	skew := between(in.WallTime, in.Now).Abs()
	if !m.clock.known || skew < m.clock.skew {
		m.clock.skew = skew
	}
	m.cfg.DeleteFrom = in.DeleteFrom + (later - in.Now)
	if !m.clock.known {
		m.clock.known = true
		m.limitQuarantine(now)
	}
	return now
}

func between(from, to kafkaproto.Timestamp) time.Duration {
	return time.Duration(to-from) * time.Millisecond
}

// extraDelay returns how much longer a dropped object stays, because the later clock may have stepped forward before this leader began. It
// ends when the leader has itself measured the longest delay.
func (m *Machine) extraDelay(now kafkaproto.Timestamp, d Dropped) time.Duration {
	longest := max(m.cfg.DeleteDelay, m.cfg.Quarantine)
	unconfirmed := monotime.Unconfirmed(between(d.At, now), m.clock.skew, longest)
	due := after(d.At, m.cfg.DeleteDelay)
	return between(due, max(due, min(after(due, unconfirmed), after(m.startedAt, longest))))
}

func (m *Machine) shiftTimes(now kafkaproto.Timestamp, by time.Duration) {
	if m.manifest != nil {
		m.shiftDropped(now, by)
	}
	m.clock.offset += by
	m.startedAt = after(m.startedAt, by)
	m.lastWriteAt = after(m.lastWriteAt, by)
	m.offered.Since = after(m.offered.Since, by)
}

func (m *Machine) shiftDropped(now kafkaproto.Timestamp, by time.Duration) {
	measured := m.manifest.Dropped
	if !m.clock.known {
		measured = measured[m.clock.inherited:]
	}
	for i, d := range measured {
		// A step back may correct the step that the extra delay allows for. The entry's time is then already right.
		corrected := min(m.extraDelay(now, d), max(-by, 0))
		measured[i].At = after(d.At, by+corrected)
		m.dirty = true
	}
}

// limitQuarantine lowers the times of dropped objects that are further ahead than a quarantine: the operator has shortened it, or a clock
// was ahead. The result is stored, because leaders may change more often than a quarantine lasts.
func (m *Machine) limitQuarantine(now kafkaproto.Timestamp) {
	if !m.clock.known || m.manifest == nil {
		return
	}
	limit := m.quarantinedAt(now)
	for i, d := range m.manifest.Dropped {
		m.dirty = m.dirty || d.At > after(limit, clockTolerance)
		m.manifest.Dropped[i].At = min(d.At, limit)
	}
}
