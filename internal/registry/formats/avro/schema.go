// Package avro parses, prints and compares Avro schemas as Apache Avro's Java library does, because registry clients depend on its
// text and its verdicts. twmb/avro validates schemas and encodes values. The type graph in parse.go adds what that library does not
// keep or accept: the order of properties, and the invalid defaults of old stored schemas.
package avro

import (
	"errors"
	"fmt"
	"sync"

	"github.com/twmb/avro"

	"github.com/streambus/streambus/internal/registry/formats/jsontree"
	"github.com/streambus/streambus/internal/registry/formats/limit"
)

// Schema is an immutable Avro schema with its references resolved.
type Schema struct {
	root  *node
	codec func() (*avro.Schema, error)
}

// Parse parses text. Each of the references follows those that it depends on. A stored schema is not validated.
func Parse(text string, references []string, maxDepth int, stored bool) (*Schema, error) {
	p := parser{named: map[name]*node{}, maxDepth: maxDepth}
	for _, reference := range references {
		if _, err := p.document(reference); err != nil {
			return nil, fmt.Errorf("in a referenced schema: %w", err)
		}
	}
	for _, n := range p.named {
		n.referenced = true
	}
	root, err := p.document(text)
	if err != nil {
		return nil, err
	}
	s := &Schema{root: root}
	defaultsErr := checkDefaults(p.named)
	if !stored {
		if defaultsErr != nil {
			return nil, defaultsErr
		}
		if _, err := avro.Parse(s.print(printer{inline: true, omit: omitUnvalidated}), avro.WithLaxNames(avro.JavaNaming)); err != nil {
			return nil, err
		}
	}
	s.codec = sync.OnceValues(func() (codec *avro.Schema, err error) {
		for _, omit := range []omission{omitNothing, omitUnvalidated, omitAll} {
			if defaultsErr != nil {
				omit = omitAll
			}
			if codec, err = avro.Parse(s.print(printer{inline: true, omit: omit}), avro.WithLaxNames(nil)); err == nil {
				break
			}
		}
		return codec, err
	})
	return s, nil
}

// Canonical is the text of Java's Schema.toString, with referenced types by name.
func (s *Schema) Canonical() string { return s.print(printer{}) }

// Normalized is Canonical with properties and aliases sorted.
func (s *Schema) Normalized() string { return s.print(printer{sorted: true}) }

// Resolved is Canonical with each referenced type defined at its first use.
func (s *Schema) Resolved() string { return s.print(printer{inline: true}) }

// Name is the full name of a named type, or empty.
func (s *Schema) Name() string { return s.root.name.String() }

// Codec returns the library's form of the schema.
func (s *Schema) Codec() (*avro.Schema, error) { return s.codec() }

// Encode converts JSON to Avro's binary encoding. Union values may be tagged or bare.
func (s *Schema) Encode(text []byte) ([]byte, error) {
	codec, err := s.codec()
	if err != nil {
		return nil, err
	}
	tree, err := jsontree.ParseValue(text)
	if err != nil {
		return nil, err
	}
	budget := limit.NewValueBudget()
	if meterJSON(budget, s.root, tree); budget.Err() != nil {
		return nil, limit.ErrValue
	}
	var value any
	if err := codec.DecodeJSON(text, &value, avro.TaggedUnions(), avro.RejectUnknownKeys()); err != nil {
		return nil, err
	}
	return codec.Encode(value)
}

// Unmarshal reads Avro's binary encoding into the library's generic Go values.
func (s *Schema) Unmarshal(data []byte, options ...avro.Opt) (value any, err error) {
	codec, err := s.codec()
	if err != nil {
		return nil, err
	}
	meter := binaryMeter{Budget: limit.NewValueBudget(), data: data}
	if meter.walk(s.root, 0); meter.Err() != nil {
		return nil, limit.ErrValue
	}
	rest, err := codec.Decode(data, &value, options...)
	if err == nil && len(rest) > 0 {
		err = errors.New("trailing bytes after the value")
	}
	return value, err
}

// Decode converts Avro's binary encoding to its JSON encoding, in which union values are tagged.
func (s *Schema) Decode(data []byte) ([]byte, error) {
	value, err := s.Unmarshal(data, avro.TaggedUnions())
	if err != nil {
		return nil, err
	}
	codec, _ := s.codec() // Unmarshal has used it
	return codec.EncodeJSON(value, avro.TaggedUnions())
}
