package translate

// A table of plain JSON has a column for each pair of a top-level field and a type, up to a limit, and restColumn for all else.
// Nested values stay JSON text: objects are often maps with unbounded keys, and several engines fail on a struct that has changed.

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/translate/decode"
)

const (
	restColumn = "_additional_properties"
	// These limits count names as JSON strings. They keep the schema and the mapping well below their own limits.
	maxInferredNameBytes  = 255
	maxInferredNamesBytes = 64 << 10
)

// inferredField is what an inferred column holds. Layout.Mapping has them by field id, so a column keeps its field if it is renamed.
type inferredField struct {
	Name string              `json:"field"`
	Type decode.InferredType `json:"type"`
}

func (f inferredField) nameBytes() int {
	text, _ := json.Marshal(f.Name)
	return len(text) - len(`""`)
}

// capacity is what a table has left for inferred columns.
type capacity struct{ columns, nameBytes int }

// reserve reports whether the table has room for a field's column. A Translator and Evolve must agree, or a record would ask forever.
func (c *capacity) reserve(f inferredField) bool {
	if c.columns <= 0 || len(f.Name) > min(maxInferredNameBytes, c.nameBytes) || f.Type.Kind() == 0 {
		return false
	}
	size := f.nameBytes()
	if size > min(maxInferredNameBytes, c.nameBytes) {
		return false
	}
	c.columns--
	c.nameBytes -= size
	return true
}

// inferredColumns returns the mapping without the columns that another engine has dropped.
func inferredColumns(layout Layout) (map[int]inferredField, capacity, error) {
	var stored map[int]inferredField
	if layout.Mapping != "" && json.Unmarshal([]byte(layout.Mapping), &stored) != nil {
		return nil, capacity{}, fmt.Errorf("the table's column mapping is invalid: %.40q", layout.Mapping)
	}
	fields := map[int]inferredField{}
	left := capacity{layout.MaxInferredColumns, maxInferredNamesBytes}
	for _, column := range layout.Schema.Fields {
		if f, ok := stored[column.ID]; ok && f.Type.Kind() == column.Type.Kind {
			fields[column.ID] = f
			left.columns--
			left.nameBytes -= f.nameBytes()
		}
	}
	return fields, left, nil
}

// addInferred is Evolve for plain JSON. It skips the fields that have a column already, or for which no room is left.
func addInferred(layout Layout, wanted []inferredField) (Layout, error) {
	fields, left, err := inferredColumns(layout)
	if err != nil {
		return layout, err
	}
	known := map[inferredField]bool{}
	for _, f := range fields {
		known[f] = true
	}
	taken := map[string]bool{}
	addPaths(taken, "", layout.Schema.Fields)
	layout.Schema.Fields = slices.Clone(layout.Schema.Fields)
	for _, f := range wanted {
		if known[f] || !left.reserve(f) {
			continue
		}
		known[f] = true
		layout.LastColumnID++
		column := spec.Field{ID: layout.LastColumnID, Name: f.columnName(taken), Type: spec.Type{Kind: f.Type.Kind()}}
		layout.Schema.Fields = append(layout.Schema.Fields, column)
		taken[lowerCase(column.Name)] = true
		fields[column.ID] = f
	}
	mapping, err := json.Marshal(fields)
	layout.Mapping = string(mapping)
	return layout, err
}

// addPaths collects the lower case of all paths, also without the "element" of a list; see path.
func addPaths(paths map[string]bool, prefix string, fields []spec.Field) {
	for _, f := range fields {
		name := prefix + lowerCase(f.Name)
		paths[name] = true
		addPaths(paths, name+".", f.Type.Fields)
		if f.Type.Kind == spec.List && f.Type.Fields[0].Type.Kind == spec.Struct {
			addPaths(paths, name+".", f.Type.Fields[0].Type.Fields)
		}
	}
}

