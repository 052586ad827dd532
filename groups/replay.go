package groups

import (
	"encoding/binary"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/groups/format"
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/groups/streams"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Replay applies a record of the partition: either one that Step has just produced, or one read from the log while
// loading. It does not retain the record's memory. As in Kafka, records of unknown types are skipped, and a record that
// cannot be decoded is an error.
func (m *Machine) Replay(offset int64, p machine.Producer, r machine.Record) error {
	if len(r.Key) < 2 {
		return fmt.Errorf("groups: record %d has a truncated key of %d bytes", offset, len(r.Key))
	}
	switch version := int16(binary.BigEndian.Uint16(r.Key)); {
	case version < 0:
		return fmt.Errorf("groups: record %d has unsupported key version %d", offset, version)
	case version <= offsetKeyVersion:
		return m.replayOffset(offset, p, r)
	case version == classic.KeyVersion:
		return m.replayGroup(offset, r, classicType, true)
	case consumer.Owns(version):
		return m.replayGroup(offset, r, consumerType, version == consumer.GroupKey)
	case share.Owns(version):
		return m.replayGroup(offset, r, shareType, version == share.GroupKey)
	case streams.Owns(version):
		return m.replayGroup(offset, r, streamsType, version == streams.GroupKey)
	}
	return nil
}

// replayOffset applies an offset record or its tombstone. The offset of a transactional record stays pending until
// ReplayMarker.
func (m *Machine) replayOffset(offset int64, p machine.Producer, r machine.Record) error {
	var key kmsg.OffsetCommitKey
	if err := key.UnsafeReadFrom(r.Key); err != nil {
		return fmt.Errorf("groups: key of record %d: %w", offset, err)
	}
	partition := kafkaproto.PartitionID(key.Partition)
	g := m.groups[key.Group]
	if r.Value == nil {
		if g != nil {
			g.removeOffset(key.Topic, partition)
			m.removePending(g, key.Topic, partition)
		}
		return nil
	}
	c, err := readOffset(offset, r.Value)
	if err != nil {
		return err
	}
	if g == nil {
		g = m.addSimpleGroup(key.Group)
	}
	if p.ID < 0 {
		g.putOffset(key.Topic, partition, &c)
	} else {
		m.putPending(p.ID, g, key.Topic, partition, &c)
	}
	return nil
}

// readOffset decodes the value of an offset record. The returned metadata points into value.
func readOffset(offset int64, value []byte) (committedOffset, error) {
	if err := checkValueVersion(offset, value); err != nil {
		return committedOffset{}, err
	}
	var v kmsg.OffsetCommitValue
	if err := v.UnsafeReadFrom(value); err != nil {
		return committedOffset{}, fmt.Errorf("groups: value of record %d: %w", offset, err)
	}
	c := committedOffset{
		offset: kafkaproto.Offset(v.Offset), leaderEpoch: kafkaproto.NoLeaderEpoch, metadata: v.Metadata,
		commitTime: kafkaproto.Timestamp(v.CommitTimestamp), expireTime: kafkaproto.NoTimestamp, topicID: v.TopicID, recordOffset: offset,
	}
	_, c.ofMirror = kafkaproto.Tagged(&v.UnknownTags, ofMirrorTag)
	if v.Version >= 3 {
		c.leaderEpoch = kafkaproto.LeaderEpoch(v.LeaderEpoch)
	}
	if v.Version == offsetExpireValueVersion {
		c.expireTime = kafkaproto.Timestamp(v.ExpireTimestamp)
	}
	return c, nil
}

func checkValueVersion(offset int64, value []byte) error {
	if len(value) < 2 {
		return fmt.Errorf("groups: record %d has a truncated value of %d bytes", offset, len(value))
	}
	if v := int16(binary.BigEndian.Uint16(value)); v < 0 || v > latestValueVersion {
		return fmt.Errorf("groups: record %d has unsupported value version %d (maximum %d)", offset, v, latestValueVersion)
	}
	return nil
}

// replayGroup routes a record of the group type typ to its group. isGroupRecord is true for the record whose tombstone
// deletes the group.
//
// When a group changes its type, the tombstones of the old type precede the records of the new one. Compaction may have
// removed some of them, so while loading, the last record with a value determines the type, and tombstones of other
// types are ignored.
func (m *Machine) replayGroup(offset int64, r machine.Record, typ string, isGroupRecord bool) error {
	_, id, _, err := format.ReadKey(r.Key)
	if err != nil {
		return fmt.Errorf("groups: key of record %d: %w", offset, err)
	}
	g := m.groups[id]
	if r.Value == nil {
		switch {
		case g == nil || g.kind.Type() != typ:
			return nil
		case isGroupRecord:
			m.removeGroup(g)
			return nil
		}
		return g.kind.Replay(offset, r, m.live)
	}
	if err := checkValueVersion(offset, r.Value); err != nil {
		return err
	}
	if g == nil {
		g = m.addSimpleGroup(id)
	}
	if g.kind.Type() != typ {
		if m.live {
			return nil // the step that wrote the record then changed the group's type
		}
		g.kind = m.newKind(g.id, typ)
	}
	g.deleted = false
	if err := g.kind.Replay(offset, r, m.live); err != nil {
		return fmt.Errorf("groups: record %d: %w", offset, err)
	}
	return nil
}
