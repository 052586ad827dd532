// Package jsonschema parses, prints and compares JSON Schemas of drafts 4 to 2020-12, and validates values. The library
// santhosh-tekuri/jsonschema compiles them through the loader in load.go, so a $ref reaches the schema's references and never a file
// or the network. compare.go explains the compatibility check.
package jsonschema

import (
	"errors"
	"sync"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/streambus/streambus/internal/schema/formats/jsontree"
	"github.com/streambus/streambus/internal/schema/formats/limit"
)

// Schema is a JSON Schema with its references. It is safe for concurrent use.
type Schema struct {
	tree      any
	compiled  func() (*jsonschema.Schema, error)
	documents map[string]any // the trees that compiled has loaded, by URL

	validating sync.Mutex
	stepsLeft  int // of the running validation
}

// Parse parses text. references maps names to texts. If lenient is set, the schema is compiled on first use, and need not satisfy its
// meta-schema. References never need to.
func Parse(text string, references map[string]string, maxDepth int, lenient bool) (*Schema, error) {
	tree, err := jsontree.Parse(text, maxDepth)
	if err != nil {
		return nil, err
	}
	s := &Schema{tree: tree, documents: map[string]any{}}
	s.compiled = sync.OnceValues(func() (*jsonschema.Schema, error) {
		root, err := s.compile(tree, references, maxDepth, repairs{})
		if err != nil && !errors.Is(err, limit.ErrExceeded) && (lenient || len(references) > 0) {
			root, err = s.compile(tree, references, maxDepth, repairs{root: lenient, references: true})
		}
		if err == nil {
			s.meter(root, map[*jsonschema.Schema]bool{})
		}
		return root, err
	})
	if !lenient {
		if _, err := s.compiled(); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// Canonical is compact JSON with keys in the given order.
func (s *Schema) Canonical() string { return jsontree.Print(s.tree) }

// Normalized is compact JSON with sorted keys.
func (s *Schema) Normalized() string { return jsontree.Print(jsontree.Sorted(s.tree)) }

// Name is the schema's title, or empty.
func (s *Schema) Name() string { return keyword(s.tree, "title") }

// Identity returns Canonical and Normalized with one spelling for each number.
func (s *Schema) Identity() (canonical, normalized string) {
	tree := jsontree.CanonicalNumbers(s.tree)
	return jsontree.Print(tree), jsontree.Print(jsontree.Sorted(tree))
}

// Fields returns the names of the outermost properties.
func (s *Schema) Fields() (names []string) {
	object, _ := s.tree.(jsontree.Object)
	properties, _ := jsontree.Lookup[jsontree.Object](object, "properties")
	for _, m := range properties {
		names = append(names, m.Key)
	}
	return names
}

// Prepare compiles the schema.
func (s *Schema) Prepare() error {
	_, err := s.compiled()
	return err
}

func keyword(tree any, key string) string {
	object, _ := tree.(jsontree.Object)
	value, _ := jsontree.Lookup[string](object, key)
	return value
}
