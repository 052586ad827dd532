package client

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"uuid"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/schema/formats"
)

// The first byte of a schema id on the wire says which kind follows.
const (
	magicNumber = 0 // 4 bytes, big endian
	magicGUID   = 1 // 16 bytes; only in a header
)

// idBytes is the size of a numeric schema id with its magic byte.
const idBytes = 5

// ErrNoID is the error for data that no registry serializer wrote.
var ErrNoID = errors.New("no schema id in the data or its header")

// ID identifies a schema by a number or a GUID.
type ID struct {
	Number  uint32
	Subject string // selects the number's context; may be empty
	GUID    string
}

func (id ID) String() string { return cmp.Or(id.GUID, fmt.Sprint(id.Number)) }

// Part is the key or the value of a record.
type Part string

// The parts of a record that can have a schema.
const (
	Key   Part = "key"
	Value Part = "value"
)

// Of returns the part's field of a record.
func (p Part) Of(r *kgo.Record) *[]byte {
	if p == Key {
		return &r.Key
	}
	return &r.Value
}

// Subject is the part's subject under TopicNameStrategy.
func (p Part) Subject(topic string) string { return topic + "-" + string(p) }

// IDHeader is the key of the header that can hold the part's schema id.
func (p Part) IDHeader() string { return "__" + string(p) + "_schema_id" }

// IsIDHeader reports whether a header holds the part's schema id.
func (p Part) IsIDHeader(h kgo.RecordHeader) bool { return h.Key == p.IDHeader() }

// Split returns the part's schema id, from its header or its first bytes, and the payload with any Protobuf message indexes.
func (p Part) Split(r *kgo.Record) (id ID, payload []byte, ok bool) {
	data := *p.Of(r)
	if data == nil {
		return ID{}, nil, false
	}
	var header []byte
	for _, h := range r.Headers {
		if p.IsIDHeader(h) {
			header = h.Value
		}
	}
	if id, payload, ok = SplitID(header, data); payload != nil && id.GUID == "" {
		id.Subject = p.Subject(r.Topic)
	}
	return id, payload, ok
}

// SplitID is Split for a part that is not null and the value of its last IDHeader, if any. The id has no Subject.
func SplitID(header, data []byte) (id ID, payload []byte, ok bool) {
	if len(header) > 0 {
		data = slices.Concat(header, data)
	}
	if len(header) >= 17 && header[0] == magicGUID {
		return ID{GUID: uuid.UUID(header[1:17]).String()}, data[17:], true
	}
	if len(data) < idBytes || data[0] != magicNumber {
		return ID{}, nil, false
	}
	id = ID{Number: binary.BigEndian.Uint32(data[1:])}
	return id, data[idBytes:], int32(id.Number) > 0
}

// Encoder converts JSON to the wire format of one schema.
type Encoder struct {
	ID      uint32
	schema  *formats.Schema
	message string
	client  *Client
}

// NewEncoder prepares a registered schema. message selects a Protobuf message; empty is the first.
func (c *Client) NewEncoder(ctx context.Context, s *Schema, message string) (*Encoder, error) {
	if s.ID == 0 {
		return nil, fmt.Errorf("%w: no schema id", ErrInvalidResponse)
	}
	if err := s.checkNoWriteRules(); err != nil {
		return nil, err
	}
	parsed, err := c.Parse(ctx, s)
	if err != nil {
		return nil, err
	}
	return &Encoder{s.ID, parsed, message, c}, nil
}

// checkNoWriteRules rejects a data contract that serializers enforce. Ignoring it could write a field that must be encrypted as plain text.
func (s *Schema) checkNoWriteRules() error {
	var set struct {
		DomainRules, EncodingRules []struct {
			Name, Mode string
			Disabled   bool
		}
	}
	if len(s.RuleSet) > 0 && json.Unmarshal(s.RuleSet, &set) != nil {
		return fmt.Errorf("%w: malformed rule set", ErrInvalidResponse)
	}
	for _, rule := range slices.Concat(set.DomainRules, set.EncodingRules) {
		if !rule.Disabled && rule.Mode != "READ" {
			return fmt.Errorf("schema %d has the rule %q: produce with a serializer that executes rules", s.ID, rule.Name)
		}
	}
	return nil
}

// Encode returns the schema id followed by the encoded value, as Confluent's serializers write them. Prefer EncodeRecord, which knows the
// topic, and so can apply Client.PrefixedBytes.
func (e *Encoder) Encode(text []byte) ([]byte, error) {
	payload, err := e.schema.Encode(text, e.message)
	if err != nil {
		return nil, fmt.Errorf("cannot encode with schema %d: %w", e.ID, err)
	}
	return append(binary.BigEndian.AppendUint32([]byte{magicNumber}, e.ID), payload...), nil
}

// EncodeRecord replaces the JSON in a part with its encoding. Null stays null. It removes the headers that describe an earlier encoding,
// because an id there would take precedence over the new one. Records may share their slice of headers. The record's Topic must be set.
func (e *Encoder) EncodeRecord(r *kgo.Record, p Part) error {
	r.Headers = slices.DeleteFunc(slices.Clone(r.Headers), func(h kgo.RecordHeader) bool { return p.IsIDHeader(h) || h.Key == p.RawHeader() })
	if *p.Of(r) == nil {
		return nil
	}
	data, err := e.Encode(*p.Of(r))
	if err != nil {
		return err
	}
	*p.Of(r) = data
	if isAvroBytes(e.schema) {
		e.client.applyBytesForm(r, p)
	}
	return nil
}

// Decoder converts records to JSON and remembers their schemas. It serves one caller and is not safe for concurrent use.
type Decoder struct {
	client  *Client
	schemas map[ID]*formats.Schema
	bytes   int
}

// NewDecoder returns a decoder that knows no schema yet.
func (c *Client) NewDecoder() *Decoder {
	return &Decoder{client: c, schemas: map[ID]*formats.Schema{}}
}

// Decode returns a part as JSON, or nil if it is null.
func (d *Decoder) Decode(ctx context.Context, r *kgo.Record, p Part) ([]byte, error) {
	if *p.Of(r) == nil {
		return nil, nil
	}
	text, err := d.decode(ctx, r, p)
	if err != nil {
		return nil, fmt.Errorf("decode the %s of %s, partition %d, offset %d: %w", p, r.Topic, r.Partition, r.Offset, err)
	}
	return text, nil
}

func (d *Decoder) decode(ctx context.Context, r *kgo.Record, p Part) (text []byte, err error) {
	id, _, ok := p.Split(r)
	if !ok {
		return nil, ErrNoID
	}
	schema := d.schemas[id]
	if schema == nil {
		if schema, err = d.client.Load(ctx, id); err != nil {
			return nil, fmt.Errorf("schema %s: %w", id, err)
		}
		if d.bytes > cacheBytes {
			clear(d.schemas)
			d.bytes = 0
		}
		d.schemas[id] = schema
		d.bytes += schema.Size()
	}
	payload, err := d.client.Payload(schema, r, p)
	if err == nil {
		text, err = schema.Decode(payload)
	}
	if err != nil {
		return nil, fmt.Errorf("schema %s: %w", id, err)
	}
	return text, nil
}
