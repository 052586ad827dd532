package decode

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/internal/schema/client"
)

// undeclaredField holds the properties that an object's schema allows without declaring them, as a JSON object.
const undeclaredField = "_additional_properties"

type jsonFunc func(r *jsonReader, row *datafile.Row, level datafile.Level) error

// jsonCompiler's methods fill in a shape and return its decoder.
type jsonCompiler struct{ expansion }

func compileJSON(schema *client.JSONSchema, e expansion) (*Decoder, error) {
	outline, err := schema.Outline()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", client.ErrInvalidSchema, err)
	}
	c := jsonCompiler{e}
	shape := &Shape{}
	decode := c.compile(outline, shape)
	return &Decoder{Shape: shape, Decode: func(row *datafile.Row, data []byte) error {
		data, err := jsonToUTF8(data)
		if err != nil {
			return err
		}
		if !json.Valid(data) {
			return fmt.Errorf("invalid JSON: %w", json.Unmarshal(data, new(json.RawMessage)))
		}
		return decode(&jsonReader{data: data}, row, 0)
	}}, c.err
}

func (c *jsonCompiler) compile(o *client.JSONOutline, s *Shape) jsonFunc {
	if !c.enter(o.Location) {
		return nil
	}
	defer c.leave()
	expected := o.Type
	element := o.Element()
	var decode jsonFunc
	if c.logicalTypes {
		decode = jsonConnect(o, s)
	}
	switch {
	case decode != nil:
		expected = "" // a decimal can be a number or a string, whatever its schema says
	case c.recursive():
		decode = jsonText(s)
	case o.Type == "object" && (len(o.Properties) > 0 || o.Closed):
		decode = c.object(o, s)
	case o.Type == "object" && element != nil:
		decode = jsonCollection(s, c.compile(element, s.makeStringMap()))
	case o.Type == "array":
		s.Kind = spec.List
		decode = jsonCollection(s, c.compile(cmp.Or(element, &client.JSONOutline{}), s.addField("element")))
	default:
		decode = jsonScalar(o, s)
	}
	return func(r *jsonReader, row *datafile.Row, level datafile.Level) error {
		switch found := jsonTypeOf(r.peek()); {
		case found == "null":
			r.raw()
			row.Null(s.Column, level)
			return nil
		case found == expected || expected == "" || found == "number" && expected == "integer":
			return decode(r, row, level)
		default:
			return fmt.Errorf("expected %s, found %s", expected, found)
		}
	}
}

func jsonTypeOf(first byte) string {
	switch first {
	case 'n':
		return "null"
	case 't', 'f':
		return "boolean"
	case '"':
		return "string"
	case '[':
		return "array"
	case '{':
		return "object"
	}
	return "number"
}

type jsonObject struct {
	shape      *Shape
	positions  map[string]int // of the declared properties
	properties []jsonFunc
	closed     bool   // otherwise the last field is undeclaredField
	seen       []bool // by field, in the current value
}

func (c *jsonCompiler) object(outline *client.JSONOutline, s *Shape) jsonFunc {
	s.Kind = spec.Struct
	o := &jsonObject{shape: s, positions: map[string]int{}, closed: outline.Closed}
	for i, name := range outline.Properties {
		if c.err != nil {
			return nil
		}
		o.positions[name] = i
		o.properties = append(o.properties, c.compile(outline.Property(name), s.addField(name)))
	}
	if !o.closed {
		s.addField(undeclaredField).Kind = spec.String
	}
	o.seen = make([]bool, len(s.Fields))
	return o.decode
}

func (o *jsonObject) decode(r *jsonReader, row *datafile.Row, level datafile.Level) error {
	clear(o.seen)
	var undeclared []byte
	for r.pos++; r.more(); {
		quoted := r.raw()
		name, err := unquote(quoted)
		i, declared := o.positions[string(name)]
		switch {
		case err != nil:
			return err
		case !declared && o.closed:
			return fmt.Errorf("the schema does not allow the property %.100q", name)
		case !declared:
			undeclared = fmt.Appendf(undeclared, ",%s:%s", quoted, r.raw())
		case o.seen[i]:
			return o.shape.Fields[i].wrap(errors.New("duplicate property"))
		default:
			o.seen[i] = true
			if err := o.properties[i](r, row, level); err != nil {
				return o.shape.Fields[i].wrap(err)
			}
		}
	}
	for i, field := range o.shape.Fields {
		if i == len(o.properties) && undeclared != nil {
			undeclared[0] = '{'
			row.Bytes(field.Column, level, append(undeclared, '}'))
		} else if !o.seen[i] {
			row.Null(field.Column, level)
		}
	}
	o.shape.writeAbsent(row, level)
	return nil
}

func jsonCollection(s *Shape, element jsonFunc) jsonFunc {
	return func(r *jsonReader, row *datafile.Row, level datafile.Level) error {
		keys := map[string]bool{}
		for r.pos++; r.more(); level = s.Column.Repeat {
			if s.Kind == spec.Map {
				key, err := unquote(r.raw())
				if err := cmp.Or(err, s.writeKey(row, level, key, keys)); err != nil {
					return err
				}
			}
			if err := cmp.Or(element(r, row, level), row.Err()); err != nil {
				return err
			}
		}
		if level != s.Column.Repeat {
			row.Empty(s.Column, level)
		}
		return nil
	}
}
