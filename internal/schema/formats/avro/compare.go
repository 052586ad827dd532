package avro

import (
	"slices"

	"github.com/streambus/streambus/internal/schema/formats/diff"
	"github.com/streambus/streambus/internal/schema/formats/limit"
)

// promotions lists the writer's types that each reader's type accepts besides its own.
var promotions = map[kind][]kind{
	"long":   {"int"},
	"float":  {"int", "long"},
	"double": {"int", "long", "float"},
	"bytes":  {"string"},
	"string": {"bytes"},
}

// Compare applies the specification's schema resolution, as Java's SchemaCompatibility does. Logical types are ignored.
//
// Java throws an exception for an ambiguous field alias, even against a union branch of another name that it would never select.
// Here that is an incompatibility only between records that match.
func Compare(reader, writer *Schema, budget *limit.Budget) diff.List {
	c := comparison{budget: budget, results: map[[2]*node]diff.List{}}
	return c.compare(reader.root, writer.root, "/")
}

type comparison struct {
	budget *limit.Budget
	// results has the pairs of named types. A pair that is still being compared counts as compatible, which ends recursion.
	results map[[2]*node]diff.List
}

func (n *node) String() string {
	if n.name.simple == "" {
		return string(n.kind)
	}
	return string(n.kind) + " " + n.name.String()
}

func (c *comparison) compare(r, w *node, path string) (found diff.List) {
	if !c.budget.Enter() {
		return nil
	}
	defer c.budget.Leave()
	switch {
	case w.kind == kindUnion:
		for _, branch := range w.branches {
			found.Merge(c.compare(r, branch, path))
		}
	case r.kind == kindUnion:
		return c.anyBranch(r, w, path)
	case !readsKind(r, w):
		found.Addf("TYPE_MISMATCH", path, "the reader's %s cannot read the writer's %s", r, w)
	case r.element != nil:
		return c.compare(r.element, w.element, path)
	case !c.readsName(r, w):
		found.Addf("NAME_MISMATCH", path, "the reader's %s has no alias for the writer's %s", r, w)
	case r.name.simple != "":
		pair := [2]*node{r, w}
		if _, known := c.results[pair]; !known {
			c.results[pair] = nil
			c.results[pair] = c.definitions(r, w)
		}
		return c.results[pair]
	}
	return found
}

func readsKind(r, w *node) bool {
	return r.kind == w.kind || slices.Contains(promotions[r.kind], w.kind)
}

func (c *comparison) readsName(r, w *node) bool {
	return r.name.simple == w.name.simple || c.budget.Spend(len(r.aliases)) && slices.Contains(r.aliases, w.name)
}

func (c *comparison) anyBranch(union, w *node, path string) diff.List {
	var causes diff.List
	for _, branch := range union.branches {
		if !c.budget.Spend(1) {
			return nil
		}
		if readsKind(branch, w) && c.readsName(branch, w) {
			if causes = c.compare(branch, w, path); len(causes) == 0 {
				return nil
			}
		}
	}
	found := diff.New("MISSING_UNION_BRANCH", path, "no branch of the reader's union reads the writer's %s", w)
	found.Merge(causes)
	return found
}

func (c *comparison) definitions(r, w *node) (found diff.List) {
	path := r.name.String()
	if r.size != w.size {
		found.Addf("FIXED_SIZE_MISMATCH", path, "the reader has %d bytes, the writer %d", r.size, w.size)
	}
	if r.kind == kindEnum && c.budget.Spend(len(r.symbols)+len(w.symbols)) {
		known := make(map[string]bool, len(r.symbols))
		for _, symbol := range r.symbols {
			known[symbol] = true
		}
		hasDefault := r.defaultSymbol != nil && known[*r.defaultSymbol]
		for _, symbol := range w.symbols {
			if !known[symbol] && !hasDefault {
				found.Addf("MISSING_ENUM_SYMBOLS", path, "the reader's enum has neither the symbol %.100s nor a default", symbol)
			}
		}
	}
	for _, f := range r.fields {
		if !c.budget.Spend(1 + len(f.aliases)) {
			return nil
		}
		found.Merge(c.field(f, w, path+"."+f.name))
	}
	return found
}

func (c *comparison) field(f *field, writer *node, path string) diff.List {
	match := writer.fieldsByName[f.name]
	for _, alias := range f.aliases {
		other := writer.fieldsByName[alias]
		if match == nil {
			match = other
		} else if other != nil { // Java also rejects an alias that repeats the field's own name
			return diff.New("AMBIGUOUS_FIELD_ALIAS", path, "the reader's field matches the writer's field %s and, by an alias, %s too", match.name, other.name)
		}
	}
	switch {
	case match != nil:
		return c.compare(f.typ, match.typ, path)
	case f.hasDefault:
		return nil
	}
	return diff.New("READER_FIELD_MISSING_DEFAULT_VALUE", path, "the reader's field has no default, and the writer lacks it")
}
