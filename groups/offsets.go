package groups

import (
	"slices"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
)

// topicOffsets holds a group's committed offsets for one topic. Offsets dominate a machine's memory, as there may be a
// million of them. An entry therefore takes only 40 bytes, and rarely used fields are in a separate offsetDetail.
type topicOffsets struct {
	id      kafkaproto.TopicID // topic ID of the entries without a detail
	entries []offsetEntry      // sorted by partition
}

type offsetEntry struct {
	partition    kafkaproto.PartitionID
	leaderEpoch  kafkaproto.LeaderEpoch
	offset       kafkaproto.Offset
	recordOffset int64
	commitTime   kafkaproto.Timestamp
	detail       *offsetDetail // nil for most offsets; immutable
}

type offsetDetail struct {
	metadata   string
	expireTime kafkaproto.Timestamp
	topicID    kafkaproto.TopicID
	ofMirror   bool
}

func (t *topicOffsets) find(p kafkaproto.PartitionID) (int, bool) {
	n := len(t.entries)
	if n > 0 && t.entries[n-1].partition < p {
		return n, false // fast path: partitions often arrive in order
	}
	return slices.BinarySearchFunc(t.entries, p, func(e offsetEntry, p kafkaproto.PartitionID) int { return int(e.partition) - int(p) })
}

func (t *topicOffsets) get(p kafkaproto.PartitionID) (committedOffset, bool) {
	i, ok := t.find(p)
	if !ok {
		return committedOffset{}, false
	}
	return t.at(i), true
}

func (t *topicOffsets) at(i int) committedOffset {
	e := &t.entries[i]
	c := committedOffset{
		offset: e.offset, leaderEpoch: e.leaderEpoch, commitTime: e.commitTime, recordOffset: e.recordOffset, expireTime: kafkaproto.NoTimestamp, topicID: t.id,
	}
	if e.detail != nil {
		c.metadata, c.expireTime, c.topicID = e.detail.metadata, e.detail.expireTime, e.detail.topicID
		c.ofMirror = e.detail.ofMirror
	}
	return c
}

// put stores an offset, and copies its metadata.
func (t *topicOffsets) put(p kafkaproto.PartitionID, c *committedOffset) {
	if len(t.entries) == 0 {
		t.id = c.topicID
	}
	i, ok := t.find(p)
	if !ok {
		t.entries = slices.Insert(t.entries, i, offsetEntry{partition: p})
	}
	e := &t.entries[i]
	e.leaderEpoch, e.offset, e.recordOffset, e.commitTime = c.leaderEpoch, c.offset, c.recordOffset, c.commitTime
	switch {
	case c.metadata == "" && c.expireTime == kafkaproto.NoTimestamp && c.topicID == t.id && !c.ofMirror:
		e.detail = nil
	case e.detail == nil || *e.detail != (offsetDetail{c.metadata, c.expireTime, c.topicID, c.ofMirror}):
		e.detail = &offsetDetail{metadata: strings.Clone(c.metadata), expireTime: c.expireTime, topicID: c.topicID, ofMirror: c.ofMirror}
	}
}

// putOffset stores an offset of a group, and copies the strings.
func (g *group) putOffset(topic string, p kafkaproto.PartitionID, c *committedOffset) {
	g.deleted = false
	t := g.topics[topic]
	if t == nil {
		if g.topics == nil {
			g.topics = map[string]*topicOffsets{}
		}
		t = &topicOffsets{}
		g.topics[strings.Clone(topic)] = t
	}
	t.put(p, c)
}

func (g *group) offset(topic string, p kafkaproto.PartitionID) (committedOffset, bool) {
	if t := g.topics[topic]; t != nil {
		return t.get(p)
	}
	return committedOffset{}, false
}

func (g *group) removeOffset(topic string, p kafkaproto.PartitionID) {
	t := g.topics[topic]
	if t == nil {
		return
	}
	if i, ok := t.find(p); ok {
		t.entries = slices.Delete(t.entries, i, i+1)
	}
	if len(t.entries) == 0 {
		delete(g.topics, topic)
	}
}

// sortedTopics returns the sorted names of the topics that have offsets.
func (g *group) sortedTopics() []string {
	out := make([]string, 0, len(g.topics))
	for name := range g.topics {
		out = append(out, name)
	}
	slices.Sort(out)
	return out
}

// eachOffset calls visit for each committed offset, in order of topic and partition, until visit returns false.
func (g *group) eachOffset(visit func(topic string, p kafkaproto.PartitionID, c committedOffset) bool) {
	for _, name := range g.sortedTopics() {
		t := g.topics[name]
		for i := range t.entries {
			if !visit(name, t.entries[i].partition, t.at(i)) {
				return
			}
		}
	}
}
