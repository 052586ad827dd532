package delivery

import (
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
//	number of subscribed topics
//	for each: CRC of its name, CRC of its id, first partition that is read from its beginning, bitmap of the assigned ones
//	CRC of all of the above
//
// The last subscribed topic has 0 for both CRCs, and the lineage of each position (4 bytes) in place of a bitmap. Release 0.6.0 ignores it
// as an unknown topic, and does not write it.
type Cursor struct {
	Positions []Position
	group     uint32
	member    memberIdentity
	topics    uint32
	assigned  []assignedTopic // of a static member, unless they exceed maxAssignedBytes
}

// assignedTopic lets the next Consumer report what the member has lost in between, and find the partitions that are new.
type assignedTopic struct {
	name, id    uint32 // CRCs
	watchedFrom int32  // see topicState
	partitions  []byte
}

const (
	cursorVersion = 1
	// maxAssignedBytes keeps a cursor short enough for an HTTP header. It allows about 150 topics, or 16,000 partitions.
	maxAssignedBytes = 2 << 10
)

func checksum(name string) uint32 { return crc32.ChecksumIEEE([]byte(name)) }

// Instance returns the group.instance.id of the cursor's member, which is empty unless that is static.
func (c *Cursor) Instance() string { return c.member.instance }

// Cursor returns the position after all that was polled so far.
func (c *Consumer) Cursor() *Cursor {
	member := c.identity()
	c.mu.Lock()
	defer c.mu.Unlock()
	cursor := &Cursor{Positions: c.positions(), group: checksum(c.o.Group), member: member}
	for _, at := range c.member.resumed {
		if at.Offset > at.origin.committed {
			cursor.Positions = append(cursor.Positions, at)
		}
	}
	if member.instance != "" {
		cursor.assigned = c.assignedTopics()
	}
	sortPositions(cursor.Positions)
	if m := &c.member; m.revokedIn == 0 && !m.rebalance && !m.forcing && (m.joined || cursor.assigned != nil) {
		cursor.topics = c.topicsChecksum()
	}
	return cursor
}

func (c *Consumer) assignedTopics() (list []assignedTopic) {
	bitmaps := map[string][]byte{}
	add := func(tp TopicPartition) {
		bitmap := bitmaps[tp.Topic]
		bitmap = append(bitmap, make([]byte, max(0, int(tp.Partition)/8+1-len(bitmap)))...)
		bitmap[tp.Partition/8] |= 1 << (tp.Partition % 8)
		bitmaps[tp.Topic] = bitmap
	}
	for tp, p := range c.partitions {
		if p.positioned() {
			add(tp)
		}
	}
	for tp := range c.member.resumed {
		add(tp)
	}
	size := 0
	for name, t := range c.topics {
		list = append(list, assignedTopic{checksum(name), crc32.ChecksumIEEE(t.id[:]), t.watchedFrom, bitmaps[name]})
		if size += 2*crc32.Size + 2 + len(bitmaps[name]); size > maxAssignedBytes {
			return nil
		}
	}
	return list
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
	var lineages assignedTopic
	for _, at := range c.Positions {
		lineages.partitions = kbin.AppendUint32(lineages.partitions, uint32(at.origin.lineage))
	}
	data = kbin.AppendVarint(data, int32(len(c.assigned)+1))
	for _, t := range append(slices.Clip(c.assigned), lineages) {
		data = kbin.AppendUint32(kbin.AppendUint32(data, t.name), t.id)
		data = kbin.AppendVarintBytes(kbin.AppendVarint(data, t.watchedFrom), t.partitions)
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
	for topics := r.Varint(); topics > 0 && r.Ok(); topics-- {
		c.assigned = append(c.assigned, assignedTopic{r.Uint32(), r.Uint32(), r.Varint(), r.VarintBytes()})
	}
	if r.Complete() != nil || len(r.Src) > 0 {
		return nil, errMalformedCursor
	}
	if c.group != checksum(group) {
		return nil, errors.New("it belongs to another group")
	}
	c.takeLineages()
	return c, nil
}

// takeLineages moves the lineages from the last subscribed topic to the positions.
func (c *Cursor) takeLineages() {
	last := len(c.assigned) - 1
	if last < 0 || c.assigned[last].name != 0 || c.assigned[last].id != 0 {
		return
	}
	r := kbin.Reader{Src: c.assigned[last].partitions}
	c.assigned = c.assigned[:last]
	for _, at := range c.Positions {
		at.origin.lineage = lineage(r.Uint32())
	}
}
