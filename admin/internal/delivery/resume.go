package delivery

import (
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
)

// continues reports whether a position of a cursor follows from the group's offset. If not, the offset was reset or has passed it.
func (at Position) continues(committed listed) bool {
	if at.origin.lineage == 0 { // release 0.6.0 has issued it, so any change may be a reset
		return at.origin.committed == committed.offset && committed.offset < at.Offset
	}
	return at.origin.lineage == committed.lineage && at.origin.committed <= committed.offset && committed.offset < at.Offset
}

// resume commits the cursor of ConsumerOptions.Resume.
//
// The commit precedes the join, which may give partitions to other members, and so has the previous Consumer's identity. The coordinator
// rejects it if that member has lost them already. The cursor then applies only to the partitions that this member gets (resumedOffset).
func (c *Consumer) resume(ctx context.Context) error {
	resumed := c.previousPartitions()
	var list []lookup
	for _, tp := range slices.SortedFunc(maps.Keys(resumed), compareTopicPartitions) {
		list = append(list, lookup{TopicPartition: tp, topicID: resumed[tp].origin.topicID})
	}
	found := c.fetchCommitted(ctx, list)
	var commits []*pendingCommit
	for _, l := range list {
		at, committed := resumed[l.TopicPartition], found[l.TopicPartition]
		if committed.err != nil {
			return partitionError(l.TopicPartition, committed.err)
		}
		if at.continues(committed) {
			commits = append(commits, &pendingCommit{
				TopicPartition: l.TopicPartition, checkpoint: checkpoint{offset: at.Offset, epoch: at.origin.epoch}, topicID: l.topicID, lineage: committed.lineage,
			})
		} else {
			at.Offset = committed.offset
		}
		at.origin = &origin{l.topicID, at.origin.epoch, committed.offset, committed.lineage}
		resumed[l.TopicPartition] = at
	}
	var stored []Position
	if member := c.o.Resume.member; len(commits) > 0 && member.id != "" {
		c.commitAs(ctx, member, commits)
		for _, commit := range commits {
			if at := resumed[commit.TopicPartition]; commit.err == nil {
				at.origin.committed = at.Offset
				stored = append(stored, at)
			} else if !isPermanent(commit.err) {
				return fmt.Errorf("commit the cursor: %w", commit.err)
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.notify(Committed, stored)
	c.member.resumed = resumed
	return nil
}

// previousPartitions returns the existing partitions that the previous Consumer had, with the cursor's positions if it has any. It also
// notes which topics were recreated since, and whether the assignment is outdated.
func (c *Consumer) previousPartitions() map[TopicPartition]Position {
	c.mu.Lock()
	defer c.mu.Unlock()
	cursor := c.o.Resume
	c.member.rebalance = cursor.topics != c.topicsChecksum()
	assigned := map[uint32]assignedTopic{}
	for _, t := range cursor.assigned {
		assigned[t.name] = t
	}
	previous := map[TopicPartition]Position{}
	for name, t := range c.topics {
		before, ok := assigned[checksum(name)]
		if ok && t.partitions > 0 && before.id != crc32.ChecksumIEEE(t.id[:]) {
			t.noteRecreated()
			continue
		}
		if ok {
			t.watchedFrom = min(t.watchedFrom, before.watchedFrom)
		}
		for number := range min(t.partitions, int32(8*len(before.partitions))) {
			if tp := (TopicPartition{name, number}); before.partitions[number/8]&(1<<(number%8)) != 0 {
				previous[tp] = Position{TopicPartition: tp, Offset: -1, origin: &origin{topicID: t.id, epoch: -1, committed: -1}}
			}
		}
	}
	for _, at := range cursor.Positions {
		switch t := c.topics[at.Topic]; {
		case t == nil || t.partitions == 0:
		case t.id != at.origin.topicID:
			t.noteRecreated()
			t.interrupted[at.Partition] = at.Offset
		case at.Partition >= 0 && at.Partition < t.partitions:
			previous[at.TopicPartition] = at
		}
	}
	return previous
}

// noteRecreated makes the consumer report a topic as recreated, and read it from its beginning.
func (t *topicState) noteRecreated() {
	if t.interrupted == nil {
		t.interrupted = map[int32]int64{}
	}
	t.watchedFrom = 0
}

// resumedOffset returns a partition's position in ConsumerOptions.Resume, if that is still to be committed.
func (c *Consumer) resumedOffset(p *partition, committed listed) (offset int64, ok bool) {
	at, ok := c.member.resumed[p.TopicPartition]
	delete(c.member.resumed, p.TopicPartition)
	return at.Offset, ok && at.origin.topicID == p.topicID && at.continues(committed)
}
