package jsonschema

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/streambus/streambus/internal/schema/formats/jsontree"
)

const (
	// A validation may evaluate this many subschemas. Shared definitions can make the number exponential in the schema's size.
	baseSteps    = 100_000
	stepsPerByte = 10

	comparisonsPerStep = 64 // with the entries of enum or required
)

// abort is the panic that ends a validation from within a callback: the library treats a returned error as a mismatch and continues.
type abort struct{ err error }

// Encode validates a value and returns it compact.
func (s *Schema) Encode(text []byte) ([]byte, error) {
	tree, err := jsontree.ParseValue(text)
	if err != nil {
		return nil, err
	}
	if err := s.validate(jsontree.Unordered(tree), baseSteps+stepsPerByte*len(text)); err != nil {
		return nil, err
	}
	return []byte(jsontree.Print(tree)), nil
}

// Decode returns a value compact, without validating it.
func (s *Schema) Decode(data []byte) ([]byte, error) {
	var compact bytes.Buffer
	err := json.Compact(&compact, data)
	return compact.Bytes(), err
}

func (s *Schema) validate(value any, steps int) (err error) {
	root, err := s.compiled()
	if err != nil {
		return err
	}
	s.validating.Lock()
	defer s.validating.Unlock()
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case abort:
			err = cause.err
		default:
			panic(cause)
		}
	}()
	s.stepsLeft = steps
	return oneLine(root.Validate(value))
}

func (s *Schema) spend(steps int) {
	if s.stepsLeft -= steps; s.stepsLeft < 0 {
		panic(abort{errors.New("the schema needs too many steps to validate the value")})
	}
}

// meter makes every subschema count its evaluations. The format check is the only callback that runs before the library descends.
func (s *Schema) meter(sub *jsonschema.Schema, seen map[*jsonschema.Schema]bool) {
	if sub == nil || seen[sub] {
		return
	}
	seen[sub] = true
	children := subschemas(sub)
	format := sub.Format
	steps := 1 + len(sub.AllOf) + len(sub.AnyOf) + len(sub.OneOf) + len(sub.Required)/comparisonsPerStep
	if sub.Enum != nil {
		steps += len(sub.Enum.Values) / comparisonsPerStep
	}
	sub.Format = &jsonschema.Format{Validate: func(value any) error {
		s.spend(steps)
		if sub.DynamicRef != nil && sub.DynamicRef.Ref.DynamicAnchor != "" { // the library hides its targets, so they cannot be metered
			panic(abort{errors.New("cannot validate with $dynamicRef")})
		}
		if format == nil {
			return nil
		}
		return format.Validate(value)
	}}
	if format != nil {
		sub.Format.Name = format.Name + " format" // the library bypasses Validate for the name "regex"
	}
	for _, child := range children {
		s.meter(child, seen)
	}
}

// subschemas returns the direct children of s, and nils.
func subschemas(s *jsonschema.Schema) []*jsonschema.Schema {
	tuple, rest := items(s)
	list := slices.Concat(conjuncts(s), s.AnyOf, s.OneOf, tuple,
		[]*jsonschema.Schema{s.Not, s.If, s.Then, s.Else, s.PropertyNames, s.Contains, rest, additionalProperties(s)})
	list = slices.AppendSeq(list, maps.Values(s.Properties))
	list = slices.AppendSeq(list, maps.Values(s.PatternProperties))
	list = slices.AppendSeq(list, maps.Values(dependencies(s, s.DependentSchemas)))
	return slices.DeleteFunc(list, func(child *jsonschema.Schema) bool { return child == nothing })
}
