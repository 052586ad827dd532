package decode

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/internal/schema/client"
)

type protoFunc func(row *datafile.Row, level datafile.Level, v wireValue) error

// protoCompiler's methods fill in a shape and return its decoder.
type protoCompiler struct {
	expansion
	schema *client.ProtobufSchema
}

func compileProtobuf(schema *client.ProtobufSchema, indexes []byte, e expansion) (*Decoder, error) {
	descriptor, _, err := schema.Message(indexes)
	if err != nil {
		return nil, err
	}
	c := protoCompiler{e, schema}
	shape := &Shape{}
	write := c.message(descriptor, shape)
	return &Decoder{Shape: shape, Decode: func(row *datafile.Row, data []byte) error { return write(row, 0, wireValue{bytes: data}) }}, c.err
}

func (c *protoCompiler) message(d protoreflect.MessageDescriptor, s *Shape) protoFunc {
	if !c.enter(string(d.FullName())) {
		return nil
	}
	defer c.leave()
	if c.recursive() {
		return c.asJSON(d, s)
	}
	if d.FullName().Parent() == "google.protobuf" {
		switch d.Name() {
		case "Struct", "Value", "ListValue":
			return c.asJSON(d, s)
		case "Timestamp":
			if hasScalars(d, 2) {
				return c.timestamp(d, s)
			}
		case "BoolValue", "Int32Value", "Int64Value", "UInt32Value", "UInt64Value", "FloatValue", "DoubleValue", "StringValue", "BytesValue":
			if hasScalars(d, 1) {
				return c.fields(d, func(string) *Shape { return s }).write
			}
		}
	}
	s.Kind = spec.Struct
	m := c.fields(d, s.addField)
	for i, field := range s.Fields {
		field.Tag = fmt.Sprintf("%s#%d", d.FullName(), d.Fields().Get(i).Number())
	}
	return func(row *datafile.Row, level datafile.Level, v wireValue) error {
		s.writeAbsent(row, level)
		return m.write(row, level, v)
	}
}

// hasScalars guards against a schema that gives a well-known name to a different message.
func hasScalars(d protoreflect.MessageDescriptor, count int) bool {
	for i := range d.Fields().Len() {
		if f := d.Fields().Get(i); f.IsList() || f.Message() != nil || int(f.Number()) != i+1 {
			return false
		}
	}
	return d.Fields().Len() == count
}

func (c *protoCompiler) fields(d protoreflect.MessageDescriptor, shapeOf func(name string) *Shape) *protoMessage {
	m := &protoMessage{byNumber: map[protowire.Number]*protoField{}}
	oneofs := make([]*protoField, d.Oneofs().Len())
	for i := 0; i < d.Fields().Len() && c.err == nil; i++ {
		field := d.Fields().Get(i)
		f := c.field(field, shapeOf(string(field.Name())))
		f.nullable = field.HasPresence() && !field.HasDefault() && !d.IsMapEntry()
		if oneof := field.ContainingOneof(); oneof != nil {
			f.nullable = true
			f.oneof = &oneofs[oneof.Index()]
			*f.oneof = f
		}
		m.fields = append(m.fields, f)
		m.byNumber[field.Number()] = f
	}
	m.reset()
	return m
}

func (c *protoCompiler) field(d protoreflect.FieldDescriptor, s *Shape) *protoField {
	f := &protoField{
		shape: s, wireType: wireTypeOf(d.Kind()), fallback: protoDefault(d), required: d.Cardinality() == protoreflect.Required,
		isList: d.IsList(), isMap: d.IsMap(), isMessage: d.Message() != nil,
	}
	if f.isList || f.isMap || !f.isMessage { // a message enters by itself
		if !c.enter("") {
			return f
		}
		defer c.leave()
	}
	if f.isList {
		s.Kind = spec.List
		s = s.addField("element")
	}
	switch {
	case f.isMap:
		s.Kind = spec.Map
		f.entry = c.fields(d.Message(), s.addField)
	case f.isMessage:
		if f.write = c.connect(d, s); f.write == nil {
			f.write = c.message(d.Message(), s)
		}
	default:
		f.write = protoScalar(d, s)
	}
	return f
}

func (c *protoCompiler) timestamp(d protoreflect.MessageDescriptor, s *Shape) protoFunc {
	const minSeconds, maxSeconds = -62135596800, 253402300799 // the years 1 to 9999, as timestamp.proto requires
	s.Kind = spec.TimestampTZ
	m := c.fields(d, new(Shape).addField)
	return func(row *datafile.Row, level datafile.Level, v wireValue) error {
		defer m.reset()
		if err := m.scan(row, level, v.bytes); err != nil {
			return err
		}
		seconds := int64(m.fields[0].value.number)
		nanos := int64(m.fields[1].value.number)
		if seconds < minSeconds || seconds > maxSeconds || nanos < 0 || nanos >= 1e9 {
			return fmt.Errorf("the timestamp of %d seconds and %d nanoseconds is out of range", seconds, nanos)
		}
		row.Int(s.Column, level, seconds*1e6+nanos/1e3)
		return nil
	}
}

func (c *protoCompiler) asJSON(d protoreflect.MessageDescriptor, s *Shape) protoFunc {
	s.makeJSONText()
	return func(row *datafile.Row, level datafile.Level, v wireValue) error {
		m, err := c.schema.UnmarshalMessage(d, v.bytes)
		if err != nil {
			return err
		}
		if hasUnknownFields(protoreflect.ValueOfMessage(m)) { // JSON would omit them
			return errors.New("a field number is not in the schema")
		}
		text, err := c.schema.MessageJSON(m)
		if err != nil {
			w := protoText{schema: c.schema, limit: row.Available()}
			w.message(m)
			text, err = w.text, w.err
		}
		row.Bytes(s.Column, level, text)
		return err
	}
}

func hasUnknownFields(value protoreflect.Value) (found bool) {
	visit := func(child protoreflect.Value) bool {
		found = found || hasUnknownFields(child)
		return !found
	}
	switch v := value.Interface().(type) {
	case protoreflect.Message:
		found = len(v.GetUnknown()) > 0
		v.Range(func(_ protoreflect.FieldDescriptor, child protoreflect.Value) bool { return visit(child) })
	case protoreflect.Map:
		v.Range(func(_ protoreflect.MapKey, child protoreflect.Value) bool { return visit(child) })
	case protoreflect.List:
		for i := range v.Len() {
			visit(v.Get(i))
		}
	}
	return found
}
