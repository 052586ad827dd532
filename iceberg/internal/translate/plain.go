package translate

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/translate/decode"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/kafkaproto"
)

// plainFormat is the format of a flat table's values if they have no schema.
type plainFormat string

const (
	plainJSON = plainFormat(config.IcebergJSON)
	plainText = plainFormat(config.IcebergText)
)

// columns returns those that a new table has beside the metadata.
func (f plainFormat) columns() []spec.Field {
	switch f {
	case plainJSON:
		return []spec.Field{optional(restColumn, spec.String)}
	case plainText:
		return []spec.Field{optional(valueColumn, spec.String)}
	}
	return nil
}

func (t *Translator) addText(partition int32, r *kafkaproto.Record) error {
	text, err := decode.Text(r.Value)
	if err != nil {
		return t.Reject(partition, r, err.Error())
	}
	return t.addRow(partition, r, func(row *datafile.Row) error {
		writeNullable(row, t.rows.value, 0, text)
		writeNulls(row, t.rows.fields)
		return nil
	})
}

func (t *Translator) addJSON(partition int32, r *kafkaproto.Record) error {
	var value decode.PlainJSON
	if r.Value != nil {
		var err error
		if value, err = decode.ParsePlainJSON(&t.inference.buffer, r.Value); err != nil {
			if _, _, hasID := client.SplitID(idHeader(r, valueIDHeader), r.Value); hasID {
				return t.Reject(partition, r, "the value has a schema id, which needs iceberg.mode=columns")
			}
			return t.Reject(partition, r, err.Error())
		}
	}
	if wanted := t.inference.assign(value); wanted != nil {
		return &EvolveError{inferredChange(wanted)}
	}
	return t.addRow(partition, r, t.inference.write)
}

// latestSchema is the version of Layout.JSONSubject that a Translator uses. It is looked up after the end of the Translator's
// records was fixed, so it includes every version that was registered before they were produced.
type latestSchema struct {
	id     client.ID
	avro   *client.AvroType // once it is needed
	buffer bytes.Buffer
}

// hasSchemaID tells a schema id from JSON in big-endian UTF-16 or UTF-32, which also starts with a zero byte.
func (l *latestSchema) hasSchemaID(r *kafkaproto.Record) bool {
	header := idHeader(r, valueIDHeader)
	if _, _, ok := client.SplitID(header, r.Value); !ok || len(header) > 0 {
		return ok
	}
	if r.Value[1] == 0 && r.Value[4] != 0 { // neither encoding, so the usual ids need no parsing
		return true
	}
	_, err := decode.ParsePlainJSON(&l.buffer, r.Value)
	return err != nil
}

// encode converts JSON to the binary encoding of an Avro or Protobuf schema.
func (l *latestSchema) encode(schema *client.ParsedSchema, text decode.PlainJSON) (payload []byte, err error) {
	if avro, ok := schema.Parsed.(*client.AvroSchema); ok {
		if l.avro == nil {
			l.avro = avro.Root()
		}
		if text, err = text.ForAvro(l.avro); err != nil {
			return nil, err
		}
	}
	return schema.Encode(text, "")
}

// findLatest is find for a value without a schema id.
func (ps *plans) findLatest(value []byte) (*plan, []byte, error) {
	text, err := decode.ParsePlainJSON(&ps.latest.buffer, value)
	if err != nil {
		return &plan{rejection: err}, nil, nil
	}
	s, err := ps.latestSource()
	if err != nil {
		return nil, nil, err
	}
	payload := []byte(text)
	if s.rejection == nil && s.schema.Type() != client.JSON {
		if payload, err = ps.latest.encode(s.schema, text); err != nil {
			return &plan{rejection: fmt.Errorf("schema %s: the JSON does not match: %.500q", s.id, err)}, nil, nil
		}
	}
	return ps.planFor(client.Value, s.id, payload)
}

// latestSource fails while the subject does not exist or is denied. That is a mistake in the configuration, not in the records.
func (ps *plans) latestSource() (*source, error) {
	subject := ps.options.Layout.JSONSubject
	if ps.latest.id.Number == 0 {
		registered, err := ps.options.Registry.Version(ps.ctx, subject, "latest", false)
		if isNotFound(err) {
			return nil, fmt.Errorf("waiting for subject %s: register a schema, or correct iceberg.json.subject", subject)
		}
		if err != nil {
			return nil, fmt.Errorf("load the latest schema of subject %s: %w", subject, err)
		}
		ps.latest.id = client.ID{Number: registered.ID, Subject: subject}
	}
	key := sourceKey{client.Value, ps.latest.id}
	if ps.sources[key] == nil {
		s, err := ps.load(key)
		if err != nil {
			return nil, fmt.Errorf("load schema %s: %w", key.id, err)
		}
		if errors.Is(s.rejection, ErrSchemaDenied) {
			return nil, fmt.Errorf("waiting for subject %s: %w", subject, s.rejection)
		}
		ps.sources[key] = s
	}
	return ps.sources[key], nil
}
