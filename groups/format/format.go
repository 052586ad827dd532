// Package format encodes and decodes the records of consumer, share and streams groups in __consumer_offsets and
// __share_group_state, for which kmsg has no types. A value is a version followed by Kafka's flexible encoding: compact
// strings and arrays, and tagged fields at the end.
//
// Each record type has a single function that passes its fields, in order, to a Coder. The same function decodes and
// encodes the record.
package format

import (
	"encoding/binary"
	"fmt"

	"github.com/twmb/franz-go/pkg/kbin"
)

// Coder encodes or decodes the fields that are passed to its methods.
type Coder struct {
	out   []byte
	in    kbin.Reader
	reads bool
}

// Value encodes a record value with version 0, the only version that these records have.
func Value(fields func(*Coder)) []byte {
	c := Coder{out: make([]byte, 2, 64)}
	fields(&c)
	return c.out
}

// ReadValue decodes a record value. The decoded fields do not point into value.
func ReadValue(value []byte, fields func(*Coder)) error {
	if len(value) < 2 {
		return fmt.Errorf("value too short: %d bytes", len(value))
	}
	if version := int16(binary.BigEndian.Uint16(value)); version != 0 {
		return fmt.Errorf("unsupported value version %d, expected 0", version)
	}
	c := Coder{in: kbin.Reader{Src: value[2:]}, reads: true}
	fields(&c)
	return c.in.Complete()
}

// Key encodes a record key: the version, which identifies the record type, the group ID, and any further strings.
func Key(version int16, group string, more ...string) []byte {
	size := 4 + len(group)
	for _, s := range more {
		size += 2 + len(s)
	}
	b := kbin.AppendString(kbin.AppendInt16(make([]byte, 0, size), version), group)
	for _, s := range more {
		b = kbin.AppendString(b, s)
	}
	return b
}

// ReadKey decodes a key's version and up to two strings, which point into key. more is empty if the key has only one.
func ReadKey(key []byte) (version int16, group, more string, err error) {
	b := kbin.Reader{Src: key}
	version, group = b.Int16(), b.UnsafeString()
	if len(b.Src) > 0 {
		more = b.UnsafeString()
	}
	return version, group, more, b.Complete()
}

// Reads reports whether the Coder decodes rather than encodes.
func (c *Coder) Reads() bool { return c.reads }

func (c *Coder) Int8(v *int8) {
	if c.reads {
		*v = c.in.Int8()
		return
	}
	c.out = kbin.AppendInt8(c.out, *v)
}

func (c *Coder) Int16(v *int16) {
	if c.reads {
		*v = c.in.Int16()
		return
	}
	c.out = kbin.AppendInt16(c.out, *v)
}

func (c *Coder) Int32(v *int32) {
	if c.reads {
		*v = c.in.Int32()
		return
	}
	c.out = kbin.AppendInt32(c.out, *v)
}

func (c *Coder) Int64(v *int64) {
	if c.reads {
		*v = c.in.Int64()
		return
	}
	c.out = kbin.AppendInt64(c.out, *v)
}

// ID codes a UUID, such as a topic ID.
func (c *Coder) ID(v *[16]byte) {
	if c.reads {
		*v = c.in.Uuid()
		return
	}
	c.out = kbin.AppendUuid(c.out, *v)
}

func (c *Coder) String(v *string) {
	if c.reads {
		*v = c.in.CompactString()
		return
	}
	c.out = kbin.AppendCompactString(c.out, *v)
}

func (c *Coder) NullableString(v **string) {
	if c.reads {
		*v = c.in.CompactNullableString()
		return
	}
	c.out = kbin.AppendCompactNullableString(c.out, *v)
}

func (c *Coder) Bytes(v *[]byte) {
	if c.reads {
		*v = append([]byte(nil), c.in.CompactBytes()...)
		return
	}
	c.out = kbin.AppendCompactBytes(c.out, *v)
}

// Array codes a compact array, calling fields for each element. Null is decoded as empty.
func Array[T any](c *Coder, v *[]T, fields func(*Coder, *T)) {
	if !c.reads {
		c.out = kbin.AppendCompactArrayLen(c.out, len(*v))
		for i := range *v {
			fields(c, &(*v)[i])
		}
		return
	}
	*v = nil
	for n := c.in.CompactArrayLen(); n > 0 && c.in.Ok(); n-- {
		var e T
		fields(c, &e)
		*v = append(*v, e)
	}
}

// Exists codes the presence marker of a nullable struct in a tagged field.
func (c *Coder) Exists(v *bool) {
	if c.reads {
		*v = c.in.Uvarint() > 0
		return
	}
	c.out = kbin.AppendBool(c.out, *v)
}

// Present codes the presence marker of a nullable struct in an untagged field.
func (c *Coder) Present(v *bool) {
	if c.reads {
		*v = c.in.Int8() > 0
		return
	}
	flag := int8(-1)
	if *v {
		flag = 1
	}
	c.out = kbin.AppendInt8(c.out, flag)
}

// Tag is a tagged field. It is only encoded if Set is true, which normally means that its value is not the default.
type Tag struct {
	Number uint32
	Set    bool
	Fields func(*Coder)
}

// Tags codes the tagged fields that end a struct. Decoding skips unknown tags, and leaves absent fields unchanged, so
// the caller must set their defaults first.
func (c *Coder) Tags(tags ...Tag) {
	if c.reads {
		c.readTags(tags)
		return
	}
	count := uint32(0)
	for _, t := range tags {
		if t.Set {
			count++
		}
	}
	c.out = kbin.AppendUvarint(c.out, count)
	for _, t := range tags {
		if t.Set {
			body := Coder{}
			t.Fields(&body)
			c.out = append(kbin.AppendUvarint(kbin.AppendUvarint(c.out, t.Number), uint32(len(body.out))), body.out...)
		}
	}
}

func (c *Coder) readTags(tags []Tag) {
	for n := c.in.Uvarint(); n > 0 && c.in.Ok(); n-- {
		number := c.in.Uvarint()
		body := Coder{in: kbin.Reader{Src: c.in.Span(int(c.in.Uvarint()))}, reads: true}
		for _, t := range tags {
			if t.Number != number {
				continue
			}
			if t.Fields(&body); !body.in.Ok() {
				c.in.Span(-1) // the field is malformed, so fail the outer reader too
			}
		}
	}
}
