package translate

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/translate/decode"
)

const (
	// placeholderField is always null. It stands in a struct without fields, which Parquet cannot store.
	placeholderField = "_empty"
	maxPasses        = 8
)

// change describes a schema, not a list of edits, so it can be applied to any later layout, and more than once.
type change struct {
	SchemaID uint32        `json:"schema_id,omitempty"`
	Value    *decode.Shape `json:"value"`
}

// Evolve returns a layout that can also hold the records that caused an EvolveError. It does not modify its arguments.
// The result may differ in Mapping alone.
func Evolve(layout Layout, encoded json.RawMessage) (Layout, error) {
	var c change
	if err := json.Unmarshal(encoded, &c); err != nil {
		return layout, fmt.Errorf("invalid schema change: %w", err)
	}
	e, err := evolve(layout, c)
	if err != nil {
		return layout, err
	}
	return e.layout, nil
}

// evolution merges a shape into a layout. Columns, their types and their histories only grow, so interleaved schemas converge.
type evolution struct {
	layout    Layout
	mapping   mapping
	schemaID  uint32
	changes   int
	positions map[*decode.Shape]int // of each field's column among its siblings
}

func evolve(layout Layout, c change) (*evolution, error) {
	if !layout.Typed || !wellFormed(c.Value) {
		return nil, errors.New("invalid schema change")
	}
	m, err := parseMapping(layout.Mapping)
	if err != nil {
		return nil, err
	}
	e := &evolution{layout: layout, mapping: m, schemaID: c.SchemaID, positions: map[*decode.Shape]int{}}
	fields := slices.Clone(layout.Schema.Fields)
	if indexOf(fields, valueColumn) < 0 {
		fields = append(fields, e.newColumn(valueColumn, c.Value))
	}
	e.layout.Schema.Fields = fields
	// A pass changes the names and histories that matching depends on. Only a pass without changes shows what a Translator will see.
	for range maxPasses {
		before := e.changes
		if err := e.merge(&fields[indexOf(fields, valueColumn)].Type, c.Value, valueColumn); err != nil {
			return nil, err
		}
		if e.changes == 0 {
			return e, nil
		}
		if err := checkNames(fields); err != nil {
			return nil, err
		}
		if e.changes == before {
			e.layout.Mapping, err = m.encode()
			return e, cmp.Or(err, checkSize(e.layout.Schema))
		}
	}
	return nil, errors.New("the schema's aliases match the table's columns ambiguously")
}

// checkSize leaves a margin, because a schema that the commit rejects would block its partition.
func checkSize(schema spec.Schema) error {
	const maxBytes = spec.MaxSchemaBytes / 2
	text, err := json.Marshal(schema)
	if len(text) > maxBytes {
		return fmt.Errorf("the table's schema would take more than %d bytes", maxBytes)
	}
	return err
}

func wellFormed(s *decode.Shape) bool {
	if s == nil || slices.ContainsFunc(s.Fields, func(f *decode.Shape) bool { return !wellFormed(f) }) {
		return false
	}
	switch s.Kind {
	case spec.Struct:
		return true
	case spec.List:
		return len(s.Fields) == 1
	case spec.Map:
		return len(s.Fields) == 2
	}
	return s.Kind >= spec.Boolean && s.Kind <= spec.Binary && len(s.Fields) == 0
}

// typeOf returns a shape's type without its fields.
func typeOf(s *decode.Shape) spec.Type {
	return spec.Type{Kind: s.Kind, Precision: s.Precision, Scale: s.Scale, Length: s.Length}
}

// fits reports whether two types are equal, or Iceberg promotes the first to the second. It ignores nested fields.
func fits(from, to spec.Type) bool {
	if from.Kind == to.Kind {
		return from.Precision <= to.Precision && from.Scale == to.Scale && from.Length == to.Length
	}
	return from.Kind == spec.Int && to.Kind == spec.Long || from.Kind == spec.Float && to.Kind == spec.Double
}

// newColumn returns an optional column, because later schemas may lack it. merge adds its fields.
func (e *evolution) newColumn(name string, s *decode.Shape) spec.Field {
	e.changes++
	e.layout.LastColumnID++
	return spec.Field{ID: e.layout.LastColumnID, Name: name, Type: typeOf(s)}
}

func (e *evolution) merge(t *spec.Type, s *decode.Shape, path string) error {
	if wanted := typeOf(s); !fits(wanted, *t) {
		if !fits(*t, wanted) {
			return fmt.Errorf("column %q has type %s, which cannot change to %s", path, t, wanted)
		}
		*t = wanted
		e.changes++
	}
	t.Fields = slices.Clone(t.Fields)
	if s.Kind == spec.Struct {
		e.mergeFields(t, s.Fields)
	} else {
		for i, field := range s.Fields {
			if i == len(t.Fields) {
				t.Fields = append(t.Fields, e.newColumn(field.Name, field))
				t.Fields[i].Required = s.Kind == spec.Map && i == 0
			}
			e.positions[field] = i
		}
	}
	for _, field := range s.Fields {
		column := &t.Fields[e.positions[field]]
		if err := e.merge(&column.Type, field, path+"."+column.Name); err != nil {
			return err
		}
	}
	return nil
}

// mergeFields gives each field of a struct a column.
func (e *evolution) mergeFields(t *spec.Type, fields []*decode.Shape) {
	if len(t.Fields)+len(fields) == 0 {
		t.Fields = []spec.Field{e.newColumn(placeholderField, &decode.Shape{Kind: spec.Boolean})}
	}
	matches := e.mapping.match(fields, t.Fields)
	for _, field := range fields {
		i, ok := matches[field]
		if !ok {
			i = len(t.Fields)
			t.Fields = append(t.Fields, e.newColumn(field.Name, field))
		}
		e.positions[field] = i
	}
	// Renames apply together, because one may free the name that another needs. If they clash, the columns keep their names.
	renamed := slices.Clone(t.Fields)
	for _, field := range fields {
		if column := &renamed[e.positions[field]]; e.mapping[column.ID].isNewName(field.Name, e.schemaID) {
			column.Name = field.Name
		}
	}
	if checkNames(renamed) != nil {
		renamed = t.Fields
	}
	for _, field := range fields {
		i := e.positions[field]
		if e.mapping.record(renamed[i], t.Fields[i].Name, field, e.schemaID) {
			e.changes++
		}
	}
	t.Fields = renamed
}
