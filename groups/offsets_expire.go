package groups

import (
	"strings"
	"time"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/groups/streams"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// expireKey is the key of the timer that runs expireOffsets. All other timers belong to a group type.
const expireKey = "expire"

// redriveSuffix marks the groups that hold the progress of `streambus group redrive`. It runs rarely, and would send all dead letters again
// if its offsets had expired. They are deleted with the dead-letter topic.
const redriveSuffix = ".redrive"

// timerFired routes an expired timer to the offset expiration, or to the group that set it.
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

// expireOffsets deletes offsets that have been unused for offsets.retention.minutes, and empty groups without offsets
// (KIP-211). Kafka: GroupCoordinatorShard.cleanupGroupMetadata.
func (m *Machine) expireOffsets() {
	var expired []*group
	for _, g := range m.groups {
		if m.hasExpired(g) {
			expired = append(expired, g)
		}
	}
	sortGroups(expired)
	m.step.Result.Loose = true
	for _, g := range expired {
		if !m.expireGroup(g) {
			m.setExpiryTimer(time.Millisecond) // continue in the next step
			return
		}
	}
	m.setExpiryTimer(m.o.RetentionCheck)
}

// hasExpired reports whether expireGroup has anything to delete.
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

// canBeDeleted reports whether only its committed offsets keep the group alive.
func (m *Machine) canBeDeleted(g *group) bool {
	return g.kind.Unused() && len(g.openTxns) == 0
}

// expireGroup writes tombstones for the group's expired offsets, and for the group itself if no offset is left. It
// returns false if it reached the tombstone limit, so that another step must continue.
func (m *Machine) expireGroup(g *group) bool {
	kept, full := false, false
	before := len(m.step.Result.Records)
	g.eachOffset(func(topic string, p kafkaproto.PartitionID, c committedOffset) bool {
		if !m.isExpired(g, topic, p, c) {
			kept = true
			return true
		}
		if full = m.tombstoneLimitReached(g, topic); full {
			return false
		}
		m.step.Record(offsetTombstone(g.id, topic, p))
		return true
	})
	if n := len(m.step.Result.Records) - before; n > 0 {
		m.step.Note("offsets deleted", "resource", g.id, "offsets", n, "reason", "expired")
	}
	if full {
		return false
	}
	if !kept && m.canBeDeleted(g) {
		if m.tombstoneLimitReached(g, "") {
			return false
		}
		g.kind.Delete(&m.step)
		m.step.Note("group deleted", "resource", g.id, "reason", "expired")
	}
	return true
}

// tombstoneLimitReached reports whether this step has written maxTombstones, or as many as fit into a batch.
func (m *Machine) tombstoneLimitReached(g *group, topic string) bool {
	fit := m.step.BatchBytes / (offsetOverhead + len(g.id) + len(topic))
	return len(m.step.Result.Records) >= max(min(maxTombstones, fit), 1)
}

// isExpired reports whether an offset has expired. An offset does not expire while a member is subscribed to its topic,
// or while an open transaction has a pending offset for its partition.
func (m *Machine) isExpired(g *group, topic string, p kafkaproto.PartitionID, c committedOffset) bool {
	since, ok := g.kind.UnusedSince(c.commitTime)
	if !ok || strings.HasSuffix(g.id, redriveSuffix) {
		return false
	}
	now := toTimestamp(m.step.Now)
	expired := int64(now-since) >= m.o.OffsetRetention.Milliseconds()
	if c.expireTime != kafkaproto.NoTimestamp {
		expired = now >= c.expireTime
	}
	return expired && !g.kind.Subscribes(topic) && !m.isPending(g, topic, p)
}

// setExpiryTimer schedules expireOffsets after d. A d of 0 disables expiration.
func (m *Machine) setExpiryTimer(d time.Duration) {
	if d > 0 {
		m.step.Timer(expireKey, m.step.Now.Add(d))
	}
}

// toTimestamp converts a time to the millisecond timestamp that records store.
func toTimestamp(t time.Time) kafkaproto.Timestamp { return kafkaproto.Timestamp(t.UnixMilli()) }
