package protobuf

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/streambus/streambus/internal/schema/formats/limit"
)

// A value starts with its message indexes, as zigzag varints: their count, the position of a message in the file, and the positions of
// the messages nested in it. A single zero stands for the first message.

var errMessageIndex = errors.New("the value's message index is not in the schema")

// declared returns the messages of a scope that message indexes count: all but map entries.
func declared(s scope) []protoreflect.MessageDescriptor {
	return slices.DeleteFunc(all(s.Messages()), protoreflect.MessageDescriptor.IsMapEntry)
}

// Encode converts Protobuf's JSON mapping to message indexes and a message. The name may omit the package; empty is the first message.
func (s *Schema) Encode(text []byte, message string) ([]byte, error) {
	if s.codecErr != nil {
		return nil, s.codecErr
	}
	name := protoreflect.FullName(cmp.Or(message, s.Name()))
	descriptor, ok := s.file.FindDescriptorByName(name).(protoreflect.MessageDescriptor)
	if !ok {
		descriptor, ok = s.file.FindDescriptorByName(s.file.Package() + "." + name).(protoreflect.MessageDescriptor)
	}
	if !ok || descriptor.IsMapEntry() {
		return nil, fmt.Errorf("the schema has no message %q", name)
	}
	m := dynamicpb.NewMessage(descriptor)
	if err := (protojson.UnmarshalOptions{Resolver: s.symbols}).Unmarshal(text, m); err != nil {
		return nil, err
	}
	return proto.MarshalOptions{Deterministic: true}.MarshalAppend(messageIndexes(descriptor), m)
}

func messageIndexes(m protoreflect.MessageDescriptor) []byte {
	var indexes []int
	for ok := true; ok; m, ok = m.Parent().(protoreflect.MessageDescriptor) {
		indexes = append(indexes, slices.Index(declared(m.Parent().(scope)), m))
	}
	if slices.Equal(indexes, []int{0}) {
		return []byte{0}
	}
	b := binary.AppendVarint(nil, int64(len(indexes)))
	for _, i := range slices.Backward(indexes) {
		b = binary.AppendVarint(b, int64(i))
	}
	return b
}

// Unmarshal reads message indexes and the message that follows them.
func (s *Schema) Unmarshal(data []byte) (protoreflect.Message, error) {
	descriptor, rest, err := s.Message(data)
	if err != nil {
		return nil, err
	}
	return s.UnmarshalMessage(descriptor, rest)
}

// Message returns the message type that the indexes at the start of data select, and the bytes after them.
func (s *Schema) Message(data []byte) (protoreflect.MessageDescriptor, []byte, error) {
	if s.codecErr != nil {
		return nil, nil, s.codecErr
	}
	in := bytes.NewBuffer(data)
	count, err := binary.ReadVarint(in)
	if err != nil || count < 0 {
		return nil, nil, errMessageIndex
	}
	var descriptor protoreflect.MessageDescriptor
	var parent scope = s.file
	for range max(count, 1) {
		var i int64
		if count > 0 {
			i, err = binary.ReadVarint(in)
		}
		messages := declared(parent)
		if i >= int64(len(messages)) { // serializers that work from a descriptor, such as Python's, count map entries
			messages = all(parent.Messages())
		}
		if err != nil || i < 0 || i >= int64(len(messages)) || messages[i].IsMapEntry() {
			return nil, nil, errMessageIndex
		}
		descriptor = messages[i]
		parent = descriptor
	}
	return descriptor, in.Bytes(), nil
}

// UnmarshalMessage reads a message without indexes.
func (s *Schema) UnmarshalMessage(descriptor protoreflect.MessageDescriptor, data []byte) (protoreflect.Message, error) {
	size := meter{limit.NewValueBudget(), s.symbols}
	if size.message(descriptor, data); size.Err() != nil {
		return nil, limit.ErrValue
	}
	m := dynamicpb.NewMessage(descriptor)
	return m, proto.UnmarshalOptions{Resolver: size.resolver}.Unmarshal(data, m)
}

// Decode converts message indexes and a message to Protobuf's JSON mapping.
func (s *Schema) Decode(data []byte) ([]byte, error) {
	m, err := s.Unmarshal(data)
	if err != nil {
		return nil, err
	}
	return s.MessageJSON(m)
}

// MessageJSON converts a message to Protobuf's JSON mapping.
func (s *Schema) MessageJSON(m protoreflect.Message) ([]byte, error) {
	text, err := protojson.MarshalOptions{Resolver: s.symbols, EmitDefaultValues: true}.Marshal(m.Interface())
	if err != nil {
		return nil, err
	}
	var compact bytes.Buffer // protojson varies its white space
	err = json.Compact(&compact, text)
	return compact.Bytes(), err
}
