package translate

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/translate/decode"
)

const maxMappingBytes = 256 << 10

// mapping is the content of Layout.Mapping: the histories of columns, by field id.
type mapping map[int]history

// history identifies the fields that a column holds under other names.
type history struct {
	Names   []string `json:"names,omitempty"` // former names and aliases
	Tags    []string `json:"tags,omitempty"`
	NamedBy uint32   `json:"named_by,omitempty"` // the id of the schema from which a Protobuf column has its name
}

func parseMapping(text string) (mapping, error) {
	m := mapping{}
	if text != "" && (json.Unmarshal([]byte(text), &m) != nil || m == nil) {
		return nil, fmt.Errorf("the table's column mapping is invalid: %.40q", text)
	}
	return m, nil
}

func (m mapping) encode() (string, error) {
	if len(m) == 0 {
		return "", nil
	}
	text, err := json.Marshal(m)
	if len(text) > maxMappingBytes {
		return "", fmt.Errorf("the table's aliases and Protobuf field numbers would take more than %d bytes", maxMappingBytes)
	}
	return string(text), err
}

// match returns the positions of the columns that fields already have. Stronger evidence goes first, and a column matches only once.
func (m mapping) match(fields []*decode.Shape, columns []spec.Field) map[*decode.Shape]int {
	byName := map[string][]int{}
	byFormerName := map[string][]int{}
	byTag := map[string][]int{}
	for i, column := range columns {
		byName[column.Name] = []int{i}
		for _, name := range m[column.ID].Names {
			byFormerName[name] = append(byFormerName[name], i)
		}
		for _, tag := range m[column.ID].Tags {
			byTag[tag] = append(byTag[tag], i)
		}
	}
	matches := map[*decode.Shape]int{}
	taken := make([]bool, len(columns))
	claim := func(f *decode.Shape, candidates []int) {
		for _, i := range candidates {
			if _, done := matches[f]; !done && !taken[i] {
				matches[f] = i
				taken[i] = true
			}
		}
	}
	for _, rule := range []func(f *decode.Shape){
		func(f *decode.Shape) { claim(f, intersect(byName[f.Name], byTag[f.Tag])) },
		func(f *decode.Shape) { claim(f, intersect(byFormerName[f.Name], byTag[f.Tag])) },
		// A name outranks a number, because generated schemas number their fields by position. Dropping one renumbers the rest.
		func(f *decode.Shape) { claim(f, soleFit(f, columns, byName[f.Name])) },
		func(f *decode.Shape) { claim(f, soleFit(f, columns, byTag[f.Tag])) },
		func(f *decode.Shape) { claim(f, byName[f.Name]) },
		func(f *decode.Shape) {
			if f.Tag == "" { // with a new number, a former name is a new Protobuf field
				claim(f, byFormerName[f.Name])
			}
		},
		func(f *decode.Shape) {
			for _, alias := range f.Aliases {
				claim(f, byName[alias])
				claim(f, byFormerName[alias])
			}
		},
	} {
		for _, f := range fields {
			rule(f)
		}
	}
	return matches
}

func intersect(a, b []int) []int {
	return slices.DeleteFunc(slices.Clone(a), func(i int) bool { return !slices.Contains(b, i) })
}

// soleFit returns the candidates if there is only one, and it can hold the field's type.
func soleFit(f *decode.Shape, columns []spec.Field, candidates []int) []int {
	if len(candidates) != 1 {
		return nil
	}
	if t := columns[candidates[0]].Type; !fits(typeOf(f), t) && !fits(t, typeOf(f)) {
		return nil
	}
	return candidates
}

// isNewName reports whether a field should rename its column. A column never returns to a former name. Partitions are read in any
// order, so an old schema can also appear after a new one; Protobuf has no aliases to show that, but the old one has the lower id.
func (h history) isNewName(name string, schemaID uint32) bool {
	return !slices.Contains(h.Names, name) && (schemaID == 0 || schemaID > h.NamedBy)
}

// record notes that a column holds a field, and reports whether the column or its history has changed.
func (m mapping) record(column spec.Field, previousName string, f *decode.Shape, schemaID uint32) (changed bool) {
	h := m[column.ID]
	changed = column.Name != previousName
	if f.Tag != "" && (changed || len(h.Tags) == 0) {
		h.NamedBy = schemaID
	}
	if f.Tag != "" && !slices.Contains(h.Tags, f.Tag) {
		h.Tags = append(h.Tags, f.Tag)
		changed = true
	}
	names := slices.Concat(h.Names, f.Aliases, []string{previousName, f.Name})
	slices.Sort(names)
	names = slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == column.Name })
	if changed = changed || !slices.Equal(names, h.Names); changed {
		h.Names = names
		m[column.ID] = h
	}
	return changed
}
