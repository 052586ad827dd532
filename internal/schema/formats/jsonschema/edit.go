package jsonschema

import (
	"bytes"
	"cmp"
	"encoding/json"
	"math/big"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/streambus/streambus/internal/schema/formats/jsontree"
	"github.com/streambus/streambus/internal/schema/formats/limit"
)

// Editable is Decode. exact reports whether Encode would keep the value's strings, if the value is valid.
func Editable(s *Schema, data []byte) (text []byte, exact bool, err error) {
	text, err = s.Decode(data)
	if err != nil {
		return nil, false, err
	}
	tree, err := jsontree.ParseValue(text)
	if err != nil {
		return nil, false, err
	}
	const replacement = string(utf8.RuneError) // which the parser makes of half a surrogate pair
	replacements := bytes.Count(text, []byte(replacement)) + bytes.Count(bytes.ToLower(text), []byte(`\ufffd`))
	return text, utf8.Valid(text) && strings.Count(jsontree.Print(tree), replacement) <= replacements, nil
}

var formatExamples = map[string]string{
	"date-time": "2026-01-01T00:00:00Z", "date": "2026-01-01", "time": "00:00:00Z", "duration": "PT1H", "email": "user@example.com", "hostname": "example.com",
	"uri": "https://example.com/", "uuid": "00000000-0000-0000-0000-000000000000", "ipv4": "192.0.2.1", "ipv6": "2001:db8::1",
}

// Example returns a value with every declared property, or nil if it would be too large. It follows examples, constants, defaults, formats and
// simple bounds, but not other constraints.
func Example(s *Schema) []byte {
	root, err := s.Outline()
	if err != nil {
		return nil
	}
	g := exampleGenerator{limit.NewExampleBudget(), map[string]bool{}}
	value, ok := g.value(root)
	if !ok || g.Err() != nil {
		return nil
	}
	return []byte(jsontree.Print(value))
}

type exampleGenerator struct {
	*limit.Budget
	open map[string]bool // the locations of the schemas that enclose the current value
}

// value fails for a type that encloses itself, or has no values.
func (g exampleGenerator) value(o *Outline) (any, bool) {
	if !g.Spend(limit.ElementBytes + len(o.parts)) {
		return nil, false
	}
	o = o.firstAlternative()
	if value, ok := o.givenValue(); ok {
		return value, g.Spend(len(jsontree.Print(value)))
	}
	if g.open[o.Location] {
		return nil, false
	}
	if o.Location != "" {
		g.open[o.Location] = true
		defer delete(g.open, o.Location)
	}
	types := allTypes
	for _, part := range o.parts {
		types &= o.typesOf(part)
	}
	switch {
	case o.Type == "object" || types&^nulls == objects:
		return g.object(o), true
	case types&texts != 0:
		return g.text(o), true
	case types&numbers != 0:
		return exampleNumber(o), true
	case types&booleans != 0:
		return false, true
	case types&arrays != 0:
		return g.array(o), true
	}
	return nil, types&nulls != 0
}

// firstAlternative selects the first branch of each anyOf and oneOf that is not null.
func (o *Outline) firstAlternative() *Outline {
	schemas := slices.Clone(o.parts)
	for _, part := range o.parts {
		for _, choice := range [][]*jsonschema.Schema{part.AnyOf, part.OneOf} {
			if i := slices.IndexFunc(choice, func(branch *jsonschema.Schema) bool { return o.typesOf(branch)&^nulls != 0 }); i >= 0 {
				schemas = append(schemas, choice[i])
			}
		}
	}
	return o.outline(schemas...)
}

// givenValue returns a value that the schema itself names.
func (o *Outline) givenValue() (any, bool) {
	for _, key := range []string{"const", "examples", "default", "enum"} {
		for _, part := range o.parts {
			value, found := o.source(part).Get(key)
			if list, _ := value.([]any); key == "examples" || key == "enum" {
				if len(list) > 0 {
					return list[0], true
				}
			} else if found && (value != nil || key == "const") {
				return value, true
			}
		}
	}
	return nil, false
}

func (g exampleGenerator) object(o *Outline) jsontree.Object {
	object := jsontree.Object{}
	for _, name := range o.Properties {
		if !g.Spend(len(name)) {
			break
		}
		if value, ok := g.value(o.Property(name)); ok {
			object = append(object, jsontree.Member{Key: name, Value: value})
		}
	}
	return object
}

func (g exampleGenerator) array(o *Outline) []any {
	if element := o.Element(); element != nil {
		if value, ok := g.value(element); ok {
			return []any{value}
		}
	}
	return []any{}
}

func (g exampleGenerator) text(o *Outline) string {
	text := cmp.Or(formatExamples[o.Format], "text")
	for _, part := range o.parts {
		if part.MinLength != nil && *part.MinLength > len(text) && g.Spend(*part.MinLength) {
			text += strings.Repeat("x", *part.MinLength-len(text))
		}
		if part.MaxLength != nil && *part.MaxLength >= 0 && *part.MaxLength < len(text) {
			text = text[:*part.MaxLength]
		}
	}
	return text
}

// exampleNumber returns zero, or an integer near it that is within the bounds.
func exampleNumber(o *Outline) json.Number {
	n := new(big.Rat)
	for _, part := range o.parts {
		for _, b := range []struct {
			bound     *big.Rat
			inward    int
			exclusive bool
		}{{part.Minimum, 1, false}, {part.ExclusiveMinimum, 1, true}, {part.Maximum, -1, false}, {part.ExclusiveMaximum, -1, true}} {
			if b.bound == nil || n.Cmp(b.bound) == b.inward || (n.Cmp(b.bound) == 0 && !b.exclusive) {
				continue
			}
			n.SetInt(new(big.Int).Quo(b.bound.Num(), b.bound.Denom()))
			if b.exclusive || !b.bound.IsInt() {
				n.Add(n, big.NewRat(int64(b.inward), 1))
			}
		}
	}
	return json.Number(n.RatString())
}
