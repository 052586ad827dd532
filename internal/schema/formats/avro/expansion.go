package avro

import (
	"encoding/binary"
	"slices"

	"github.com/streambus/streambus/internal/schema/formats/jsontree"
	"github.com/streambus/streambus/internal/schema/formats/limit"
)

// A small value can expand without bound: nulls and records take no bytes, JSON repeats every field name, and an omitted field
// becomes its default. The functions here estimate the expanded size before the library builds it. They leave reporting of malformed
// values to the library.

var fixedWidths = map[kind]int64{"boolean": 1, "float": 4, "double": 8}

// binaryMeter walks Avro's binary encoding.
type binaryMeter struct {
	*limit.Budget
	data      []byte
	malformed bool
}

func (m *binaryMeter) long() int64 {
	value, size := binary.Varint(m.data)
	m.malformed = m.malformed || size <= 0
	m.skip(int64(size))
	return value
}

func (m *binaryMeter) skip(n int64) {
	if m.malformed = m.malformed || n < 0 || n > int64(len(m.data)); !m.malformed {
		m.data = m.data[n:]
	}
}

func (m *binaryMeter) walk(n *node, nameBytes int) {
	if m.malformed || !m.Spend(limit.ElementBytes+nameBytes) || !m.Enter() {
		return
	}
	defer m.Leave()
	switch n.kind {
	case "int", "long":
		m.long()
	case "bytes", "string":
		m.skip(m.long())
	case kindEnum:
		if i := m.long(); i >= 0 && i < int64(len(n.symbols)) {
			m.Spend(len(n.symbols[i]))
		}
	case kindUnion:
		if i := m.long(); i >= 0 && i < int64(len(n.branches)) {
			m.walk(n.branches[i], len(n.branches[i].name.String()))
		}
	case kindRecord:
		for _, f := range n.fields {
			m.walk(f.typ, len(f.name))
		}
	case kindArray, kindMap:
		m.blocks(n)
	default:
		m.skip(n.size + fixedWidths[n.kind])
	}
}

func (m *binaryMeter) blocks(n *node) {
	for count := m.long(); count != 0 && !m.malformed; count = m.long() {
		if count < 0 {
			count = -count
			m.long() // the block's size in bytes
		}
		for ; count > 0 && !m.malformed && m.Err() == nil; count-- {
			if n.kind == kindMap {
				m.skip(m.long())
			}
			m.walk(n.element, 0)
		}
	}
}

// meterJSON charges for a JSON value and the defaults that complete it.
func meterJSON(b *limit.Budget, n *node, value any) {
	text, _ := value.(string)
	if !b.Spend(limit.ElementBytes+len(text)+int(n.size)) || !b.Enter() {
		return
	}
	defer b.Leave()
	object, isObject := value.(jsontree.Object)
	switch {
	case n.kind == kindEnum:
		b.Spend(len(n.symbols)) // the library searches them linearly
	case n.kind == kindArray:
		items, _ := value.([]any)
		for _, item := range items {
			meterJSON(b, n.element, item)
		}
	case n.kind == kindMap:
		for _, m := range object {
			b.Spend(len(m.Key))
			meterJSON(b, n.element, m.Value)
		}
	case n.kind == kindRecord && isObject:
		meterRecord(b, n, object)
	case n.kind == kindUnion:
		b.Spend(len(n.branches))
		for _, branch := range n.branches { // charges for every branch that the value may mean
			if len(object) == 1 && slices.Contains([]string{string(branch.kind), branch.name.simple, branch.name.String()}, object[0].Key) {
				meterJSON(b, branch, object[0].Value)
			}
			if branch.kind == kindFixed || branch.kind == kindEnum || branch.kind == kindArray || isObject && (branch.kind == kindMap || branch.kind == kindRecord) {
				meterJSON(b, branch, value)
			}
			if branch.kind == kindMap && isObject && len(object) == 0 {
				break // any map accepts {}, so a later record's defaults do not apply
			}
		}
	}
}

func meterRecord(b *limit.Budget, n *node, object jsontree.Object) {
	b.Spend(len(object))
	given := make(map[string]any, len(object))
	for _, m := range object {
		given[m.Key] = m.Value
	}
	for _, f := range n.fields {
		b.Spend(len(f.aliases))
		found := false
		for _, key := range append([]string{f.name}, f.aliases...) {
			if value, ok := given[key]; ok {
				found = true
				delete(given, key)
				meterJSON(b, f.typ, value)
			}
		}
		if !found {
			meterJSON(b, f.typ, f.defaultValue)
		}
	}
}

// checkDefaults bounds all defaults together, because the library encodes them while it parses.
func checkDefaults(named map[name]*node) error {
	b := limit.NewValueBudget()
	for _, n := range named {
		for _, f := range n.fields {
			if f.hasDefault {
				meterJSON(b, f.typ, f.defaultValue)
			}
		}
	}
	if b.Err() != nil {
		return limit.Errorf("the defaults are recursive or too large once expanded")
	}
	return nil
}
