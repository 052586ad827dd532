package schemas

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

// theSchema is the name of the file that others can't refer to.
const theSchema = "the schema itself"

var errNoMessage = errors.New("the schema has no such message")

func protobufSchema(ctx context.Context, files []file, text string) (*Schema, error) {
	sources := map[string]string{theSchema: text}
	for _, f := range files {
		sources[f.name] = f.text
	}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(&protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(sources)})}
	compiled, err := compiler.Compile(ctx, theSchema)
	if err != nil {
		return nil, err
	}
	return &Schema{Format: "Protobuf", read: func(b []byte) (any, error) {
		kind, b, err := messageAt(compiled[0].Messages(), b)
		if err != nil {
			return nil, err
		}
		m := dynamicpb.NewMessage(kind)
		if err := proto.Unmarshal(b, m); err != nil {
			return nil, err
		}
		return messageValue(m), nil
	}}, nil
}

// messageAt returns which message of a file a value is, and its bytes. Before these stand a count and so many places: that of a message in the
// file, and those of messages within it. A zero alone is the first message.
func messageAt(messages protoreflect.MessageDescriptors, b []byte) (found protoreflect.MessageDescriptor, value []byte, err error) {
	next := func() int {
		n, size := binary.Varint(b)
		if size <= 0 || n < 0 || n > 1<<20 {
			err = errNoMessage
			return 0
		}
		b = b[size:]
		return int(n)
	}
	count, place := next(), 0
	for i := 0; i < max(count, 1) && err == nil; i++ {
		if count > 0 {
			place = next()
		}
		if found = written(messages, place); found == nil {
			return nil, nil, errNoMessage
		}
		messages = found.Messages()
	}
	return found, b, err
}

// written returns a message by its place in the text of the schema, where the messages that stand for maps are not.
func written(messages protoreflect.MessageDescriptors, place int) protoreflect.MessageDescriptor {
	for i := range messages.Len() {
		if m := messages.Get(i); !m.IsMapEntry() {
			if place == 0 {
				return m
			}
			place--
		}
	}
	return nil
}

// messageValue has the fields that are set.
func messageValue(m protoreflect.Message) any {
	fields := m.Descriptor().Fields()
	if m.Descriptor().FullName() == "google.protobuf.Timestamp" {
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
