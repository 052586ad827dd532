package delivery

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"
)

// Cursor is a member's position in all partitions with unconfirmed records. As text, it can be given to a client and be confirmed later,
// by the same Consumer or by the next one of the same static member. It grants nothing that the client could not do as a Kafka client.
//
// The text is URL-safe base64 of the following, with varints and compact strings:
//
//	version (1), CRC of the group's name, member id, instance id, generation, CRC of the topics (0: a rebalance is due), number of topics
//	for each topic: name, id (16 bytes), number of partitions
//	for each partition: number, committed offset, distance from there, leader epoch
//	CRC of all of the above
type Cursor struct {
	Positions []Position
	group     uint32
	member    memberIdentity
	topics    uint32
}

const cursorVersion = 1

// Instance returns the group.instance.id of the cursor's member, which is empty unless that is static.
func (c *Cursor) Instance() string { return c.member.instance }

// Cursor returns the position after all that was polled so far.
func (c *Consumer) Cursor() *Cursor {
	member := c.identity()
	c.mu.Lock()
	defer c.mu.Unlock()
	cursor := &Cursor{Positions: c.positions(), group: crc32.ChecksumIEEE([]byte(c.o.Group)), member: member}
	cursor.Positions = slices.AppendSeq(cursor.Positions, maps.Values(c.member.resumed))
	sortPositions(cursor.Positions)
	if c.member.joined {
		cursor.topics = c.topicsChecksum()
	}
	return cursor
}

// topicsChecksum covers what the assignment depends on, apart from the members.
func (c *Consumer) topicsChecksum() uint32 {
	var data []byte
	for _, name := range slices.Sorted(maps.Keys(c.topics)) {
		t := c.topics[name]
		data = append(kbin.AppendCompactString(data, name), t.id[:]...)
		data = kbin.AppendVarint(data, t.partitions)
	}
	return max(1, crc32.ChecksumIEEE(data))
}

// String returns the text of the cursor.
func (c *Cursor) String() string {
	data := kbin.AppendUint32([]byte{cursorVersion}, c.group)
	data = kbin.AppendCompactString(data, c.member.id)
	data = kbin.AppendCompactString(data, c.member.instance)
	data = kbin.AppendVarint(data, c.member.generation)
	data = kbin.AppendUint32(data, c.topics)
	var topics [][]Position
	for i, at := range c.Positions {
		if i == 0 || at.Topic != c.Positions[i-1].Topic {
			topics = append(topics, nil)
		}
		topics[len(topics)-1] = append(topics[len(topics)-1], at)
	}
	data = kbin.AppendVarint(data, int32(len(topics)))
	for _, positions := range topics {
		data = append(kbin.AppendCompactString(data, positions[0].Topic), positions[0].origin.topicID[:]...)
		data = kbin.AppendVarint(data, int32(len(positions)))
		for _, at := range positions {
			data = kbin.AppendVarint(data, at.Partition)
			data = kbin.AppendVarlong(data, at.origin.committed)
			data = kbin.AppendVarlong(data, at.Offset-at.origin.committed)
			data = kbin.AppendVarint(data, at.origin.epoch)
		}
	}
	return base64.RawURLEncoding.EncodeToString(kbin.AppendUint32(data, crc32.ChecksumIEEE(data)))
}

var errMalformedCursor = errors.New("it is malformed or incomplete: pass it exactly as it was received")

