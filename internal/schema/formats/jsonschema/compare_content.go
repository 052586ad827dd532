package jsonschema

import (
	"cmp"
	"strconv"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// The content of an object or a tuple is open if undeclared members may have any value, closed if there can be none, and partially
// open if a schema constrains them.

// added checks a member that only the reader declares. Every schema in undeclared applies to it on the writer's side.
func (k *keywords) added(kind, name string, r *jsonschema.Schema, undeclared ...*jsonschema.Schema) {
	open := true
	for _, w := range undeclared {
		if k.accepts(r, w) {
			return
		}
		open = open && k.term(w).unconstrained()
	}
	if !open {
		k.reportf(kind+"_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", "the reader's %.100q rejects values that the writer allows for undeclared members", name)
	} else if !k.lenient {
		k.reportf(kind+"_ADDED_TO_OPEN_CONTENT_MODEL", "the reader constrains %.100q, for which the writer allows any value", name)
	}
}

// removed checks a member that only the writer declares. Every schema in undeclared applies to it on the reader's side.
func (k *keywords) removed(kind, name string, w *jsonschema.Schema, undeclared ...*jsonschema.Schema) {
	for _, r := range undeclared {
		switch {
		case k.accepts(r, w):
		case !k.term(r).impossible():
			k.reportf(kind+"_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", "the writer's %.100q does not match the reader's schema for undeclared members", name)
		case !k.lenient:
			k.reportf(kind+"_REMOVED_FROM_CLOSED_CONTENT_MODEL", "the reader does not allow the writer's %.100q", name)
		}
	}
}

func (k *keywords) undeclared(rule string, r, w *jsonschema.Schema) {
	if k.term(r).impossible() && !k.term(w).impossible() {
		k.reportf(rule, "only the writer allows undeclared members")
		return
	}
	k.found.Merge(k.schemas(r, w))
}

func (k *keywords) array() {
	r, w := k.r, k.w
	k.count("MIN_ITEMS", lower, r.MinItems, w.MinItems)
	k.count("MAX_ITEMS", upper, r.MaxItems, w.MaxItems)
	if r.UniqueItems && !w.UniqueItems {
		k.reportf("UNIQUE_ITEMS_ADDED", "only the reader requires unique items")
	}
	if r.Contains != nil {
		if w.Contains == nil || !k.accepts(r.Contains, w.Contains) || r.MaxContains != nil && !k.accepts(w.Contains, r.Contains) {
			k.reportf("CONTAINS_CHANGED", `the writer does not guarantee the reader's "contains"`)
		}
		k.count("MIN_CONTAINS", lower, cmp.Or(r.MinContains, new(1)), cmp.Or(w.MinContains, new(1)))
		k.count("MAX_CONTAINS", upper, r.MaxContains, w.MaxContains)
	}
	read, readRest := items(r.Schema)
	written, writtenRest := items(w.Schema)
	for i := range max(len(read), len(written)) {
		switch {
		case i >= len(written):
			k.added("ITEM", strconv.Itoa(i), read[i], writtenRest)
		case i >= len(read):
			k.removed("ITEM", strconv.Itoa(i), written[i], readRest)
		default:
			k.found.Merge(k.schemas(read[i], written[i]))
		}
	}
	k.undeclared("ADDITIONAL_ITEMS_REMOVED", readRest, writtenRest)
}

func (k *keywords) object() {
	r, w := k.r, k.w
	if !k.budget.Spend((r.objectKeywords() + w.objectKeywords()) * (1 + len(r.PatternProperties) + len(w.PatternProperties))) {
		return
	}
	k.count("MIN_PROPERTIES", lower, r.MinProperties, w.MinProperties)
	k.count("MAX_PROPERTIES", upper, r.MaxProperties, w.MaxProperties)
	for _, name := range missing(r.Required, w.Required) {
		if p := r.Properties[name]; p == nil || p.Default == nil && k.term(p).Default == nil {
			k.reportf("REQUIRED_ATTRIBUTE_ADDED", "the reader requires %.100q without a default, and the writer may omit it", name)
		}
	}
	for _, name := range sortedKeys(r.Properties) {
		if written := w.Properties[name]; written != nil {
			k.found.Merge(k.schemas(r.Properties[name], written))
		} else {
			k.added("PROPERTY", name, r.Properties[name], k.undeclaredProperty(w, name)...)
		}
	}
	for _, name := range sortedKeys(w.Properties) {
		if r.Properties[name] == nil {
			k.removed("PROPERTY", name, w.Properties[name], k.undeclaredProperty(r, name)...)
		}
	}
	k.patternProperties()
	k.undeclared("ADDITIONAL_PROPERTIES_REMOVED", additionalProperties(r.Schema), additionalProperties(w.Schema))
	k.found.Merge(k.schemas(r.PropertyNames, w.PropertyNames))
	k.dependencies()
}

// undeclaredProperty returns the schemas that apply to a name which is not in t's "properties".
func (k *keywords) undeclaredProperty(t *term, name string) (schemas []*jsonschema.Schema) {
	for p, s := range t.PatternProperties {
		if k.matches(p, name) {
			schemas = append(schemas, s)
		}
	}
	if schemas == nil {
		schemas = append(schemas, additionalProperties(t.Schema))
	}
	return schemas
}

func (k *keywords) matches(p jsonschema.Regexp, name string) bool {
	compiled, err := p.(*pattern).compiled()
	if err != nil {
		k.reportf("UNSUPPORTED_PATTERN", "cannot match the property %.100q against the pattern %.100s", name, p)
	}
	return err == nil && k.budget.Spend(p.(*pattern).steps(name)) && compiled.MatchString(name)
}

// patternProperties pairs patterns by their text and assumes that different patterns match different names.
func (k *keywords) patternProperties() {
	read, written := patternsByText(k.r), patternsByText(k.w)
	for _, text := range sortedKeys(read) {
		r := k.r.PatternProperties[read[text]]
		if p := written[text]; p != nil {
			k.found.Merge(k.schemas(r, k.w.PatternProperties[p]))
			continue
		}
		k.added("PROPERTY", text, r, additionalProperties(k.w.Schema))
		for _, name := range sortedKeys(k.w.Properties) {
			if k.matches(read[text], name) {
				k.found.Merge(k.schemas(r, k.w.Properties[name]))
			}
		}
	}
	for _, text := range sortedKeys(written) {
		if read[text] == nil {
			k.removed("PROPERTY", text, k.w.PatternProperties[written[text]], additionalProperties(k.r.Schema))
		}
	}
}

func patternsByText(t *term) map[string]jsonschema.Regexp {
	patterns := map[string]jsonschema.Regexp{}
	for p := range t.PatternProperties {
		patterns[p.String()] = p
	}
	return patterns
}

func (k *keywords) dependencies() {
	r, w := k.r.Schema, k.w.Schema
	readNames, writtenNames := dependencies(r, r.DependentRequired), dependencies(w, w.DependentRequired)
	for _, name := range sortedKeys(readNames) {
		k.budget.Spend(len(readNames[name]) + len(writtenNames[name]))
		for _, other := range missing(readNames[name], writtenNames[name]) {
			k.reportf("DEPENDENCY_ARRAY_EXTENDED", "only the reader requires %.100q together with %.100q", other, name)
		}
	}
	read, written := dependencies(r, r.DependentSchemas), dependencies(w, w.DependentSchemas)
	for _, name := range sortedKeys(read) {
		k.found.Merge(k.schemas(read[name], written[name]))
	}
}

// missing returns the names that are not in others.
func missing(names, others []string) (absent []string) {
	present := make(map[string]bool, len(others))
	for _, name := range others {
		present[name] = true
	}
	for _, name := range names {
		if !present[name] {
			absent = append(absent, name)
		}
	}
	return absent
}
