package schemas

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/internal/schema/formats/limit"
)

func protobufSchema(schema *client.ProtobufSchema) *Schema {
	return &Schema{Format: "Protobuf", read: func(b []byte) (any, error) {
		m, err := schema.Unmarshal(b)
		if err != nil {
			return nil, err
		}
		var c converter
		value := c.messageValue(m)
		if c.fields > maxFields {
			return nil, limit.ErrValue
		}
		return value, nil
	}}
}

// maxFields limits the fields of one value, because default values take no space on the wire.
const maxFields = maxValue

// converter counts the fields that it has converted.
type converter struct{ fields int }

// messageValue has the fields that are set, and the scalars whose zero value is omitted on the wire.
func (c *converter) messageValue(m protoreflect.Message) any {
	fields := m.Descriptor().Fields()
	if m.Descriptor().ParentFile().Path() == "google/protobuf/timestamp.proto" {
		return time.Unix(m.Get(fields.ByNumber(1)).Int(), m.Get(fields.ByNumber(2)).Int()).UTC()
	}
	o := Object{}
	for i := range fields.Len() {
		if f := fields.Get(i); m.Has(f) || !f.HasPresence() && f.Cardinality() != protoreflect.Repeated {
			if c.fields++; c.fields > maxFields {
				return nil
			}
			o = append(o, Field{string(f.Name()), c.fieldValue(f, m.Get(f))})
		}
	}
	return o
}

func (c *converter) fieldValue(f protoreflect.FieldDescriptor, v protoreflect.Value) any {
	switch {
	case f.IsMap():
		o := Object{}
		v.Map().Range(func(key protoreflect.MapKey, value protoreflect.Value) bool {
			o = append(o, Field{key.String(), c.singleValue(f.MapValue(), value)})
			return true
		})
		slices.SortFunc(o, func(a, b Field) int { return cmp.Compare(a.Name, b.Name) })
		return o
	case f.IsList():
		list := make([]any, v.List().Len())
		for i := range list {
			list[i] = c.singleValue(f, v.List().Get(i))
		}
		return list
	}
	return c.singleValue(f, v)
}

func (c *converter) singleValue(f protoreflect.FieldDescriptor, v protoreflect.Value) any {
	switch f.Kind() {
	case protoreflect.MessageKind, protoreflect.GroupKind:
		return c.messageValue(v.Message())
	case protoreflect.EnumKind:
		if name := f.Enum().Values().ByNumber(v.Enum()); name != nil {
			return string(name.Name())
		}
		return int32(v.Enum())
	}
	return v.Interface()
}
