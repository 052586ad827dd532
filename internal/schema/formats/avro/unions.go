package avro

// In JSON, a union's value is bare, or tagged with the full or the simple name of a branch. A bare object belongs to the first record or
// map. The library knows no simple names and picks the record that an object resembles most, so Encode gives it explicit tags.

import (
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/streambus/streambus/internal/schema/formats/jsontree"
)

// tagUnions adds full tags to a JSON value of type n wherever the library would choose another branch, or none. It modifies the value.
func tagUnions(n *node, value any) (tagged any, changed bool) {
	tagged = transform(n, value, func(n *node, value any) any {
		object, ok := value.(jsontree.Object)
		if !ok || n.kind != kindUnion {
			return value
		}
		if branch := n.taggedBranch(object); branch != nil {
			changed = changed || object[0].Key != branch.tag()
			object[0].Key = branch.tag()
			return object
		}
		first := slices.IndexFunc(n.branches, (*node).isObject)
		if first < 0 || !slices.ContainsFunc(n.branches[first+1:], (*node).isObject) {
			return object
		}
		changed = true
		return jsontree.Object{{Key: n.branches[first].tag(), Value: object}}
	})
	return tagged, changed
}

// transform replaces each part of a JSON value of type n with the result of f, innermost first. It modifies the value.
func transform(n *node, value any, f func(*node, any) any) any {
	object, _ := value.(jsontree.Object)
	switch n.kind {
	case kindUnion:
		if branch := n.taggedBranch(object); branch != nil {
			object[0].Value = transform(branch, object[0].Value, f)
		} else if i := slices.IndexFunc(n.branches, func(branch *node) bool { return branch.hasShapeOf(value) }); i >= 0 {
			value = transform(n.branches[i], value, f)
		}
	case kindArray:
		items, _ := value.([]any)
		for i := range items {
			items[i] = transform(n.element, items[i], f)
		}
	case kindMap:
		for i, m := range object {
			object[i].Value = transform(n.element, m.Value, f)
		}
	case kindRecord:
		for i, m := range object {
			if field := n.fieldFor(m.Key); field != nil {
				object[i].Value = transform(field.typ, m.Value, f)
			}
		}
	}
	return f(n, value)
}

// fieldFor returns the field of a record that has a name or alias, or nil.
func (n *node) fieldFor(key string) *field {
	if f := n.fieldsByName[key]; f != nil {
		return f
	}
	if i := slices.IndexFunc(n.fields, func(f *field) bool { return slices.Contains(f.aliases, key) }); i >= 0 {
		return n.fields[i]
	}
	return nil
}

// taggedBranch returns the branch of a union that an object's only key names. It returns nil if the object is a bare value.
func (n *node) taggedBranch(object jsontree.Object) *node {
	if len(object) != 1 {
		return nil
	}
	key, value := object[0].Key, object[0].Value
	var named []*node
	for _, branch := range n.branches {
		if branch.tag() == key {
			named = []*node{branch}
			break
		}
		logical := branch.logicalType()
		if (key != "" && key == branch.name.simple) || (logical != "" && key == string(branch.kind)+"."+logical) {
			named = append(named, branch)
		}
	}
	if len(named) != 1 {
		return nil
	}
	// The key may also be a field of a bare record, or a key of a bare map, which must not be replaced with a full tag.
	if branch := named[0]; branch.mayBeTagOf(value) || !slices.ContainsFunc(n.branches, (*node).isObject) {
		return branch
	}
	return nil
}

// mayBeTagOf reports whether a branch can hold the value after its name. The library checks the range of a number or a date.
func (n *node) mayBeTagOf(value any) bool {
	isNumeric := n.kind == "int" || n.kind == "long" || n.kind == "float" || n.kind == "double"
	switch v := value.(type) {
	case nil:
		return n.kind == "null" || n.kind == "float" || n.kind == "double" // checkFinite rejects a null float
	case bool:
		return n.kind == "boolean"
	case json.Number:
		return isNumeric || n.isDecimal() || n.logicalType() == "big-decimal"
	case string:
		if n.kind == kindFixed { // a character for each byte
			return int64(utf8.RuneCountInString(v)) == n.size && !strings.ContainsFunc(v, func(r rune) bool { return r > 0xff })
		}
		return isNumeric || n.hasShapeOf(v)
	}
	return n.hasShapeOf(value)
}

// hasShapeOf reports whether a string, array or object may be a value of the type. It does not look at nested values.
func (n *node) hasShapeOf(value any) bool {
	switch v := value.(type) {
	case string:
		return n.kind == "string" || n.kind == "bytes" || n.isDecimal() || slices.Contains(n.symbols, v)
	case []any:
		return n.kind == kindArray
	case jsontree.Object:
		return n.isObject()
	}
	return false
}

func (n *node) isObject() bool { return n.kind == kindMap || n.kind == kindRecord }

// tag names a type as the branch of a union.
func (n *node) tag() string {
	if n.name.simple != "" {
		return n.name.String()
	}
	return string(n.kind)
}
