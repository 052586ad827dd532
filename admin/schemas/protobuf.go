package schemas

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/streambus/streambus/registry/client"
)

func protobufSchema(schema *client.ProtobufSchema) *Schema {
	return &Schema{Format: "Protobuf", read: func(b []byte) (any, error) {
		m, err := schema.Unmarshal(b)
		if err != nil {
			return nil, err
		}
		return messageValue(m), nil
	}}
}

// messageValue has the fields that are set.
func messageValue(m protoreflect.Message) any {
	fields := m.Descriptor().Fields()
	if m.Descriptor().ParentFile().Path() == "google/protobuf/timestamp.proto" {
		return time.Unix(m.Get(fields.ByNumber(1)).Int(), m.Get(fields.ByNumber(2)).Int()).UTC()
	}
	o := Object{}
	for i := range fields.Len() {
		if f := fields.Get(i); m.Has(f) {
			o = append(o, Field{string(f.Name()), fieldValue(f, m.Get(f))})
		}
	}
	return o
}

func fieldValue(f protoreflect.FieldDescriptor, v protoreflect.Value) any {
	switch {
	case f.IsMap():
		o := Object{}
		v.Map().Range(func(key protoreflect.MapKey, value protoreflect.Value) bool {
			o = append(o, Field{key.String(), singleValue(f.MapValue(), value)})
			return true
		})
		slices.SortFunc(o, func(a, b Field) int { return cmp.Compare(a.Name, b.Name) })
		return o
	case f.IsList():
		list := make([]any, v.List().Len())
		for i := range list {
			list[i] = singleValue(f, v.List().Get(i))
		}
		return list
	}
	return singleValue(f, v)
}

func singleValue(f protoreflect.FieldDescriptor, v protoreflect.Value) any {
	switch f.Kind() {
	case protoreflect.MessageKind, protoreflect.GroupKind:
		return messageValue(v.Message())
	case protoreflect.EnumKind:
		if name := f.Enum().Values().ByNumber(v.Enum()); name != nil {
			return string(name.Name())
		}
		return int32(v.Enum())
	}
	return v.Interface()
}
