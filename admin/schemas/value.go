package schemas

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/internal/schema/formats/limit"
)

// maxValue is the maximum size of a value to decode, because each byte may expand to an object a hundred times its size.
const maxValue = 256 << 10

var errMismatch = errors.New("the value does not match its schema")

// Schema decodes the values that were serialized with it.
type Schema struct {
	Format string // Avro or Protobuf; empty: values need no schema to be read
	read   func([]byte) (any, error)
	parsed *client.ParsedSchema
	client *client.Client
}

// Object is a record of Avro, a message of Protobuf, or a map of either.
type Object []Field

// Field is a part of an Object.
type Field struct {
	Name  string
	Value any
}

// ReadPart is Read for the key or value of a record. It also removes a length prefix that is configured for the record's topic.
func (s *Schema) ReadPart(r *kgo.Record, part client.Part) (any, error) {
	payload, err := s.client.Payload(s.parsed, r, part)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errMismatch, err)
	}
	return s.Read(payload)
}

// Read decodes a value, given without its schema id prefix, as nil, bool, number, json.Number, string, []byte, time.Time, []any or Object.
// Fields are in the order of the schema.
func (s *Schema) Read(b []byte) (any, error) {
	if len(b) > maxValue {
		return nil, fmt.Errorf("values larger than %d KiB are not decoded", maxValue>>10)
	}
	v, err := s.read(b)
	if errors.Is(err, limit.ErrValue) {
		return nil, err
	}
	if err != nil {
		return nil, errMismatch
	}
	return v, nil
}
