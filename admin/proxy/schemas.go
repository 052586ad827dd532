package proxy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/internal/schema/formats"
)

// schemaTypes has the formats that need a schema registry.
var schemaTypes = map[format]formats.Type{"avro": client.Avro, "protobuf": client.Protobuf, "jsonschema": client.JSON}

const (
	codeRegistry      = 40801
	codeConversion    = 42203
	codeInvalidSchema = 42205
)

var codeSchemaMissing = map[client.Part]int{client.Key: 42201, client.Value: 42202}

// checkFormat rejects unknown formats, and those that need a registry if there is none.
func (s *Server) checkFormat(f format) error {
	switch {
	case !f.known():
		return fmt.Errorf("format %.40q is not supported (allowed: %s)", f, formatNames)
	case schemaTypes[f] != "" && s.Schemas == nil:
		return fmt.Errorf("format %s is not supported without a schema registry: set schema.registry.listener or schema.registry.url", f)
	}
	return nil
}

// requestSchemas are the fields of a produce request that select schemas. An id takes precedence over a text.
type requestSchemas struct {
	KeySchema     string           `json:"key_schema"`
	KeySchemaID   *integer[uint32] `json:"key_schema_id"`
	ValueSchema   string           `json:"value_schema"`
	ValueSchemaID *integer[uint32] `json:"value_schema_id"`
}

// serialize replaces the JSON in one part of all records with its encoding. It returns the schema's id, or nil if all are null.
func (s *Server) serialize(ctx context.Context, typ formats.Type, part client.Part, text string, id *integer[uint32], records []*kgo.Record) (*uint32, error) {
	var encoder *client.Encoder
	var err error
	total := 0
	for i, r := range records {
		data := part.Of(r)
		if *data == nil {
			continue
		}
		if encoder == nil {
			if id == nil && text == "" {
				return nil, &failure{http.StatusUnprocessableEntity, codeSchemaMissing[part],
					fmt.Sprintf("Request includes %ss but neither %[1]s_schema nor %[1]s_schema_id", part)}
			}
			if encoder, err = s.encoder(ctx, part.Subject(r.Topic), client.Schema{Type: typ, Text: text}, id); err != nil {
				return nil, registryFailure(err)
			}
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if err := encoder.EncodeRecord(r, part); err != nil {
			return nil, &failure{http.StatusUnprocessableEntity, codeConversion, fmt.Sprintf("Conversion of JSON failed: records[%d].%s: %v", i, part, err)}
		}
		if total += len(*data); total > maxBytes { // defaults can make the encoding larger than the request
			return nil, &failure{http.StatusRequestEntityTooLarge, http.StatusRequestEntityTooLarge, fmt.Sprintf("the encoded %ss are larger than %d bytes", part, maxBytes)}
		}
	}
	if encoder == nil {
		return nil, nil
	}
	return &encoder.ID, nil
}

// encoder finds a schema by id or registers its text. An external registry is only searched, because it sees the broker's
// credentials and cannot authorize the caller.
func (s *Server) encoder(ctx context.Context, subject string, given client.Schema, id *integer[uint32]) (_ *client.Encoder, err error) {
	registry := s.Schemas.Client()
	schema := &client.Schema{Type: client.Avro}
	switch {
	case id != nil:
		schema, err = registry.ByID(ctx, client.ID{Number: id.value, Subject: subject})
	case s.Schemas.BuiltIn():
		err = registry.Do(ctx, http.MethodPost, client.Path("subjects", subject, "versions"), given, schema)
	default:
		if err = registry.Do(ctx, http.MethodPost, client.Path("subjects", subject), given, schema); client.Status(err) == http.StatusNotFound {
			err = fmt.Errorf("register the schema under %s in the external registry first: %w", subject, err)
		}
	}
	if err != nil {
		return nil, err
	}
	if schema.Type != given.Type {
		return nil, fmt.Errorf("schema %d has the type %s, not %s", schema.ID, schema.Type, given.Type)
	}
	return registry.NewEncoder(ctx, schema, "")
}

// registryFailure converts an error of the registry's client. It does not reveal the registry's address.
func registryFailure(err error) *failure {
	switch status := client.Status(err); {
	case errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrInvalidResponse) || status == http.StatusTooManyRequests:
		return &failure{http.StatusRequestTimeout, codeRegistry, "Schema registration or lookup failed: the schema registry is unavailable"}
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		return &failure{http.StatusForbidden, codeForbidden, err.Error()}
	}
	return &failure{http.StatusUnprocessableEntity, codeInvalidSchema, "Invalid schema: " + err.Error()}
}

// retryRecord marks an error that is not the record's fault, so the consumer keeps its position.
type retryRecord struct{ error }

func (e retryRecord) Unwrap() error { return e.error }

// deserialize returns a copy of a record with JSON as its key and value. A key without a schema id becomes a string.
func deserialize(ctx context.Context, decoder *client.Decoder, r *kgo.Record) (*kgo.Record, error) {
	if err := ctx.Err(); err != nil {
		return nil, retryRecord{err}
	}
	decoded := *r
	var err error
	if decoded.Key, err = decoder.Decode(ctx, r, client.Key); errors.Is(err, client.ErrNoID) && utf8.Valid(r.Key) {
		decoded.Key, err = json.Marshal(string(r.Key))
	}
	if err == nil {
		decoded.Value, err = decoder.Decode(ctx, r, client.Value)
	}
	if err == nil {
		return &decoded, nil
	}
	if f := registryFailure(err); f.Code != codeInvalidSchema {
		return nil, retryRecord{f}
	}
	return nil, err
}
