package jsonschema

import (
	"cmp"
	"encoding/json"
	"maps"
	"math/big"
	"slices"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/streambus/streambus/internal/schema/formats/jsontree"
)

// The schemas true and false. An absent (nil) subschema equals anything.
var (
	anything = &jsonschema.Schema{Bool: new(true)}
	nothing  = &jsonschema.Schema{Bool: new(false)}
)

// typeSet is a set of JSON types. "number" is integers and fractions.
type typeSet uint8

const (
	nulls typeSet = 1 << iota
	booleans
	integers
	fractions
	texts
	arrays
	objects

	numbers  = integers | fractions
	allTypes = objects<<1 - 1
)

var typeNames = map[string]typeSet{
	"null": nulls, "boolean": booleans, "integer": integers, "number": numbers, "string": texts, "array": arrays, "object": objects,
}

func (t typeSet) String() string {
	var names []string
	for _, name := range sortedKeys(typeNames) {
		if set := typeNames[name]; t&set == set && (set != integers || t&fractions == 0) {
			names = append(names, name)
		}
	}
	return cmp.Or(strings.Join(names, ", "), "no value")
}

type operator int

const (
	leaf operator = iota
	allOf
	anyOf
	oneOf
)

// term is a schema as a formula. A leaf stands for a schema's own keywords, without $ref, allOf, anyOf and oneOf.
type term struct {
	*jsonschema.Schema
	operator operator
	operands []*term
	types    typeSet
	values   map[string]typeSet // of enum and const, by canonical text; nil allows any
}

func (t *term) path() string { return cmp.Or(strings.TrimPrefix(t.Location, rootURL), "#") }

func (t *term) isChoice() bool { return t.operator == anyOf || t.operator == oneOf }

func (c *comparison) term(s *jsonschema.Schema) *term {
	s = cmp.Or(s, anything)
	if t := c.terms[s]; t != nil {
		return t
	}
	t := &term{Schema: s, operator: allOf}
	c.terms[s] = t
	own := newLeaf(s)
	ignoresSiblings := s.Ref != nil && s.DraftVersion < 2019
	if !own.unconstrained() && !ignoresSiblings {
		t.operands = append(t.operands, own)
	}
	t.operands = append(t.operands, c.termList(conjuncts(s))...)
	if len(s.AnyOf) > 0 {
		t.operands = append(t.operands, &term{Schema: s, operator: anyOf, operands: c.termList(s.AnyOf)})
	}
	if len(s.OneOf) > 0 {
		t.operands = append(t.operands, &term{Schema: s, operator: oneOf, operands: c.termList(s.OneOf)})
	}
	switch len(t.operands) {
	case 0:
		c.terms[s] = own
	case 1:
		c.terms[s] = t.operands[0]
	}
	return c.terms[s]
}

func (c *comparison) termList(schemas []*jsonschema.Schema) []*term {
	list := make([]*term, len(schemas))
	for i, s := range schemas {
		list[i] = c.term(s)
	}
	return list
}

func newLeaf(s *jsonschema.Schema) *term {
	t := &term{Schema: s, types: allTypes}
	if s.Types != nil {
		t.types = 0
		for _, name := range s.Types.ToStrings() {
			t.types |= typeNames[name]
		}
	}
	var values []any
	switch {
	case s.Bool != nil && !*s.Bool:
	case s.Const != nil:
		values = []any{*s.Const}
	case s.Enum != nil:
		values = s.Enum.Values
	default:
		return t
	}
	t.values = map[string]typeSet{}
	var used typeSet
	for _, value := range values {
		tree, typ := canonicalValue(value)
		if typ&t.types == typ {
			t.values[jsontree.Print(tree)] = typ
			used |= typ
		}
	}
	t.types = used
	return t
}

// canonicalValue returns a tree whose text is the same for equal values, such as 1 and 1.0, and the value's type.
func canonicalValue(value any) (any, typeSet) {
	switch v := value.(type) {
	case bool:
		return v, booleans
	case string:
		return v, texts
	case json.Number:
		r, _ := new(big.Rat).SetString(string(v)) // jsontree has bounded the exponent
		if r.IsInt() {
			return json.Number(decimal(r)), integers
		}
		return json.Number(decimal(r)), numbers
	case []any:
		list := make([]any, len(v))
		for i := range v {
			list[i], _ = canonicalValue(v[i])
		}
		return list, arrays
	case map[string]any:
		object := make(jsontree.Object, len(v))
		for i, key := range sortedKeys(v) {
			object[i].Key = key
			object[i].Value, _ = canonicalValue(v[key])
		}
		return object, objects
	}
	return nil, nulls
}

func decimal(r *big.Rat) string {
	digits, _ := r.FloatPrec()
	return r.FloatString(digits)
}

// unconstrained reports whether the term is a leaf that accepts every value.
func (t *term) unconstrained() bool {
	tuple, rest := items(t.Schema)
	return t.operator == leaf && t.types == allTypes && t.values == nil && t.Pattern == nil && !t.UniqueItems &&
		cmp.Or(t.Not, t.If, t.PropertyNames, t.Contains, rest, additionalProperties(t.Schema)) == nil &&
		cmp.Or(t.MinLength, t.MaxLength, t.MinItems, t.MaxItems, t.MinProperties, t.MaxProperties) == nil &&
		cmp.Or(t.Minimum, t.Maximum, t.ExclusiveMinimum, t.ExclusiveMaximum, t.MultipleOf) == nil &&
		len(tuple)+t.objectKeywords() == 0
}

func (t *term) objectKeywords() int {
	return len(t.Properties) + len(t.PatternProperties) + len(t.Required) + len(t.Dependencies) + len(t.DependentRequired) + len(t.DependentSchemas)
}

// impossible reports whether the term is a leaf that accepts no value.
func (t *term) impossible() bool { return t.operator == leaf && t.types == 0 }

// The functions below hide the differences between drafts.

func conjuncts(s *jsonschema.Schema) []*jsonschema.Schema {
	list := append([]*jsonschema.Schema{s.Ref, s.RecursiveRef}, s.AllOf...)
	if s.DynamicRef != nil {
		list = append(list, s.DynamicRef.Ref)
	}
	return slices.DeleteFunc(list, func(s *jsonschema.Schema) bool { return s == nil })
}

func items(s *jsonschema.Schema) (tuple []*jsonschema.Schema, rest *jsonschema.Schema) {
	if tuple, ok := s.Items.([]*jsonschema.Schema); ok {
		return tuple, schemaOr(s.AdditionalItems, s.UnevaluatedItems)
	}
	return s.PrefixItems, schemaOr(s.Items, cmp.Or(s.Items2020, s.UnevaluatedItems))
}

func additionalProperties(s *jsonschema.Schema) *jsonschema.Schema {
	return schemaOr(s.AdditionalProperties, s.UnevaluatedProperties)
}

func schemaOr(keyword any, fallback *jsonschema.Schema) *jsonschema.Schema {
	switch v := keyword.(type) {
	case *jsonschema.Schema:
		return cmp.Or(v, fallback)
	case bool:
		if v {
			return nil
		}
		return nothing
	}
	return fallback
}

// dependencies joins dependentRequired or dependentSchemas with the entries of the older keyword that have the same type.
func dependencies[T any](s *jsonschema.Schema, newer map[string]T) map[string]T {
	joined := map[string]T{}
	for name, value := range s.Dependencies {
		if typed, ok := value.(T); ok {
			joined[name] = typed
		}
	}
	maps.Copy(joined, newer)
	return joined
}

func sortedKeys[T any](m map[string]T) []string { return slices.Sorted(maps.Keys(m)) }
