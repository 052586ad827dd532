package jsonschema

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/streambus/streambus/internal/schema/formats/jsontree"
)

// Outline is the structure of a value, for callers that map it to a static type. It follows $ref and allOf, and anyOf and oneOf if
// only one branch is not null. Children are computed on demand, because a schema can be recursive or expand exponentially.
type Outline struct {
	Type       string // the only type that the value can have besides null, or empty
	Format     string
	Properties []string // in the order of the text
	Closed     bool     // other properties are invalid
	Location   string   // of the subschemas that declare children; it repeats along a path if the type is recursive

	*outliner
	parts    []*jsonschema.Schema // the value satisfies all of them
	elements []*jsonschema.Schema
}

type outliner struct {
	documents map[string]any
	types     map[*jsonschema.Schema]typeSet
}

// Outline describes the schema's values. The result is not safe for concurrent use.
func (s *Schema) Outline() (*Outline, error) {
	root, err := s.compiled()
	if err != nil {
		return nil, err
	}
	return (&outliner{s.documents, map[*jsonschema.Schema]typeSet{}}).outline(root), nil
}

// Property describes a declared property.
func (o *Outline) Property(name string) *Outline {
	var schemas []*jsonschema.Schema
	for _, part := range o.parts {
		schemas = append(schemas, part.Properties[name])
	}
	return o.outline(schemas...)
}

// Annotation returns the string or number at a path of keys within the value's schema, such as its "title", or "".
func (o *Outline) Annotation(path ...string) string {
	for _, part := range o.parts {
		if text := jsontree.StringAt(o.source(part), path...); text != "" {
			return text
		}
	}
	return ""
}

// Element describes an array's items or an object's additional properties. It is nil unless one schema applies to all of them.
func (o *Outline) Element() *Outline {
	if len(o.elements) == 0 {
		return nil
	}
	return o.outline(o.elements...)
}

func (l *outliner) outline(schemas ...*jsonschema.Schema) *Outline {
	o := &Outline{outliner: l}
	types := allTypes &^ nulls
	seen := map[*jsonschema.Schema]bool{nil: true}
	for _, s := range schemas {
		types &= l.typesOf(cmp.Or(s, anything))
		o.addParts(s, seen)
	}
	if types == allTypes&^nulls && slices.ContainsFunc(o.parts, func(s *jsonschema.Schema) bool { return len(s.Properties) > 0 }) {
		types = objects // authors often omit "type" beside "properties"
	}
	if _, single := typeNames[types.String()]; single {
		o.Type = types.String()
	}
	declared := map[string]bool{}
	for _, part := range o.parts {
		source := l.source(part) // the compiled form lacks the order of properties and, since draft 2019-09, formats
		o.Format = cmp.Or(o.Format, keyword(source, "format"))
		properties, _ := jsontree.Lookup[jsontree.Object](source, "properties")
		for _, m := range properties {
			if !declared[m.Key] {
				declared[m.Key] = true
				o.Properties = append(o.Properties, m.Key)
			}
		}
		element := uniformElement(part, types)
		if element == nothing {
			o.Closed = true
		} else if element != nil {
			o.elements = append(o.elements, element)
		}
		if element != nil || len(properties) > 0 {
			o.Location += part.Location + " "
		}
	}
	return o
}

func uniformElement(s *jsonschema.Schema, types typeSet) *jsonschema.Schema {
	if tuple, rest := items(s); types == arrays && len(tuple) == 0 {
		return rest
	}
	if types == objects && len(s.PatternProperties) == 0 {
		return schemaOr(s.AdditionalProperties, nil)
	}
	return nil
}

func (o *Outline) addParts(s *jsonschema.Schema, seen map[*jsonschema.Schema]bool) {
	if seen[s] {
		return
	}
	seen[s] = true
	for _, conjunct := range conjuncts(s) {
		o.addParts(conjunct, seen)
	}
	if s.Ref != nil && s.DraftVersion < 2019 { // these drafts ignore the siblings of $ref
		return
	}
	o.parts = append(o.parts, s)
	for _, choice := range [][]*jsonschema.Schema{s.AnyOf, s.OneOf} {
		branches := slices.DeleteFunc(slices.Clone(choice), func(b *jsonschema.Schema) bool { return o.typesOf(b)&^nulls == 0 })
		if len(branches) == 1 {
			o.addParts(branches[0], seen)
		}
	}
}

// typesOf returns a superset of the types of the valid values.
func (l *outliner) typesOf(s *jsonschema.Schema) typeSet {
	if types, ok := l.types[s]; ok {
		return types
	}
	l.types[s] = allTypes // ends cycles
	types := newLeaf(s).types
	for _, conjunct := range conjuncts(s) {
		types &= l.typesOf(conjunct)
	}
	for _, choice := range [][]*jsonschema.Schema{s.AnyOf, s.OneOf} {
		var union typeSet
		for _, branch := range choice {
			union |= l.typesOf(branch)
		}
		types &= cmp.Or(union, allTypes)
	}
	l.types[s] = types
	return types
}

// source finds a subschema in its document. A location is a URL whose fragment is a JSON pointer.
func (l *outliner) source(s *jsonschema.Schema) jsontree.Object {
	document, pointer, _ := strings.Cut(s.Location, "#")
	tree := l.documents[document]
	for _, token := range strings.Split(pointer, "/")[1:] {
		token, _ = url.PathUnescape(token)
		token = strings.ReplaceAll(strings.ReplaceAll(token, "~1", "/"), "~0", "~")
		list, _ := tree.([]any)
		object, _ := tree.(jsontree.Object)
		tree, _ = object.Get(token)
		if i, err := strconv.Atoi(token); err == nil && i >= 0 && i < len(list) {
			tree = list[i]
		}
	}
	object, _ := tree.(jsontree.Object)
	return object
}
