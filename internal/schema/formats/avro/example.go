package avro

import (
	"encoding/json"
	"strings"

	"github.com/streambus/streambus/internal/schema/formats/jsontree"
	"github.com/streambus/streambus/internal/schema/formats/limit"
)

// logicalExamples are the start of the year 2026, in the unit of each logical type.
var logicalExamples = map[string]json.Number{
	"date": "20454", "timestamp-millis": "1767225600000", "timestamp-micros": "1767225600000000", "timestamp-nanos": "1767225600000000000",
	"local-timestamp-millis": "1767225600000", "local-timestamp-micros": "1767225600000000", "local-timestamp-nanos": "1767225600000000000",
}

// Example returns a value with every field, in the form of Editable. It returns nil if the value would be too large, or infinite.
func Example(s *Schema) []byte {
	g := exampleGenerator{Budget: limit.NewExampleBudget(), decimals: s.convertsDecimals(), open: map[*node]bool{}}
	value, ok := g.value(s.root)
	if !ok || g.Err() != nil {
		return nil
	}
	return []byte(jsontree.Print(value))
}

type exampleGenerator struct {
	*limit.Budget
	decimals bool
	open     map[*node]bool // the records that enclose the current value
}

// value fails if the type needs a record that encloses it.
func (g *exampleGenerator) value(n *node) (any, bool) {
	if g.open[n] || !g.Spend(limit.ElementBytes+int(n.size)) {
		return nil, false
	}
	switch n.kind {
	case kindRecord:
		return g.record(n)
	case kindUnion:
		return g.union(n)
	case kindArray:
		if element, ok := g.value(n.element); ok {
			return []any{element}, true
		}
		return []any{}, true
	case kindMap:
		if element, ok := g.value(n.element); ok {
			return jsontree.Object{{Key: "key", Value: element}}, true
		}
		return jsontree.Object{}, true
	case kindEnum:
		if len(n.symbols) == 0 {
			return nil, false
		}
		return n.symbols[0], g.Spend(len(n.symbols[0]))
	}
	return g.scalar(n), true
}

func (g *exampleGenerator) record(n *node) (any, bool) {
	g.open[n] = true
	defer delete(g.open, n)
	var record members
	for _, f := range n.fields {
		value, ok := g.value(f.typ)
		if !ok || !g.Spend(len(f.name)) {
			return nil, false
		}
		record.add(f.name, value)
	}
	return record.Object, true
}

// union prefers a branch other than null, because that shows more.
func (g *exampleGenerator) union(n *node) (value any, nullable bool) {
	for _, branch := range n.branches {
		if branch.kind == "null" {
			nullable = true
			continue
		}
		if value, ok := g.value(branch); ok {
			return jsontree.Object{{Key: branch.tag(), Value: value}}, g.Spend(len(branch.tag()))
		}
	}
	return nil, nullable
}

func (g *exampleGenerator) scalar(n *node) any {
	if n.isDecimal() && g.decimals {
		g.Spend(n.intProperty("scale"))
		return decimalNumber(n, "\x00")
	}
	switch n.kind {
	case "null":
		return nil
	case "boolean":
		return false
	case "float", "double":
		return json.Number("0.0")
	case "int", "long":
		if example, ok := logicalExamples[n.logicalType()]; ok && (n.kind == "int") == (n.logicalType() == "date") {
			return example
		}
		return json.Number("0")
	case "string":
		if n.logicalType() == "uuid" {
			return "00000000-0000-0000-0000-000000000000"
		}
		return "text"
	case kindFixed:
		return strings.Repeat("\x00", int(n.size))
	}
	if n.logicalType() == "big-decimal" && g.decimals {
		return json.Number("0")
	}
	return "\x00"
}
