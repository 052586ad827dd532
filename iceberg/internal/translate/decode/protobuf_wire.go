package decode

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
)

// wireValue is a number or bytes, depending on the wire type. The zero value is the default of every type.
type wireValue struct {
	number uint64
	bytes  []byte
}

func wireTypeOf(kind protoreflect.Kind) protowire.Type {
	switch kind {
	case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind, protoreflect.FloatKind:
		return protowire.Fixed32Type
	case protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind, protoreflect.DoubleKind:
		return protowire.Fixed64Type
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.MessageKind:
		return protowire.BytesType
	case protoreflect.GroupKind:
		return protowire.StartGroupType
	}
	return protowire.VarintType
}

func cutWireValue(data []byte, number protowire.Number, typ protowire.Type) (v wireValue, rest []byte, err error) {
	size := -1
	switch typ {
	case protowire.VarintType:
		v.number, size = protowire.ConsumeVarint(data)
	case protowire.Fixed32Type:
		var n uint32
		n, size = protowire.ConsumeFixed32(data)
		v.number = uint64(n)
	case protowire.Fixed64Type:
		v.number, size = protowire.ConsumeFixed64(data)
	case protowire.BytesType:
		v.bytes, size = protowire.ConsumeBytes(data)
	case protowire.StartGroupType:
		v.bytes, size = protowire.ConsumeGroup(number, data)
	}
	if size < 0 {
		return v, nil, errTruncated
	}
	v.bytes = slices.Clip(v.bytes) // an append must not overwrite the record
	return v, data[size:], nil
}

// protoField is a field of a protoMessage.
type protoField struct {
	shape                    *Shape
	write                    protoFunc // one value or list element
	wireType                 protowire.Type
	isList, isMap, isMessage bool
	required, nullable       bool
	fallback                 wireValue     // if the field is absent and not nullable
	oneof                    **protoField  // the member of the field's oneof that was set last
	entry                    *protoMessage // of a map

	// The state of the current message. Decoders form a tree, so a field is never in use twice.
	seen    bool
	value   wireValue
	entries [][]byte
}

// protoMessage collects the fields of a message, which may come in any order and more than once.
type protoMessage struct {
	fields   []*protoField
	byNumber map[protowire.Number]*protoField
}

// scan writes the elements of lists, and keeps the other values in the fields. reset must follow.
func (m *protoMessage) scan(row *datafile.Row, level datafile.Level, data []byte) error {
	for len(data) > 0 {
		number, typ, size := protowire.ConsumeTag(data)
		if size < 0 {
			return errTruncated
		}
		v, rest, err := cutWireValue(data[size:], number, typ)
		f := m.byNumber[number]
		switch {
		case f == nil:
			return fmt.Errorf("field number %d is not in the schema", number)
		case err != nil:
		case typ == f.wireType:
			err = f.add(row, level, v)
		case typ == protowire.BytesType && f.isList && !f.isMessage:
			err = f.addPacked(row, level, v.bytes)
		default:
			err = fmt.Errorf("wire type %d does not match the schema", typ)
		}
		if err != nil {
			return f.shape.wrap(err)
		}
		data = rest
	}
	return nil
}

func (m *protoMessage) reset() {
	for _, f := range m.fields {
		f.seen = false
		f.value = f.fallback
		f.entries = nil
	}
}

func (f *protoField) add(row *datafile.Row, level datafile.Level, v wireValue) error {
	if f.oneof != nil && *f.oneof != f {
		(*f.oneof).seen = false
		*f.oneof = f
	}
	repeated := f.seen
	f.seen = true
	switch {
	case f.isList:
		if repeated {
			level = f.shape.Column.Repeat
		}
		return cmp.Or(f.write(row, level, v), row.Err())
	case f.isMap:
		f.entries = append(f.entries, v.bytes)
	case f.isMessage && repeated: // concatenation merges messages
		f.value.bytes = append(f.value.bytes, v.bytes...)
	default:
		f.value = v
	}
	return nil
}

func (f *protoField) addPacked(row *datafile.Row, level datafile.Level, data []byte) (err error) {
	for len(data) > 0 && err == nil {
		var v wireValue
		if v, data, err = cutWireValue(data, 0, f.wireType); err == nil {
			err = f.add(row, level, v)
		}
	}
	return err
}

// write writes all fields of a message or map entry.
func (m *protoMessage) write(row *datafile.Row, level datafile.Level, v wireValue) error {
	defer m.reset()
	err := m.scan(row, level, v.bytes)
	if err != nil {
		return err
	}
	for _, f := range m.fields {
		switch {
		case !f.seen && f.required:
			err = errors.New("the required field is missing")
		case !f.seen && f.nullable:
			row.Null(f.shape.Column, level)
		case !f.seen && (f.isList || f.isMap):
			row.Empty(f.shape.Column, level)
		case f.isMap:
			err = f.writeMap(row, level)
		case !f.isList:
			err = f.write(row, level, f.value)
		}
		if err != nil {
			return f.shape.wrap(err)
		}
	}
	return nil
}

// writeMap writes the last entry for each key.
func (f *protoField) writeMap(row *datafile.Row, level datafile.Level) error {
	type key struct {
		number uint64
		text   string
	}
	positions := map[key]int{}
	keyField := f.entry.fields[0]
	for _, entry := range f.entries {
		err := f.entry.scan(row, level, entry)
		k := key{keyField.value.number, string(keyField.value.bytes)}
		if f.entry.reset(); err != nil {
			return err
		}
		switch keyField.shape.Kind { // these have several encodings of one value
		case spec.Boolean:
			k.number = min(k.number, 1)
		case spec.Int:
			k.number &= math.MaxUint32
		}
		i, ok := positions[k]
		if !ok {
			i = len(positions)
			positions[k] = i
		}
		f.entries[i] = entry
	}
	for _, entry := range f.entries[:len(positions)] {
		if err := cmp.Or(f.entry.write(row, level, wireValue{bytes: entry}), row.Err()); err != nil {
			return err
		}
		level = f.shape.Column.Repeat
	}
	return nil
}
