package groups

import (
	"time"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/groups/streams"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// expireKey is the key of the timer for expireOffsets. All other timers belong to a group's kind.
const expireKey = "expire"

// timerFired gives a timer to whoever has set it.
func (m *Machine) timerFired(key string) {
	if key == expireKey {
		m.expireOffsets()
		return
	}
	for _, kinds := range [...]*machine.TimerKinds{&classic.Timers, &consumer.Timers, &share.Timers, &streams.Timers} {
		if _, id, _, ok := kinds.Parse(key); ok && m.groups[id] != nil {
			m.groups[id].kind.TimerFired(&m.step, key)
			m.downgrade(m.groups[id])
			return
		}
	}
}

// expireOffsets removes offsets that were not used for offsets.retention.minutes, and empty groups without offsets (KIP-211). Kafka:
// GroupCoordinatorShard.cleanupGroupMetadata.
func (m *Machine) expireOffsets() {
	var found []*group
	for _, g := range m.groups {
		if m.hasExpired(g) {
			found = append(found, g)
		}
	}
	sortGroups(found)
	m.step.Result.Loose = true
	for _, g := range found {
		if !m.expireGroup(g) {
			m.setExpiryTimer(time.Millisecond) // there are more
			return
		}
	}
	m.setExpiryTimer(m.o.RetentionCheck)
}

// hasExpired tells whether expireGroup has something to remove.
func (m *Machine) hasExpired(g *group) bool {
	for name, t := range g.topics {
		for i := range t.entries {
			if m.isExpired(g, name, t.entries[i].partition, t.at(i)) {
				return true
			}
		}
	}
	return m.canBeDeleted(g) && len(g.topics) == 0
}

// canBeDeleted tells whether the group is needed for nothing but its offsets.
func (m *Machine) canBeDeleted(g *group) bool {
	return g.kind.Unused() && len(g.openTxns) == 0
}

// expireGroup writes tombstones for expired offsets, and for the group if no offset is left; false if the rest must wait for the next step.
func (m *Machine) expireGroup(g *group) bool {
	kept, full := false, false
	g.eachOffset(func(topic string, p kafkaproto.PartitionID, c committed) bool {
		if !m.isExpired(g, topic, p, c) {
			kept = true
			return true
		}
		if full = m.hasEnoughTombstones(g, topic); full {
			return false
		}
		m.step.Record(offsetTombstone(g.id, topic, p))
		return true
	})
	if full {
		return false
	}
	if !kept && m.canBeDeleted(g) {
		if m.hasEnoughTombstones(g, "") {
			return false
		}
		g.kind.Delete(&m.step)
	}
	return true
}

// hasEnoughTombstones tells whether this step has so many tombstones that the next ones are left to another step.
func (m *Machine) hasEnoughTombstones(g *group, topic string) bool {
	fit := m.step.BatchBytes / (offsetOverhead + len(g.id) + len(topic))
	return len(m.step.Result.Records) >= max(min(maxTombstones, fit), 1)
}

// isExpired tells whether an offset has expired. Offsets in open transactions don't, nor those that a member may read.
func (m *Machine) isExpired(g *group, topic string, p kafkaproto.PartitionID, c committed) bool {
	since, ok := g.kind.UnusedSince(c.at)
	if !ok {
		return false
	}
	now := stamp(m.step.Now)
	over := int64(now-since) >= m.o.OffsetRetention.Milliseconds()
	if c.expire != kafkaproto.NoTimestamp {
		over = now >= c.expire
	}
	return over && !g.kind.Subscribes(topic) && !m.isPending(g, topic, p)
}

// setExpiryTimer looks for expired offsets after d; never if that is 0.
func (m *Machine) setExpiryTimer(d time.Duration) {
	if d > 0 {
		m.step.Timer(expireKey, m.step.Now.Add(d))
	}
}

// stamp is a time in the form that records have.
func stamp(t time.Time) kafkaproto.Timestamp { return kafkaproto.Timestamp(t.UnixMilli()) }
