// Package epochs has the stateless code that consumer, share and streams groups share: member epochs and target assignments.
//
// Read records.go for the common records, static.go and check.go for member validation, and texts.go for error messages.
package epochs

import (
	"fmt"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/format"
	"github.com/streambus/streambus/internal/machine"
)

// None is the epoch of what there is not.
const None int32 = -1

// Log makes the records of the group with this id.
type Log string

// Write writes a record. more is what its key names beside the group, such as a member.
func (id Log) Write(s *machine.Step, version int16, fields func(*format.Coder), more ...string) {
	s.Record(machine.Record{Key: format.Key(version, string(id), more...), Value: format.Value(fields)})
}

// Tombstone deletes a record.
func (id Log) Tombstone(version int16, more ...string) machine.Record {
	return machine.Record{Key: format.Key(version, string(id), more...)}
}

// Epoch is a record that has an epoch, and a tagged number whose default is 0. With a target assignment it is when that was made, in milliseconds.
type Epoch struct {
	Epoch  int32
	Number int64
}

// Fields are those of the record.
func (x *Epoch) Fields(c *format.Coder) {
	c.Int32(&x.Epoch)
	c.Tags(format.Tag{Number: 0, Set: x.Number != 0, Fields: func(c *format.Coder) { c.Int64(&x.Number) }})
}

// PartitionFields are a list of partitions that ends a record.
func PartitionFields(p *assign.Partitions) func(*format.Coder) {
	return func(c *format.Coder) {
		format.Array(c, (*[]assign.TopicPartitions)(p), func(c *format.Coder, t *assign.TopicPartitions) {
			c.ID((*[16]byte)(&t.Topic))
			format.Array(c, &t.Partitions, (*format.Coder).Int32)
			c.Tags()
		})
		c.Tags()
	}
}

// Entry is a record that is being read.
type Entry struct {
	Version int16
	Name    string // what the key names beside the group, such as a member
	Err     error  // of the value
	value   []byte
}

// Open reads a record's key.
func Open(r machine.Record) (Entry, error) {
	version, _, name, err := format.ReadKey(r.Key)
	if err != nil {
		return Entry{}, fmt.Errorf("key: %w", err)
	}
	return Entry{Version: version, Name: name, value: r.Value}, nil
}

// Read fills in the fields of the value, unless the record has none because it deletes another one. It returns false if the value is damaged.
func (e *Entry) Read(fields func(*format.Coder)) bool {
	if e.value != nil {
		e.Err = format.ReadValue(e.value, fields)
	}
	return e.Err == nil
}