// ParseCursor reads the text of a group's cursor.
func ParseCursor(text, group string) (*Cursor, error) {
	data, err := base64.RawURLEncoding.DecodeString(text)
	end := len(data) - crc32.Size
	if err != nil || end < 1 || binary.BigEndian.Uint32(data[end:]) != crc32.ChecksumIEEE(data[:end]) {
		return nil, errMalformedCursor
	}
	if data[0] != cursorVersion {
		return nil, fmt.Errorf("its version %d is not supported by this node", data[0])
	}
	r := kbin.Reader{Src: data[1:end]}
	c := &Cursor{group: r.Uint32()}
	c.member.id = r.CompactString()
	c.member.instance = r.CompactString()
	c.member.generation = r.Varint()
	c.topics = r.Uint32()
	for topics := r.Varint(); topics > 0 && r.Ok(); topics-- {
		name, id := r.CompactString(), r.Uuid()
		for partitions := r.Varint(); partitions > 0 && r.Ok(); partitions-- {
			at := Position{TopicPartition: TopicPartition{name, r.Varint()}, origin: &origin{topicID: id, committed: r.Varlong()}}
			at.Offset = at.origin.committed + r.Varlong()
			at.origin.epoch = r.Varint()
			c.Positions = append(c.Positions, at)
		}
	}
	if r.Complete() != nil || len(r.Src) > 0 {
		return nil, errMalformedCursor
	}
	if c.group != crc32.ChecksumIEEE([]byte(group)) {
		return nil, errors.New("it belongs to another group")
	}
	return c, nil
}

// continues reports whether a position of a cursor follows from the group's offset. If not, the offset was reset or has passed it.
func (at Position) continues(committed int64) bool {
	return at.origin.committed <= committed && committed < at.Offset
}

// resume commits the cursor of ConsumerOptions.Resume.
//
// The commit precedes the join, which may give partitions to other members, and so has the previous Consumer's identity. The coordinator
// rejects it if that member has lost them already. The cursor then applies only to the partitions that this member gets (resumedOffset).
func (c *Consumer) resume(ctx context.Context) error {
	cursor := c.o.Resume
	var list []lookup
	resumed := map[TopicPartition]Position{}
	c.mu.Lock()
	for _, at := range cursor.Positions {
		switch t := c.topics[at.Topic]; {
		case t == nil || t.partitions == 0:
		case t.id == at.origin.topicID:
			list = append(list, lookup{TopicPartition: at.TopicPartition, topicID: t.id})
			resumed[at.TopicPartition] = at
		default:
			if t.interrupted == nil {
				t.interrupted = map[int32]int64{}
			}
			t.interrupted[at.Partition] = at.Offset
			t.watchedFrom = 0
		}
	}
	c.member.rebalance = cursor.topics != c.topicsChecksum()
	c.mu.Unlock()
	var commits []*pendingCommit
	for tp, committed := range c.fetchCommitted(ctx, list) {
		at, ok := resumed[tp]
		if !ok {
			continue
		}
		if committed.err != nil {
			return partitionError(tp, committed.err)
		}
		if at.continues(committed.offset) {
			commits = append(commits, &pendingCommit{TopicPartition: tp, checkpoint: checkpoint{offset: at.Offset, epoch: at.origin.epoch}, topicID: at.origin.topicID})
		} else {
			delete(resumed, tp)
		}
	}
	if len(commits) > 0 && cursor.member.id != "" {
		if err := c.commitResumed(ctx, commits, resumed); err != nil {
			return err
		}
	}
	c.mu.Lock()
	c.member.resumed = resumed
	c.mu.Unlock()
	return nil
}

// commitResumed removes the positions that it has stored from resumed.
func (c *Consumer) commitResumed(ctx context.Context, commits []*pendingCommit, resumed map[TopicPartition]Position) (err error) {
	c.commitAs(ctx, c.o.Resume.member, commits)
	var stored []Position
	for _, commit := range commits {
		if commit.err == nil {
			stored = append(stored, resumed[commit.TopicPartition])
			delete(resumed, commit.TopicPartition)
		} else if !isPermanent(commit.err) {
			err = cmp.Or(err, fmt.Errorf("commit the cursor: %w", commit.err))
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.notify(Committed, stored)
	return err
}

// resumedOffset returns a partition's position in ConsumerOptions.Resume, if that is still to be committed.
func (c *Consumer) resumedOffset(p *partition) (offset int64, ok bool) {
	at, ok := c.member.resumed[p.TopicPartition]
	delete(c.member.resumed, p.TopicPartition)
	return at.Offset, ok && at.origin.topicID == p.topicID && at.continues(p.committed)
}
