package avro

import (
	"encoding/json"
	"strconv"

	"github.com/streambus/streambus/internal/schema/formats/jsontree"
)

// Type describes a type for callers that decode values themselves. All uses of a named type share one Type, so there may be cycles.
// Its slices must not be modified.
type Type struct {
	Kind             string // the keyword, or "union"
	Name, FullName   string // of a named type
	Logical          string
	Precision, Scale int
	Size             int      // of a fixed
	Symbols          []string // of an enum
	Element          *Type    // of an array or a map
	Branches         []*Type
	Fields           []Field

	properties jsontree.Object
}

// Annotation returns the string or number at a path of keys within the type's custom properties, or "".
func (t *Type) Annotation(path ...string) string { return jsontree.StringAt(t.properties, path...) }

// Field is a field of a record.
type Field struct {
	Name    string
	Aliases []string
	Type    *Type
}

// Root describes the schema's type.
func (s *Schema) Root() *Type { return describe(s.root, map[*node]*Type{}) }

func describe(n *node, seen map[*node]*Type) *Type {
	if n == nil || seen[n] != nil {
		return seen[n]
	}
	t := &Type{Kind: string(n.kind), Name: n.name.simple, FullName: n.name.String(), Size: int(n.size), Symbols: n.symbols}
	seen[n] = t
	t.properties = n.properties
	t.Logical, _ = jsontree.Lookup[string](n.properties, "logicalType")
	t.Precision = n.intProperty("precision")
	t.Scale = n.intProperty("scale")
	t.Element = describe(n.element, seen)
	for _, branch := range n.branches {
		t.Branches = append(t.Branches, describe(branch, seen))
	}
	for _, f := range n.fields {
		t.Fields = append(t.Fields, Field{f.name, f.aliases, describe(f.typ, seen)})
	}
	return t
}

// intProperty returns 0 if the property is absent, and -1 if it is not an integer.
func (n *node) intProperty(key string) int {
	value, found := n.properties.Get(key)
	number, _ := value.(json.Number)
	i, err := strconv.Atoi(string(number))
	if found && err != nil {
		return -1
	}
	return i
}
