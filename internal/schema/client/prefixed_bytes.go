package client

// If a whole Avro schema is "bytes", Confluent's serializers omit the length prefix, while some other libraries and StreamBus up to 0.7
// write it. A value does not show its form: 0x02 0x00 is the decimal 512 in the first, and 0 in the second. So the form is configured.

import (
	"bytes"
	"errors"
	"path"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/schema/formats/avro"
)

var errNoLengthPrefix = errors.New("the top-level Avro bytes lack the length prefix that is configured for them")

// RawHeader is the key of the header which says that the part, a top-level Avro "bytes", only seems to start with its length. It protects
// the value from readers that expect a prefix, and from release 0.8, which guesses. Its value is the part's first five bytes, so it has no
// effect if an application copies it to a record of another schema.
func (p Part) RawHeader() string { return "__" + string(p) + "_raw_bytes" }

// isMarkedRaw reports whether a record has a RawHeader that applies to the part.
func (p Part) isMarkedRaw(r *kgo.Record) bool {
	return slices.ContainsFunc(r.Headers, func(h kgo.RecordHeader) bool {
		return h.Key == p.RawHeader() && len(h.Value) == idBytes && bytes.HasPrefix(*p.Of(r), h.Value)
	})
}

func isAvroBytes(schema *ParsedSchema) bool {
	parsed, ok := schema.Parsed.(*AvroSchema)
	return ok && parsed.IsBytes()
}

// prefixesBytes reports whether PrefixedBytes covers a part of a topic's records.
func (c *Client) prefixesBytes(topic string, p Part) bool {
	return slices.ContainsFunc(c.PrefixedBytes, func(pattern string) bool {
		matched, _ := path.Match(pattern, p.Subject(topic)) // a malformed pattern matches nothing
		return matched
	})
}

// Payload returns the bytes of a part that its schema decodes: those after the id, without a length prefix that is configured for them.
func (c *Client) Payload(schema *ParsedSchema, r *kgo.Record, p Part) ([]byte, error) {
	_, payload, _ := p.Split(r)
	if p.isMarkedRaw(r) {
		return payload, nil
	}
	return c.CutLengthPrefix(schema, r.Topic, p, payload)
}

// CutLengthPrefix is the second step of Payload, for a part without a RawHeader. It changes only a top-level Avro "bytes" that
// PrefixedBytes covers, and fails if that has no prefix.
func (c *Client) CutLengthPrefix(schema *ParsedSchema, topic string, p Part, payload []byte) ([]byte, error) {
	if !isAvroBytes(schema) || !c.prefixesBytes(topic, p) {
		return payload, nil
	}
	value, found := avro.CutLength(payload)
	if !found {
		return nil, errNoLengthPrefix
	}
	return value, nil
}

// applyBytesForm gives an encoded top-level Avro "bytes" the form of its topic.
func (c *Client) applyBytesForm(r *kgo.Record, p Part) {
	data := *p.Of(r)
	id, value := data[:idBytes:idBytes], data[idBytes:]
	if c.prefixesBytes(r.Topic, p) {
		*p.Of(r) = append(id, avro.AddLength(value)...)
		return
	}
	if _, seemsPrefixed := avro.CutLength(value); seemsPrefixed {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: p.RawHeader(), Value: id})
	}
}
