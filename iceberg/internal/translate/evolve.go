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

// placeholderField is always null. It stands in a struct without fields, which Parquet cannot store.
const placeholderField = "_empty"

// change describes a schema, not a list of edits, so it can be applied to any later layout, and more than once.
type change struct {
	Value *decode.Shape `json:"value"`
	Key   bool          `json:"key,omitempty"` // Value is the shape of a key
	// Source identifies the record or message type.
	Source string `json:"source,omitempty"`
	Origin origin `json:"origin,omitempty"`
	Traced bool   `json:"traced,omitempty"` // the shape has its aliases and later names from traceNames

	Inferred []inferredField `json:"inferred,omitempty"` // instead of all else, for a table of plain JSON
}

// origin is a schema's relation to the topic's own subject, which decides its rights to columns.
type origin string

const (
	// originOwn takes its names away from the columns of other subjects.
	originOwn origin = ""
	// originOther is another subject's schema in a topic without a subject, as under RecordNameStrategy.
	originOther origin = "other"
	// originStray is another subject's schema in a topic that has a subject. It changes no column of that subject.
	originStray origin = "stray"
)

// Evolve returns a layout that can also hold the records that caused an EvolveError. It does not modify its arguments.
// The result may differ in Mapping alone.
func Evolve(layout Layout, encoded json.RawMessage) (Layout, error) {
	var c change
	if err := json.Unmarshal(encoded, &c); err != nil {
		return layout, fmt.Errorf("invalid schema change: %w", err)
	}
	if layout.Plain == plainJSON {
		return addInferred(layout, c.Inferred)
	}
	e, err := evolve(layout, c)
	if err != nil {
		return layout, err
	}
	return e.layout, nil
}

// evolution merges a shape into a layout, in two steps:
//
//  1. Each field gets a column. The columns that hold one field are its family: the first, and a sibling for each type that Iceberg
//     cannot promote the others to. A field finds its family by name, or by the other names that traceNames has proved to be its own.
//  2. New, renamed and displaced columns get names that no other column has; see assignNames.
//
// No conflict of types or names is an error. Only the limits on a table's size are.
type evolution struct {
	change
	layout    Layout
	mapping   mapping
	changes   int
	unnamed   map[int]bool // the ids of columns that want their field's name
	columnIDs map[*decode.Shape]int
}

func evolve(layout Layout, c change) (*evolution, error) {
	if !layout.Typed || !wellFormed(c.Value) || c.Key && !layout.Flat {
		return nil, errors.New("invalid schema change")
	}
	m, err := parseMapping(layout.Mapping)
	if err != nil {
		return nil, err
	}
	e := &evolution{change: c, layout: layout, mapping: m, unnamed: map[int]bool{}, columnIDs: map[*decode.Shape]int{}}
	table := spec.Type{Kind: spec.Struct, Fields: slices.Clone(layout.Schema.Fields)}
	fields := c.Value.Fields
	if !e.spreads() {
		c.Value.Name = e.wholeColumn()
		fields = []*decode.Shape{c.Value}
	}
	e.mergeFields(&table, fields, true)
	if e.changes == 0 {
		return e, nil
	}
	if err := e.assignNames(&table); err != nil {
		return nil, err
	}
	e.layout.Schema.Fields = table.Fields
	e.layout.Mapping, err = m.encode()
	return e, cmp.Or(err, checkSize(e.layout.Schema))
}

// spreads reports whether the shape's fields are top-level columns.
func (e *evolution) spreads() bool { return e.layout.Flat && !e.Key && e.Value.Kind == spec.Struct }

// wholeColumn returns the name for a shape that takes one column.
func (e *evolution) wholeColumn() string {
	switch {
	case e.Key:
		return typedKeyColumn
	case e.layout.Flat:
		return wholeValueColumn
	}
	return valueColumn
}

// checkSize leaves a margin, because a schema that the commit rejects would block its partition.
func checkSize(schema spec.Schema) error {
	const maxBytes = spec.MaxSchemaBytes / 2
	if countFields(schema.Fields) > decode.MaxFields {
		return fmt.Errorf("the table would have more than %d fields", decode.MaxFields)
	}
	text, err := json.Marshal(schema)
	if len(text) > maxBytes {
		return fmt.Errorf("the table's schema would take more than %d bytes", maxBytes)
	}
	return err
}

func countFields(fields []spec.Field) int {
	count := len(fields)
	for _, f := range fields {
		count += countFields(f.Type.Fields)
	}
	return count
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

// canHold reports whether a column takes a shape's values, after a promotion if that is allowed. Any struct holds any other, because
// conflicts between their fields are resolved within it.
func canHold(t spec.Type, s *decode.Shape, promote bool) bool {
	if !fits(typeOf(s), t) {
		return promote && fits(t, typeOf(s))
	}
	for i := 0; s.Kind != spec.Struct && i < len(s.Fields); i++ {
		if !canHold(t.Fields[i].Type, s.Fields[i], promote) {
			return false
		}
	}
	return true
}

// sameNotation reports whether a column that canHold a shape has JSON text in the same places. In one column, no query could tell the
// string "1" from the number 1, and a filter on ok would miss "ok".
func (m mapping) sameNotation(column spec.Field, s *decode.Shape) bool {
	for i := 0; s.Kind != spec.Struct && i < len(s.Fields); i++ {
		if !m.sameNotation(column.Type.Fields[i], s.Fields[i]) {
			return false
		}
	}
	return m[column.ID].JSONText == s.JSONText
}

// newColumn returns an optional column, because later schemas may lack it. merge adds its fields.
func (e *evolution) newColumn(name string, s *decode.Shape) spec.Field {
	e.changes++
	e.layout.LastColumnID++
	if s.JSONText {
		e.mapping[e.layout.LastColumnID] = history{JSONText: true}
	}
	return spec.Field{ID: e.layout.LastColumnID, Name: name, Type: typeOf(s)}
}

// merge extends a type that canHold the shape.
func (e *evolution) merge(t *spec.Type, s *decode.Shape) {
	if !fits(typeOf(s), *t) {
		*t = typeOf(s)
		e.changes++
	}
	t.Fields = slices.Clone(t.Fields)
	if s.Kind == spec.Struct {
		e.mergeFields(t, s.Fields, false)
		return
	}
	for i, field := range s.Fields {
		if i == len(t.Fields) {
			t.Fields = append(t.Fields, e.newColumn(field.Name, field))
			t.Fields[i].Required = s.Kind == spec.Map && i == 0
		}
		e.columnIDs[field] = t.Fields[i].ID
	}
	for i, field := range s.Fields {
		e.merge(&t.Fields[i].Type, field)
	}
}

// mergeFields gives each field a column in a struct, or at the top of the table.
func (e *evolution) mergeFields(t *spec.Type, fields []*decode.Shape, top bool) {
	if len(t.Fields)+len(fields) == 0 {
		fields = []*decode.Shape{{Name: placeholderField, Kind: spec.Boolean}}
	}
	m := e.newMatcher(t, fields, top)
	positions := make([]int, len(fields))
	for i, field := range fields {
		positions[i] = m.place(field)
	}
	m.displace()
	for i, field := range fields {
		column := &t.Fields[positions[i]]
		e.columnIDs[field] = column.ID
		e.merge(&column.Type, field)
	}
}
