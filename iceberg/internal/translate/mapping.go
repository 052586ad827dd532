package translate

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/internal/schema/client"
)

const maxMappingBytes = 256 << 10

// mapping is the content of Layout.Mapping: the histories of columns, by field id.
type mapping map[int]history

// history says what a column holds. It is zero for a column that another engine has added.
type history struct {
	Field    *string  `json:"field,omitempty"`   // the field's name, if the column has another
	Whole    bool     `json:"whole,omitempty"`   // the field is a whole key or value in a flat table
	JSONText bool     `json:"json,omitempty"`    // see decode.Shape; known only if the column, or its list or map, has a Source
	Foreign  bool     `json:"foreign,omitempty"` // no schema of the topic's subject has used the column
	Source   string   `json:"source,omitempty"`  // the change.Source that added the column
	Shared   bool     `json:"shared,omitempty"`  // another source writes to it too
	Names    []string `json:"names,omitempty"`   // the field's former names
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
		return "", fmt.Errorf("the table's column mapping would take more than %d bytes", maxMappingBytes)
	}
	return string(text), err
}

// fieldName returns the name of the field that a column holds.
func (m mapping) fieldName(column spec.Field) string {
	if name := m[column.ID].Field; name != nil {
		return *name
	}
	return column.Name
}

// columnsOf returns the top-level columns that belong to the key or to the value.
func (m mapping) columnsOf(part client.Part, fields []*datafile.Node) []*datafile.Node {
	return slices.DeleteFunc(slices.Clone(fields), func(n *datafile.Node) bool {
		holdsKey := m[n.ID].Whole && m.fieldName(n.Field) == typedKeyColumn
		return holdsKey != (part == client.Key)
	})
}

// addNames notes other names of a field.
func (h *history) addNames(current string, names ...string) {
	names = slices.Concat(h.Names, names)
	slices.Sort(names)
	h.Names = slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == current })
}
