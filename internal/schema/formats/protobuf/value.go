package protobuf

import (
	"bytes"
	"cmp"
	"encoding/json"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/streambus/streambus/internal/schema/formats/limit"
)

// Encode converts Protobuf's JSON mapping to message indexes and a message, with fields ordered by number and map entries by key.
// The name may omit the package; empty is the first message.
func (s *Schema) Encode(text []byte, message string) ([]byte, error) {
	indexes, err := s.Indexes(cmp.Or(message, s.Name()))
	if err != nil {
		return nil, err
	}
	descriptor, _, err := s.Message(indexes)
	if err != nil {
		return nil, err
	}
	m := dynamicpb.NewMessage(descriptor)
	if err := (protojson.UnmarshalOptions{Resolver: s.symbols}).Unmarshal(text, m); err != nil {
		return nil, err
	}
	data, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(indexes, m)
	if err != nil {
		return nil, err
	}
	s.symbols.sortFields(descriptor, data[len(indexes):])
	return data, nil
}

// Unmarshal reads message indexes and the message that follows them.
func (s *Schema) Unmarshal(data []byte) (protoreflect.Message, error) {
	descriptor, rest, err := s.Message(data)
	if err != nil {
		return nil, err
	}
	return s.UnmarshalMessage(descriptor, rest)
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
