// Package epochs has the stateless code that consumer, share and streams groups have in common, for member epochs and
// target assignments.
//
// Read records.go for the common records, static.go and check.go for member validation, and strings.go for string
// helpers.
package epochs

import (
	"fmt"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/format"
	"github.com/streambus/streambus/internal/machine"
)

// None is the value of an epoch that is not set.
const None int32 = -1

// Log is a group ID, with methods that create the group's records.
type Log string

// Write adds a record to the step. more is the remainder of the key after the group ID, such as a member ID.
func (id Log) Write(s *machine.Step, version int16, fields func(*format.Coder), more ...string) {
	s.Record(machine.Record{Key: format.Key(version, string(id), more...), Value: format.Value(fields)})
}

// Tombstone returns the tombstone for a key.
func (id Log) Tombstone(version int16, more ...string) machine.Record {
	return machine.Record{Key: format.Key(version, string(id), more...)}
}

// Epoch is the value of a record that consists of an epoch and a tagged int64 with default 0. In a consumer group's
// metadata record, Number is the metadata hash. For a target assignment, it is the time of the assignment in Unix
// milliseconds.
type Epoch struct {
	Epoch  int32
	Number int64
}

// Fields codes the record's value.
func (x *Epoch) Fields(c *format.Coder) {
	c.Int32(&x.Epoch)
	c.Tags(format.Tag{Number: 0, Set: x.Number != 0, Fields: func(c *format.Coder) { c.Int64(&x.Number) }})
}

// PartitionFields returns the function that codes a list of partitions as the last field of a record.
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

// Entry is a record that is being decoded.
type Entry struct {
	Version int16
	Name    string // the remainder of the key after the group ID, such as a member ID
	Err     error  // error from decoding the value
	value   []byte
}

// Open decodes a record's key.
func Open(r machine.Record) (Entry, error) {
	version, _, name, err := format.ReadKey(r.Key)
	if err != nil {
		return Entry{}, fmt.Errorf("key: %w", err)
	}
	return Entry{Version: version, Name: name, value: r.Value}, nil
}

// Read decodes the value into fields. For a tombstone, the fields keep their defaults. It returns false, and sets Err,
// if the value is corrupt.
func (e *Entry) Read(fields func(*format.Coder)) bool {
	if e.value != nil {
		e.Err = format.ReadValue(e.value, fields)
	}
	return e.Err == nil
}
