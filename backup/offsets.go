package backup

import (
	"encoding/binary"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// commits are the offsets that one partition of __consumer_offsets has, as its last records say.
type commits struct {
	latest  map[string][]byte // values by keys
	pending map[kafkaproto.ProducerID][]kafkaproto.Record
}

func newCommits() *commits {
	return &commits{map[string][]byte{}, map[kafkaproto.ProducerID][]kafkaproto.Record{}}
}

// isOffset tells whether a record is a committed offset, by the version of its key.
func isOffset(key []byte) bool { return len(key) > 2 && binary.BigEndian.Uint16(key) <= 1 }

// add takes in a batch.
func (c *commits) add(b kafkaproto.Batch) error {
	if b.IsControl() {
		kind, _, err := b.ControlType()
		if kind == kafkaproto.ControlCommit {
			for _, r := range c.pending[b.ProducerID()] {
				c.apply(r)
			}
		}
		delete(c.pending, b.ProducerID())
		return err
	}
	return kafkaproto.Records(b, func(r kafkaproto.Record) error {
		if !isOffset(r.Key) {
			return nil
		}
		r.Key, r.Value = slices.Clone(r.Key), slices.Clone(r.Value)
		if b.IsTransactional() {
			c.pending[b.ProducerID()] = append(c.pending[b.ProducerID()], r)
		} else {
			c.apply(r)
		}
		return nil
	})
}

func (c *commits) apply(r kafkaproto.Record) {
	if r.Value == nil {
		delete(c.latest, string(r.Key))
		return
	}
	c.latest[string(r.Key)] = r.Value
}

// ahead returns the records that set back groups whose offsets lie behind the end of their partitions. ends returns false for partitions that don't exist.
func (c *commits) ahead(ends func(place) (kafkaproto.Offset, bool)) (out []kafkaproto.Record, err error) {
	for key, value := range c.latest {
		var k kmsg.OffsetCommitKey
		if err := k.ReadFrom([]byte(key)); err != nil {
			return nil, err
		}
		const at = 2 // behind the value's version
		end, ok := ends(place{k.Topic, k.Partition})
		if !ok || len(value) < at+8 || int64(binary.BigEndian.Uint64(value[at:])) <= int64(end) {
			continue
		}
		value = slices.Clone(value)
		binary.BigEndian.PutUint64(value[at:], uint64(end))
		out = append(out, kafkaproto.Record{Key: []byte(key), Value: value})
	}
	slices.SortFunc(out, func(a, b kafkaproto.Record) int { return slices.Compare(a.Key, b.Key) })
	return out, nil
}
