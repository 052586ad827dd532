// Package decode compiles Avro, Protobuf and JSON schemas to decoders that write values straight into Parquet columns. It knows
// nothing of tables: a Decoder describes its values as a Shape, which package translate binds to columns. Read shape.go first.
package decode

import (
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/internal/schema/client"
)

const (
	// MaxFields bounds the fields of a schema or table, including nested fields, list elements, and map keys and values.
	MaxFields = 2000
	maxDepth  = 32
)

// Shape is a field of a registry schema with its Iceberg type. It travels as JSON in schema changes.
type Shape struct {
	Name      string    `json:"name"`
	Aliases   []string  `json:"aliases,omitempty"` // of an Avro field
	Tag       string    `json:"tag,omitempty"`     // the message and number of a Protobuf field
	Kind      spec.Kind `json:"kind"`
	Precision int       `json:"precision,omitempty"`
	Scale     int       `json:"scale,omitempty"`
	Length    int       `json:"length,omitempty"`
	JSONText  bool      `json:"json_text,omitempty"` // the strings are JSON documents
	Fields    []*Shape  `json:"fields,omitempty"`    // as in spec.Type; a struct may have none

	// LaterNames are the field's names in later versions of its subject. Package translate sets them, and replaces Aliases with the former ones.
	LaterNames []string `json:"later_names,omitempty"`

	// Column receives the values. It has the shape's type or a promotion of it, and must be set before decoding.
	Column *datafile.Node `json:"-"`
	// Absent are the children of Column that no field is bound to.
	Absent []*datafile.Node `json:"-"`
}

func (s *Shape) addField(name string) *Shape {
	field := &Shape{Name: name}
	s.Fields = append(s.Fields, field)
	return field
}

// makeStringMap makes the shape a map with string keys, and returns the shape of its values.
func (s *Shape) makeStringMap() *Shape {
	s.Kind = spec.Map
	s.addField("key").Kind = spec.String
	return s.addField("value")
}

func (s *Shape) makeJSONText() {
	s.Kind = spec.String
	s.JSONText = true
}

func (s *Shape) writeAbsent(row *datafile.Row, level datafile.Level) {
	for _, column := range s.Absent {
		row.Null(column, level)
	}
}

var errUTF8 = errors.New("invalid UTF-8")

func (s *Shape) writeString(row *datafile.Row, level datafile.Level, text []byte) error {
	if !utf8.Valid(text) {
		return errUTF8
	}
	row.Bytes(s.Column, level, text)
	return nil
}

// writeKey writes a string key of a map. Query engines fail on maps with duplicate keys.
func (s *Shape) writeKey(row *datafile.Row, level datafile.Level, key []byte, seen map[string]bool) error {
	if seen[string(key)] {
		return fmt.Errorf("duplicate map key %.100q", key)
	}
	seen[string(key)] = true
	return s.Fields[0].writeString(row, level, key)
}

func (s *Shape) wrap(err error) error { return fmt.Errorf("field %.100q: %w", s.Name, err) }

// Decoder decodes the values of one schema. It is not safe for concurrent use.
type Decoder struct {
	Shape *Shape
	// Decode writes one value. After an error, the row must be rolled back.
	Decode func(row *datafile.Row, data []byte) error
}

// Compile returns the decoder of a schema. indexes select a Protobuf message; see protobuf.CutIndexes.
func Compile(schema *client.ParsedSchema, indexes []byte) (*Decoder, error) {
	return compile(schema, indexes, expansion{})
}

// CompileLogical is Compile with the logical types of Kafka Connect and Debezium. A table must always use the same one of the two.
func CompileLogical(schema *client.ParsedSchema, indexes []byte) (*Decoder, error) {
	return compile(schema, indexes, expansion{logicalTypes: true})
}

func compile(schema *client.ParsedSchema, indexes []byte, e expansion) (*Decoder, error) {
	switch parsed := schema.Parsed.(type) {
	case *client.AvroSchema:
		return compileAvro(parsed, e)
	case *client.ProtobufSchema:
		return compileProtobuf(parsed, indexes, e)
	case *client.JSONSchema:
		return compileJSON(parsed, e)
	}
	return nil, fmt.Errorf("unsupported schema type %s", schema.Type())
}

// expansion tracks how a schema's graph of types is expanded to a tree, which can be exponentially larger.
type expansion struct {
	logicalTypes bool // see CompileLogical

	path   []string // the names of the enclosing types; empty for an anonymous one
	fields int
	err    error
}

// enter starts a field. If it returns true, leave must follow; otherwise err is set.
func (e *expansion) enter(typeName string) bool {
	if e.fields++; e.fields > MaxFields {
		e.err = fmt.Errorf("the schema has more than %d fields", MaxFields)
	} else if len(e.path) == maxDepth {
		e.err = fmt.Errorf("the schema has more than %d levels of nesting", maxDepth)
	}
	if e.err == nil {
		e.path = append(e.path, typeName)
	}
	return e.err == nil
}

func (e *expansion) leave() { e.path = e.path[:len(e.path)-1] }

// recursive reports whether the current type encloses itself. Iceberg has no recursive types, so such a field becomes JSON text.
func (e *expansion) recursive() bool {
	last := len(e.path) - 1
	return e.path[last] != "" && slices.Contains(e.path[:last], e.path[last])
}
