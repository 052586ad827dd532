package jsonschema

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/schema/formats/jsontree"
)

// repairer makes a document satisfy its meta-schema, which the library demands and other registries do not. It translates the forms of
// other drafts, and drops malformed keywords. The schema's text is not affected.
type repairer struct {
	draft4, draft2020 bool
	ids               map[string]bool
}

func repair(document map[string]any) {
	draft, _ := document["$schema"].(string)
	r := repairer{draft4: strings.Contains(draft, "draft-04"), draft2020: strings.Contains(draft, "2020-12"), ids: map[string]bool{}}
	if r.draft4 {
		delete(document, "$schema") // draft 7 also allows boolean schemas and empty lists
	}
	r.schema(document)
}

func is[T any](value any) bool {
	_, ok := value.(T)
	return ok
}

// schema returns true in place of a value that is not a schema.
func (r *repairer) schema(value any) any {
	object, ok := value.(map[string]any)
	if !ok {
		return value != false
	}
	r.translate(object)
	for _, key := range sortedKeys(object) {
		if object[key], ok = r.keyword(key, object[key]); !ok {
			delete(object, key)
		}
	}
	return object
}

func (r *repairer) translate(object map[string]any) {
	move := func(from, to string) {
		object[to] = object[from]
		delete(object, from)
	}
	if r.draft4 && is[string](object["id"]) {
		move("id", "$id")
	}
	if object["exclusiveMinimum"] == true {
		move("minimum", "exclusiveMinimum")
	}
	if object["exclusiveMaximum"] == true {
		move("maximum", "exclusiveMaximum")
	}
	if r.draft2020 && is[[]any](object["items"]) {
		move("items", "prefixItems")
		move("additionalItems", "items")
	}
}

func (r *repairer) keyword(key string, value any) (repaired any, keep bool) {
	list, isList := value.([]any)
	switch key {
	case "title", "description", "$comment", "examples", "deprecated", "readOnly", "writeOnly", "contentEncoding", "contentMediaType", "contentSchema":
		return nil, false
	case "$ref", "$schema", "format", "pattern":
		return value, is[string](value)
	case "$id":
		id, _ := value.(string)
		keep = id != "" && !r.ids[id] && !strings.Contains(id, "#/")
		r.ids[id] = true
		return value, keep
	case "uniqueItems":
		return value, is[bool](value)
	case "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum":
		return value, is[json.Number](value)
	case "multipleOf":
		number, _ := value.(json.Number)
		factor, _ := number.Float64() // zero unless it is a number
		return value, factor > 0
	case "minLength", "maxLength", "minItems", "maxItems", "minProperties", "maxProperties", "minContains", "maxContains":
		count, typ := canonicalValue(value)
		return value, typ == integers && count.(json.Number)[0] != '-'
	case "type":
		if !isList {
			list = []any{value}
		}
		list = distinctStrings(list)
		return list, len(list) > 0 && !slices.ContainsFunc(list, func(name any) bool { return typeNames[name.(string)] == 0 })
	case "enum":
		return distinct(list), len(list) > 0
	case "required":
		return distinctStrings(list), isList
	case "not", "if", "then", "else", "contains", "propertyNames", "additionalProperties", "additionalItems", "unevaluatedProperties", "unevaluatedItems":
		return r.schema(value), is[bool](value) || is[map[string]any](value)
	case "items", "prefixItems", "allOf", "anyOf", "oneOf":
		if key == "items" && !isList {
			return r.schema(value), true
		}
		for i := range list {
			list[i] = r.schema(list[i])
		}
		return list, len(list) > 0
	case "properties", "patternProperties", "definitions", "$defs", "dependentSchemas", "dependencies":
		members, ok := value.(map[string]any)
		for _, name := range sortedKeys(members) {
			if names, ok := members[name].([]any); ok && key == "dependencies" {
				members[name] = distinctStrings(names)
			} else {
				members[name] = r.schema(members[name])
			}
		}
		return members, ok
	}
	return value, true
}

func distinctStrings(list []any) []any {
	return distinct(slices.DeleteFunc(list, func(item any) bool { return !is[string](item) }))
}

func distinct(list []any) []any {
	seen := map[string]bool{}
	return slices.DeleteFunc(list, func(item any) bool {
		tree, _ := canonicalValue(item)
		text := jsontree.Print(jsontree.CanonicalNumbers(tree))
		repeated := seen[text]
		seen[text] = true
		return repeated
	})
}
