package ui

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/internal/schema/client"
)

// A copy of a record shows a key or value that has a schema as JSON. If the user leaves that alone, the copy gets the stored bytes, because
// another encoding of the same key would be another key. Otherwise the JSON is encoded, by default with the original's schema.

const (
	maxEditedJSON = 512 << 10
	schemaIDBytes = 5 // with the magic byte
)

// mayBeLong reports whether data that seems to begin with a schema ID may be a number that Kafka's LongSerializer wrote.
func mayBeLong(stored, payload []byte) bool { return len(stored) == 8 && len(payload) < len(stored) }

// editorText formats compact JSON for the field of a part. That of the key has one line.
func editorText(part client.Part, text []byte) string {
	var out bytes.Buffer
	if part == client.Key || depthOf(text)*len(text) > maxEditedJSON || json.Indent(&out, text, "", "  ") != nil { // indentation grows with the depth
		return string(text)
	}
	return out.String()
}

// decodeForCopy replaces the bytes of a part in the fields of a copy with JSON. If it cannot, although the part has a schema, it makes the user
// choose a format, and returns the reason.
func (v *visit) decodeForCopy(ctx context.Context, r *v1.Record, part client.Part, fields url.Values) (problem error) {
	record := clientRecord(r)
	id, payload, ok := part.Split(record)
	if !ok || v.Schemas == nil {
		return nil
	}
	name, stored := string(part), *part.Of(record)
	s := v.schemaByID(ctx, id.String(), id.Subject)
	var text []byte
	var message string
	var value []byte
	if problem = s.err; problem == nil {
		value, problem = v.Schemas.Client().Payload(s.parsed, record, part)
	}
	if problem == nil {
		text, message, problem = s.parsed.Editable(value)
	}
	if problem == nil && len(text) > maxEditedJSON {
		problem = fmt.Errorf("its JSON is larger than %d KiB", maxEditedJSON>>10)
	}
	if errors.Is(problem, errUnknownSchema) || (problem != nil && s.err == nil && mayBeLong(stored, payload)) {
		return nil // other binary data
	}
	if problem != nil {
		fields.Set(name+formatSuffix, formatUnchosen)
		return annotated("schema "+id.String(), problem, "")
	}
	fields.Set(name, editorText(part, text))
	fields["escaped"] = slices.DeleteFunc(fields["escaped"], func(of string) bool { return of == name })
	fields.Set(name+formatSuffix, formatOf(s.id, message))
	fields.Set(name+originalSuffix, formatOf(s.id, message))
	fields.Set(name+storedSuffix, storedField(part, fields.Get(name+formatSuffix), []byte(fields.Get(name)), record.Headers)+base64.RawURLEncoding.EncodeToString(stored))
	return nil
}

// storedField returns the start of the hidden field whose rest is the stored bytes of a part: a digest of what the form showed for them.
func storedField(part client.Part, format string, text []byte, headers []kgo.RecordHeader) string {
	describing := slices.DeleteFunc(slices.Clone(headers), func(h kgo.RecordHeader) bool { return !part.IsIDHeader(h) && h.Key != part.RawHeader() })
	return digest(format, text, append([]kgo.RecordHeader{}, describing...)) + "."
}

// encode replaces the text in a part of a record with the bytes of the selected format. Null stays null.
func (v *visit) encode(ctx context.Context, f *partFormats, r *kgo.Record) error {
	name, data := string(f.part), f.part.Of(r)
	if *data == nil || f.selected == "" || f.selected == formatUnencoded {
		return nil
	}
	const bypass = "; to write it without a schema, select the format Unencoded"
	switch f.selected {
	case formatUnchosen:
		return invalid("%s: select a format: a schema to encode JSON, or Unencoded to write the bytes as they are", name)
	case formatLatest:
		return annotated(name, f.subjectErr, bypass)
	}
	if slices.Contains(v.r.Form["escaped"], name) {
		return invalid("%s: a schema needs JSON: clear Escapes in %[1]s, or select the format Unencoded", name)
	}
	if stored, unchanged := strings.CutPrefix(v.r.Form.Get(name+storedSuffix), storedField(f.part, f.selected, *data, r.Headers)); unchanged {
		original, err := base64.RawURLEncoding.DecodeString(stored)
		if err != nil {
			return invalid("invalid form data: %w", err)
		}
		*data = original
		return nil
	}
	id, message, _ := strings.Cut(f.selected, " ")
	s := f.schema(id)
	if s == nil {
		return invalid("%s: %.40q is not a format", name, f.selected)
	}
	if s.err != nil {
		return annotated(name+": "+s.label(""), s.err, bypass)
	}
	return v.encodeWith(ctx, s, message, f.part, r)
}

func (v *visit) encodeWith(ctx context.Context, s *writerSchema, message string, part client.Part, r *kgo.Record) error {
	headers := r.Headers
	indexes, inHeader := indexesInHeader(part, headers, s.id)
	source := *s.source
	if inHeader {
		source.ID = cmp.Or(source.ID, 1) // a schema that was found by its GUID may have no ID, and none is written
	}
	encoder, err := v.Schemas.Client().NewEncoder(ctx, &source, message)
	if err != nil {
		return annotated(string(part), v.registryError(err), "")
	}
	data := part.Of(r)
	typed := *data
	if err = s.parsed.CheckEdited(typed); err == nil {
		err = encoder.EncodeRecord(r, part)
		err = cmp.Or(errors.Unwrap(err), err) // without the schema's ID
	}
	if err != nil {
		reason := shortened(err.Error(), longValue)
		if bytes.HasPrefix(s.parsed.Example(message), []byte(`"`)) && !bytes.HasPrefix(bytes.TrimSpace(typed), []byte(`"`)) {
			reason += "; write a string in double quotes"
		}
		return invalid("the %s does not match its schema (%s): %s", part, s.label(formatOf(s.id, message)), reason)
	}
	if !inHeader {
		return nil
	}
	payload, ok := bytes.CutPrefix((*data)[schemaIDBytes:], indexes)
	if !ok {
		return invalid("%s: the header %s names another Protobuf message", part, part.IDHeader())
	}
	*data = payload
	r.Headers = headers
	return nil
}

// indexesInHeader reports whether a record's headers name a schema for a part, and returns the Protobuf message indexes that follow the ID there.
func indexesInHeader(part client.Part, headers []kgo.RecordHeader, id string) (indexes []byte, found bool) {
	for _, h := range slices.Backward(headers) {
		if part.IsIDHeader(h) {
			named, rest, ok := client.SplitID(h.Value, nil)
			return rest, ok && named.String() == id
		}
	}
	return nil, false
}

// encodeRecord applies encode to the key and the value.
func (v *visit) encodeRecord(ctx context.Context, formats recordFormats, r *v1.Record) error {
	record := clientRecord(r)
	record.Topic = v.topic()
	if err := cmp.Or(v.encode(ctx, formats.key, record), v.encode(ctx, formats.value, record)); err != nil {
		return err
	}
	r.Key = record.Key
	r.Value = record.Value
	r.Headers = nil
	for _, h := range record.Headers {
		r.Headers = append(r.Headers, &v1.Header{Key: []byte(h.Key), Value: h.Value})
	}
	return nil
}
