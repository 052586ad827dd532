package datafile

import "github.com/streambus/streambus/iceberg/internal/spec"

// Group returns a stand-in for a struct whose fields are top-level columns. It has no level of its own, so its null is a null in each column.
func Group(columns []*Node) *Node {
	return &Node{Field: spec.Field{Type: spec.Type{Kind: spec.Struct}}, Children: columns, group: true}
}
