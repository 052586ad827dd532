package shares

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/streambus/streambus/groups/format"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Key versions, which identify the record types.
const (
	snapshotKey = 0 // ShareSnapshot: the full state; its tombstone deletes the state
	updateKey   = 1 // ShareUpdate: a change since the snapshot
)

// tagAcquired is an empty field of a batch that is Acquired. Its state is written as Available: after a rollback, Kafka would never
// release the lock.
const tagAcquired = 10000

func recordKey(version int16, k *Key) []byte {
	b := kbin.AppendString(kbin.AppendInt16(make([]byte, 0, 24+len(k.Group)), version), k.Group)
	return kbin.AppendInt32(kbin.AppendUuid(b, k.Topic), k.Partition)
}

// readKey decodes a record's key. The returned group ID points into key.
func readKey(key []byte) (version int16, k Key, err error) {
	b := kbin.Reader{Src: key}
	version = b.Int16()
	k = Key{Group: b.UnsafeString(), Topic: b.Uuid(), Partition: b.Int32()}
	return version, k, b.Complete()
}

// snapshot is the full persistent state of a share partition.
type snapshot struct {
	epoch       int32 // snapshot epoch; increases with each snapshot
	stateEpoch  int32
	leaderEpoch int32
	Change
	createdAt int64 // in Unix milliseconds
	writtenAt int64
}

func (x *snapshot) fields(c *format.Coder) {
	c.Int32(&x.epoch)
	c.Int32(&x.stateEpoch)
	c.Int32(&x.leaderEpoch)
	c.Int64((*int64)(&x.Start))
	c.Int64(&x.createdAt)
	c.Int64(&x.writtenAt)
	x.changeFields(c)
}

// update is an incremental change to the latest snapshot.
type update struct {
	epoch       int32 // snapshot epoch
	leaderEpoch int32
	Change
}

func (x *update) fields(c *format.Coder) {
	c.Int32(&x.epoch)
	c.Int32(&x.leaderEpoch)
	c.Int64((*int64)(&x.Start))
	x.changeFields(c)
}

func (x *Change) changeFields(c *format.Coder) {
	format.Array(c, &x.Batches, func(c *format.Coder, b *Batch) {
		c.Int64((*int64)(&b.First))
		c.Int64((*int64)(&b.Last))
		state, acquired := b.State, b.State == Acquired
		if acquired {
			state = Available
		}
		c.Int8((*int8)(&state))
		c.Int16(&b.Count)
		c.Tags(format.Tag{Number: tagAcquired, Set: acquired, Fields: func(*format.Coder) { acquired = true }})
		if b.State = state; acquired {
			b.State = Acquired
		}
	})
	c.Tags(format.Tag{Number: 0, Set: x.CompleteCount != -1, Fields: func(c *format.Coder) { c.Int32(&x.CompleteCount) }})
}

// write adds a record for p to the step. The caller applies the change to p.
func (m *Machine) write(p *partition, version int16, fields func(*format.Coder)) {
	m.step.Record(machine.Record{Key: recordKey(version, &p.key), Value: format.Value(fields)})
	m.written = true
}

// Replay applies a record while the log is being loaded. After Loaded, Step has already applied its own records, and
// Replay only notes their offsets.
func (m *Machine) Replay(offset int64, _ machine.Producer, r machine.Record) error {
	m.logEndOffset = kafkaproto.Offset(offset) + 1
	if len(r.Key) < 2 {
		return fmt.Errorf("shares: record %d has a truncated key of %d bytes", offset, len(r.Key))
	}
	if binary.BigEndian.Uint16(r.Key) > updateKey {
		return nil // as in Kafka, skip record types of a later release after a downgrade
	}
	version, key, err := readKey(r.Key)
	if err != nil {
		return fmt.Errorf("shares: key of record %d: %w", offset, err)
	}
	p := m.partitions[key]
	if !m.live {
		if p, err = m.apply(p, version, key, r.Value); err != nil {
			return fmt.Errorf("shares: value of record %d: %w", offset, err)
		}
	}
	if p == nil {
		m.absentSince = m.position()
		return nil
	}
	p.changedAt = m.position()
	if version == snapshotKey {
		p.snapshotOffset = kafkaproto.Offset(offset)
	}
	return nil
}

// apply applies a record while loading. An update without a preceding snapshot is valid, because that snapshot may have
// been pruned.
func (m *Machine) apply(p *partition, version int16, key Key, value []byte) (*partition, error) {
	if value == nil {
		delete(m.partitions, key)
		return nil, nil
	}
	if p == nil {
		key.Group = strings.Clone(key.Group)
		p = &partition{key: key, snapshot: snapshot{Change: Change{Start: kafkaproto.NoOffset, CompleteCount: -1}}}
	}
	if version == snapshotKey {
		x := snapshot{Change: Change{CompleteCount: -1}}
		if err := format.ReadValue(value, x.fields); err != nil {
			return nil, err
		}
		p.batches, x.Batches = newBatchList(x.Batches), nil
		p.snapshot, p.updates = x, 0
	} else {
		x := update{Change: Change{CompleteCount: -1}}
		if err := format.ReadValue(value, x.fields); err != nil {
			return nil, err
		}
		p.applyUpdate(&x)
	}
	m.partitions[p.key] = p
	return p, nil
}

// ReplayMarker does nothing, because __share_group_state is never written transactionally.
func (m *Machine) ReplayMarker(int64, machine.Producer, bool) {}
