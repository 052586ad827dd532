package formats

import (
	"bytes"
	"errors"
	"fmt"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/streambus/streambus/internal/schema/formats/avro"
	"github.com/streambus/streambus/internal/schema/formats/jsonschema"
	"github.com/streambus/streambus/internal/schema/formats/protobuf"
)

// ErrNotEditable marks a valid value that would change if it were converted to JSON and back.
var ErrNotEditable = errors.New("JSON cannot represent all of it, such as unknown fields or invalid text")

// Editable converts the bytes that follow a record's schema id to compact JSON for a person to edit, and names their Protobuf message.
// Encode converts the JSON to the same value again, though maps and fields may get another order.
func (s *Schema) Editable(data []byte) (text []byte, message string, err error) {
	var exact bool
	switch parsed := s.Parsed.(type) {
	case *avro.Schema:
		text, exact, err = avro.Editable(parsed, data)
	case *protobuf.Schema:
		text, message, exact, err = protobuf.Editable(parsed, data)
	case *jsonschema.Schema:
		text, exact, err = jsonschema.Editable(parsed, data)
	}
	if err == nil && !exact {
		err = ErrNotEditable
	}
	if err != nil {
		return nil, "", err
	}
	return escapeInvisible(text), message, nil
}

// escapeInvisible writes the characters of compact JSON that an editor would not show as escapes.
func escapeInvisible(text []byte) []byte {
	var out bytes.Buffer
	for _, r := range string(text) {
		if unicode.IsPrint(r) && r != utf8.RuneError {
			out.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&out, `\u%04x`, unit)
		}
	}
	return out.Bytes()
}

// CheckEdited rejects JSON that Encode would accept with a meaning that its author hardly intends.
func (s *Schema) CheckEdited(text []byte) error {
	if parsed, ok := s.Parsed.(*avro.Schema); ok {
		return avro.CheckDecimals(parsed, text)
	}
	return nil
}

// Messages returns the names that Encode accepts as a message, the default first. For Avro and JSON Schema, that is only the empty name.
func (s *Schema) Messages() []string {
	if parsed, ok := s.Parsed.(*protobuf.Schema); ok {
		return protobuf.Messages(parsed)
	}
	return []string{""}
}

// Example returns a value as compact JSON, or nil if it would be very large. It may violate constraints of a JSON Schema, such as patterns.
func (s *Schema) Example(message string) []byte {
	switch parsed := s.Parsed.(type) {
	case *avro.Schema:
		return avro.Example(parsed)
	case *protobuf.Schema:
		return protobuf.Example(parsed, message)
	}
	return jsonschema.Example(s.Parsed.(*jsonschema.Schema))
}
