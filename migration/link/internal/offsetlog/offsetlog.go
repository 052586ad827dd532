// Package offsetlog reads the committed offsets in a partition of __consumer_offsets straight from its log. A standby runs no group
// coordinators, so a promotion uses it to report the groups, and a switchover to compare them with the source's. It never writes, and
// ignores all records but offset commits.
package offsetlog

import (
	"context"
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

const readBytes = 1 << 20

// Key identifies a committed offset.
type Key struct {
	Group, Topic string
	Partition    int32
}

// Read returns the offsets below the high watermark, without those of open and aborted transactions.
func Read(ctx context.Context, m partition.Mirror) (map[Key]int64, error) {
	r, err := replayLog(ctx, m)
	if err != nil {
		return nil, err
	}
	return r.offsets(), nil
}

// Differences returns the keys of want for which Read would return another offset, or none. It omits the keys that were committed or
// deleted at log offset since or later, because want may be older than that change.
func Differences(ctx context.Context, m partition.Mirror, want map[Key]int64, since kafkaproto.Offset) ([]Key, error) {
	r, err := replayLog(ctx, m)
	if err != nil {
		return nil, err
	}
	return r.differences(want, since), nil
}

func replayLog(ctx context.Context, m partition.Mirror) (*replay, error) {
	ends, err := m.Ends()
	if err != nil {
		return nil, err
	}
	r := newReplay(ends.Start, ends.High)
	var cursor log.Cursor
	for r.next < r.end {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		read, err := m.P.ReadLog(m.Epoch, r.next, readBytes, &cursor)
		if err != nil {
			return nil, err
		}
		batches, err := read.Append(nil)
		read.Release()
		if err == nil {
			err = r.addAll(batches)
		}
		if err != nil {
			return nil, err
		}
		if len(batches) == 0 { // compaction has removed the remaining records
			break
		}
	}
	return r, nil
}

// commit is the value of a record, and the record's position in the log.
type commit struct {
	offset   int64
	deleted  bool
	position kafkaproto.Offset
	applied  kafkaproto.Offset // position, or that of its transaction's marker
}

type replay struct {
	next, end kafkaproto.Offset
	committed map[Key]commit
	pending   map[kafkaproto.ProducerID]map[Key]commit
}

func newReplay(start, end kafkaproto.Offset) *replay {
	return &replay{start, end, map[Key]commit{}, map[kafkaproto.ProducerID]map[Key]commit{}}
}

func (r *replay) addAll(batches []byte) error {
	for len(batches) > 0 && r.next < r.end {
		b, rest, err := kafkaproto.NextBatch(batches)
		if err != nil {
			return err
		}
		if err := r.add(b); err != nil {
			return err
		}
		r.next = b.NextOffset()
		batches = rest
	}
	return nil
}

func (r *replay) add(b kafkaproto.Batch) error {
	if b.NumRecords() == 0 {
		return nil
	}
	if b.IsControl() {
		kind, _, err := b.ControlType()
		for key, c := range r.pending[b.ProducerID()] {
			if kind == kafkaproto.ControlCommit && c.position >= r.committed[key].position { // the later record wins, as in the coordinator
				c.applied = b.BaseOffset()
				r.committed[key] = c
			}
		}
		delete(r.pending, b.ProducerID())
		return err
	}
	into := r.committed
	if b.IsTransactional() {
		if r.pending[b.ProducerID()] == nil {
			r.pending[b.ProducerID()] = map[Key]commit{}
		}
		into = r.pending[b.ProducerID()]
	}
	return kafkaproto.Records(b, func(rec kafkaproto.Record) error {
		if len(rec.Key) < 2 || binary.BigEndian.Uint16(rec.Key) > 1 { // versions 0 and 1 are offset commits
			return nil
		}
		var key kmsg.OffsetCommitKey
		var value kmsg.OffsetCommitValue
		err := key.ReadFrom(rec.Key)
		if err == nil && rec.Value != nil {
			err = value.ReadFrom(rec.Value)
		}
		into[Key{key.Group, key.Topic, key.Partition}] = commit{value.Offset, rec.Value == nil, rec.Offset, rec.Offset}
		return err
	})
}

func (r *replay) offsets() map[Key]int64 {
	offsets := map[Key]int64{}
	for key, c := range r.committed {
		if !c.deleted {
			offsets[key] = c.offset
		}
	}
	return offsets
}

func (r *replay) differences(want map[Key]int64, since kafkaproto.Offset) (keys []Key) {
	for key, offset := range want {
		c, found := r.committed[key]
		if !found || (c.applied < since && (c.deleted || c.offset != offset)) {
			keys = append(keys, key)
		}
	}
	return keys
}
