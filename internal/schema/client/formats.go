package client

import (
	"context"

	"github.com/streambus/streambus/internal/schema/formats"
	"github.com/streambus/streambus/internal/schema/formats/avro"
	"github.com/streambus/streambus/internal/schema/formats/jsonschema"
	"github.com/streambus/streambus/internal/schema/formats/protobuf"
)

// The supported formats.
const (
	Avro     = formats.Avro
	Protobuf = formats.Protobuf
	JSON     = formats.JSON
)

// ParseType accepts a format's name in any case. Empty means Avro.
func ParseType(s string) (formats.Type, error) { return formats.ParseType(s) }

type (
	// AvroSchema is the field Parsed of an Avro schema that Client.Load returns.
	AvroSchema = avro.Schema
	// ProtobufSchema is the field Parsed of a Protobuf schema that Client.Load returns.
	ProtobufSchema = protobuf.Schema
	// JSONSchema is the field Parsed of a JSON Schema that Client.Load returns.
	JSONSchema = jsonschema.Schema
	// ParsedSchema is the result of Client.Load.
	ParsedSchema = formats.Schema
	// AvroType is a type within an AvroSchema.
	AvroType = avro.Type
	// JSONOutline is the structure of a value of a JSONSchema.
	JSONOutline = jsonschema.Outline
)

// Parse parses a registered schema without a registry. lookup supplies the referenced schemas. Servers use Client.Parse instead.
func (s *Schema) Parse(ctx context.Context, lookup func(formats.Reference) (*Schema, error)) (*formats.Schema, error) {
	resolve := func(r formats.Reference) (formats.Source, error) {
		other, err := lookup(r)
		if err != nil {
			return formats.Source{}, err
		}
		return other.Source(), nil
	}
	return formats.Parse(ctx, s.Source(), resolve, formats.Options{Stored: true})
}
