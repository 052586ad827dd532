package protobuf

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/streambus/streambus/internal/schema/formats/limit"
)

// Editable is Decode, and also returns the name of the value's message. exact reports whether Encode restores the value.
func Editable(s *Schema, data []byte) (text []byte, message string, exact bool, err error) {
	m, err := s.Unmarshal(data)
	if err != nil {
		return nil, "", false, err
	}
	message = string(m.Descriptor().FullName())
	text, err = s.MessageJSON(m)
	if err != nil { // such as an Any of an unknown type
		return nil, message, false, nil
	}
	encoded, err := s.Encode(text, message)
	if err != nil {
		return text, message, false, nil
	}
	again, err := s.Unmarshal(encoded)
	return text, message, err == nil && proto.Equal(m.Interface(), again.Interface()), nil
}

// Messages returns the full names of the file's messages, each followed by those that are nested in it.
func Messages(s *Schema) []string { return appendMessages(nil, s.file) }

func appendMessages(names []string, in scope) []string {
	for _, m := range counted(in, noEntries) {
		names = appendMessages(append(names, string(m.FullName())), m)
	}
	return names
}

// Example returns a message with every field, except for the later ones of a oneof. It returns nil if the message would be too large.
func Example(s *Schema, message string) []byte {
	descriptor, ok := s.file.FindDescriptorByName(protoreflect.FullName(message)).(protoreflect.MessageDescriptor)
	if !ok || s.codecErr != nil {
		return nil
	}
	g := exampleGenerator{limit.NewExampleBudget(), map[protoreflect.FullName]bool{}}
	m := dynamicpb.NewMessage(descriptor)
	if g.fill(m); g.Err() != nil {
		return nil
	}
	text, _ := s.MessageJSON(m) // nil if a required field is recursive
	return text
}

type exampleGenerator struct {
	*limit.Budget
	open map[protoreflect.FullName]bool // the messages that enclose the current field
}

func (g exampleGenerator) fill(m protoreflect.Message) {
	name := m.Descriptor().FullName()
	if name == "google.protobuf.Any" { // it would need the URL of a known type
		return
	}
	g.open[name] = true
	defer delete(g.open, name)
	for _, f := range all(m.Descriptor().Fields()) {
		if !g.Spend(limit.ElementBytes + len(f.JSONName())) {
			return
		}
		element := f
		if f.IsMap() {
			element = f.MapValue()
		}
		recursive := element.Message() != nil && g.open[element.Message().FullName()]
		if oneof := f.ContainingOneof(); recursive || (oneof != nil && m.WhichOneof(oneof) != nil) {
			continue
		}
		switch {
		case f.IsMap():
			entries := m.Mutable(f).Map()
			entries.Set(g.value(f.MapKey(), f.MapKey().Default()).MapKey(), g.value(element, entries.NewValue()))
		case f.IsList():
			list := m.Mutable(f).List()
			list.Append(g.value(f, list.NewElement()))
		default:
			m.Set(f, g.value(f, m.NewField(f)))
		}
	}
}

// value completes the zero value of a field or of its element.
func (g exampleGenerator) value(f protoreflect.FieldDescriptor, zero protoreflect.Value) protoreflect.Value {
	if f.Kind() == protoreflect.StringKind {
		return protoreflect.ValueOfString("text")
	}
	if f.Message() != nil {
		g.fill(zero.Message())
	}
	return zero
}
