// Package avro parses, prints and compares Avro schemas as Apache Avro's Java library does, because registry clients depend on its
// text and its verdicts. twmb/avro validates schemas and encodes values. The type graph in parse.go adds what that library does not
// keep or accept: the order of properties, and the invalid defaults of old stored schemas.
package avro

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/avro"

	"github.com/streambus/streambus/internal/schema/formats/jsontree"
	"github.com/streambus/streambus/internal/schema/formats/limit"
)

// Schema is an immutable Avro schema with its references resolved.
type Schema struct {
	root  *node
	codec func() (*avro.Schema, error)
	plain func() (*avro.Schema, error) // without logical types, whose Go values cannot represent all data
}

// Parse parses text. Each of the references follows those that it depends on. lenient skips the validation.
func Parse(text string, references []string, maxDepth int, lenient bool) (*Schema, error) {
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
	if !lenient {
		if defaultsErr != nil {
			return nil, defaultsErr
		}
		if _, err := avro.Parse(s.print(printer{inline: true, omit: omitUnvalidated}), avro.WithLaxNames(avro.JavaNaming)); err != nil {
			return nil, err
		}
	}
	attempts := []omission{omitNothing, omitUnvalidated, omitAll}
	if defaultsErr != nil {
		attempts = []omission{omitAll}
	} else if p.oversizedDecimal {
		attempts = []omission{omitUnvalidated, omitAll}
	}
	s.codec = sync.OnceValues(func() (codec *avro.Schema, err error) {
		for _, omit := range attempts {
			if codec, err = avro.Parse(s.print(printer{inline: true, omit: omit}), avro.WithLaxNames(nil)); err == nil {
				break
			}
		}
		return codec, err
	})
	s.plain = sync.OnceValues(func() (*avro.Schema, error) {
		return avro.Parse(s.print(printer{inline: true, omit: omitAll}), avro.WithLaxNames(nil))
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

// Fields returns the names of a record's fields.
func (s *Schema) Fields() []string { return slices.Collect(maps.Keys(s.root.fieldsByName)) }

// Prepare builds the codecs.
func (s *Schema) Prepare() error {
	_, codecErr := s.codec()
	_, plainErr := s.plain()
	return cmp.Or(codecErr, plainErr)
}

// Codec returns the library's form of the schema.
func (s *Schema) Codec() (*avro.Schema, error) { return s.codec() }

// Encode converts JSON to Avro's binary encoding, without the length of a top-level "bytes". Union values may be tagged or bare.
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
	tree, changed := tagUnions(s.root, tree)
	if changed {
		text = []byte(jsontree.Print(tree))
	}
	var value any
	if err := codec.DecodeJSON(text, &value, avro.TaggedUnions(), avro.RejectUnknownKeys()); err != nil {
		return nil, err
	}
	if err := cmp.Or(checkFinite(tree, value), checkPrecision(s.root, value)); err != nil {
		return nil, err
	}
	data, err := codec.Encode(value)
	if err != nil { // the library's error for a tagged union omits the cause
		var bare any
		if codec.DecodeJSON(text, &bare) == nil {
			_, cause := codec.Encode(bare)
			err = cmp.Or(cause, err)
		}
	}
	if s.IsBytes() {
		data, _ = CutLength(data)
	}
	return data, err
}

// Unmarshal reads Avro's binary encoding into the library's generic Go values.
func (s *Schema) Unmarshal(data []byte) (any, error) {
	codec, err := s.codec()
	if err != nil {
		return nil, err
	}
	return s.unmarshal(codec, data)
}

func (s *Schema) unmarshal(codec *avro.Schema, data []byte, options ...avro.Opt) (value any, err error) {
	data = s.Standard(data)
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
	codec, err := s.plain()
	if err != nil {
		return nil, err
	}
	value, err := s.unmarshal(codec, data, avro.TaggedUnions())
	if err != nil {
		return nil, err
	}
	return codec.EncodeJSON(value, avro.TaggedUnions())
}
