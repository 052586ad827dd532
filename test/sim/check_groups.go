package sim

import (
	"fmt"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// groupPart is a partition of which a group commits offsets.
type groupPart struct {
	group string
	id    kafkaproto.TopicPartition
}

// commitHistory has a group's commits for a partition.
type commitHistory struct {
	acked kafkaproto.Offset // the highest that was acknowledged; -1: none
	sent  kafkaproto.Offset // the highest that was sent
}

type groupGeneration struct {
	group      string
	generation int32
}

func (c *checks) commitsOf(g *group, id kafkaproto.TopicPartition) *commitHistory {
	k := groupPart{g.name, id}
	h := c.lastReported[k]
	if h == nil {
		h = &commitHistory{acked: -1, sent: -1}
		c.lastReported[k] = h
	}
	return h
}

// offsetsWaived reports whether the coordinator's own log may have lost records.
func (c *checks) offsetsWaived(g *group) bool {
	return c.part(kafkaproto.TopicPartition{Topic: c.s.offsets, Partition: kafkaproto.PartitionID(g.shard)}).waived != ""
}

// commits are the offsets that are acknowledged now, for committedAt.
func (c *checks) commits(g *group) map[kafkaproto.TopicPartition]kafkaproto.Offset {
	out := map[kafkaproto.TopicPartition]kafkaproto.Offset{}
	for _, id := range g.parts {
		out[id] = c.commitsOf(g, id).acked
	}
	return out
}

func (c *checks) commitSent(g *group, at map[kafkaproto.TopicPartition]kafkaproto.Offset) {
	for id, o := range at {
		h := c.commitsOf(g, id)
		h.sent = max(h.sent, o)
	}
}

func (c *checks) commitAcked(g *group, id kafkaproto.TopicPartition, at kafkaproto.Offset) {
	h := c.commitsOf(g, id)
	if at < h.acked && !c.offsetsWaived(g) && c.part(id).waived == "" {
		c.fail("group %s: the offset committed of %s goes back from %d to %d", g.name, c.s.name(id), h.acked, at)
	}
	if g.newer {
		c.progress += int(max(at-h.acked, 0))
	}
	h.acked = max(h.acked, at)
}

// committedAt checks an OffsetFetch response. known is the state that was acknowledged when the request was sent.
func (c *checks) committedAt(g *group, id kafkaproto.TopicPartition, at, known kafkaproto.Offset, who string) {
	if c.offsetsWaived(g) || c.part(id).waived != "" {
		return
	}
	h := c.commitsOf(g, id)
	switch {
	case at < known:
		c.fail("group %s: %s fetched committed offset %d of %s, but %d was acknowledged", g.name, who, at, c.s.name(id), known)
	case at > h.sent:
		c.fail("group %s: %s fetched committed offset %d of %s, which was never committed", g.name, who, at, c.s.name(id))
	}
}

// given is called when a member of a group with server-side assignment receives its assignment. No other member may own
// any of those partitions, unless its session has expired and it does not know that yet.
func (c *checks) given(m *member) {
	if c.offsetsWaived(m.g) {
		return
	}
	for _, other := range c.s.members {
		if other == m || other.g != m.g || c.s.now() >= other.heard+consumerSession*99/100 {
			continue
		}
		for _, id := range m.owned {
			if slices.Contains(other.owned, id) {
				c.fail("group %s: %s has %s, which %s has not given up", m.g.name, m.name, c.s.name(id), other.name)
			}
		}
	}
}

// ownerless names a partition that no member of such a group has; empty if there is none.
func (c *checks) ownerless() string {
	for _, g := range c.s.groups {
		if !g.newer || c.offsetsWaived(g) {
			continue
		}
		owned, alive := map[kafkaproto.TopicPartition]bool{}, false
		for _, m := range c.s.members {
			if m.g == g && !m.dead {
				alive = true
				for _, id := range m.owned {
					owned[id] = true
				}
			}
		}
		for _, id := range g.parts {
			if alive && !owned[id] {
				return fmt.Sprintf("%s has no consumer in group %s", c.s.name(id), g.name)
			}
		}
	}
	return ""
}

// assigned checks that no two members of a generation have the same partition.
func (c *checks) assigned(g *group, generation int32, member string, owned []kafkaproto.TopicPartition) {
	if c.offsetsWaived(g) {
		return // the number of a generation that was lost is used again
	}
	k := groupGeneration{g.name, generation}
	if c.shares[k] == nil {
		c.shares[k] = map[kafkaproto.TopicPartition]string{}
	}
	for _, id := range owned {
		if other, ok := c.shares[k][id]; ok && other != member {
			c.fail("group %s, generation %d: %s belongs to %s and to %s", g.name, generation, c.s.name(id), other, member)
		}
		c.shares[k][id] = member
	}
}