func (f inferredField) columnName(taken map[string]bool) string {
	if f.Name != "" && !strings.Contains(f.Name, "\x00") && !isReserved(f.Name) && !taken[lowerCase(f.Name)] {
		return f.Name
	}
	sibling := siblingName(f.Name, string(f.Type))
	name := sibling
	for i := 2; taken[lowerCase(name)]; i++ {
		name = fmt.Sprint(sibling, "_", i)
	}
	return name
}

// slot is an inferred column with its value in the current record.
type slot struct {
	column *datafile.Node
	typ    decode.InferredType
	value  decode.Member
}

// fieldSlots are the columns of one field.
type fieldSlots struct {
	slots []*slot
	seen  int // the last record that had the field
}

// inference distributes the members of a JSON object over a table's columns.
type inference struct {
	byName     map[string]*fieldSlots
	slots      []*slot
	restColumn *datafile.Node
	absent     []*datafile.Node // added by other engines
	capacity   capacity

	// The state of the current record.
	record int
	buffer bytes.Buffer
	rest   []byte
}

func newInference(layout Layout, columns []*datafile.Node) (*inference, error) {
	fields, left, err := inferredColumns(layout)
	if err != nil {
		return nil, err
	}
	in := &inference{byName: map[string]*fieldSlots{}, capacity: left}
	for _, column := range columns {
		switch f, ok := fields[column.ID]; {
		case column.Name == restColumn:
			in.restColumn = column
		case ok:
			in.slots = append(in.slots, in.addSlot(f, column))
		default:
			in.absent = append(in.absent, column)
		}
	}
	return in, nil
}

// assign prepares write for a value, which is nil for a tombstone. It returns the new columns that the value deserves first.
func (in *inference) assign(value decode.PlainJSON) (wanted []inferredField) {
	in.record++
	for _, s := range in.slots {
		s.value = decode.Member{Type: decode.InferredNull}
	}
	in.rest = in.rest[:0]
	if value == nil || !value.IsObject() {
		in.rest = append(in.rest, value...)
		return nil
	}
	wantedNames := map[string]bool{}
	left := in.capacity
	for m := range value.Members() {
		field := in.byName[string(m.Name)]
		repeated := field != nil && field.seen == in.record
		if !repeated && (m.Type == decode.InferredNull || field.store(m, in.record)) {
			continue
		}
		in.rest = append(append(in.rest, ','), m.Raw...)
		if repeated || left.columns <= 0 || m.Type == decode.InferredNone || wantedNames[string(m.Name)] {
			continue
		}
		if f := (inferredField{string(m.Name), m.Type}); left.reserve(f) {
			wanted = append(wanted, f)
			wantedNames[f.Name] = true
		}
	}
	if len(in.rest) > 0 {
		in.rest[0] = '{'
		in.rest = append(in.rest, '}')
	}
	return wanted
}

func inferredChange(wanted []inferredField) json.RawMessage {
	encoded, _ := json.Marshal(change{Inferred: wanted}) // it has only strings
	return encoded
}

// addSlot gives a field another column. A Survey passes nil.
func (in *inference) addSlot(f inferredField, column *datafile.Node) *slot {
	if in.byName[f.Name] == nil {
		in.byName[f.Name] = &fieldSlots{}
	}
	s := &slot{column: column, typ: f.Type}
	in.byName[f.Name].slots = append(in.byName[f.Name].slots, s)
	return s
}

// store puts a member into the first of the field's columns that holds it exactly. f may be nil.
func (f *fieldSlots) store(m decode.Member, record int) bool {
	if f == nil {
		return false
	}
	f.seen = record
	for _, s := range f.slots {
		if s.typ == m.Type {
			s.value = m
			return true
		}
		if s.typ == decode.InferredDouble {
			if double, ok := m.AsDouble(); ok {
				s.value = double
				return true
			}
		}
	}
	return false
}

func (in *inference) write(row *datafile.Row) error {
	for _, s := range in.slots {
		s.value.Write(row, s.column)
	}
	if len(in.rest) > 0 {
		row.Bytes(in.restColumn, 0, in.rest)
	} else {
		row.Null(in.restColumn, 0)
	}
	writeNulls(row, in.absent)
	return nil
}
