package jsonschema

import (
	"strings"

	"github.com/streambus/streambus/internal/schema/formats/jsontree"
	"github.com/streambus/streambus/internal/schema/formats/limit"
)

// The library's compile time is the number of subschemas times each of the next four quantities: it searches a list of paths for
// every subschema, scans all resources, and copies its index for a $ref that points outside the draft's own keywords.
const (
	maxSubschemas     = 10_000
	maxTotalPathBytes = 2 << 20
	maxResources      = 1000
	maxRefTargets     = 2000

	maxPathBytes           = 4 * limit.NameBytes
	maxPatternBytes        = 16 << 10
	maxPatternInstructions = 1_000_000 // about 40 MB when all patterns are compiled
)

// usage adds up what a schema and its references need from the library. Any object or boolean counts as a subschema, because a $ref
// can make it one.
type usage struct {
	subschemas, pathBytes, resources, instructions int
	refTargets                                     map[refTarget]bool
}

type refTarget struct {
	base int // the number of the enclosing document or subschema with an $id
	ref  string
}

func (u *usage) addDocument(tree any, location string) error {
	return u.add(tree, len(location), u.subschemas+1)
}

func (u *usage) add(tree any, pathBytes, base int) (err error) {
	switch v := tree.(type) {
	case bool:
		return u.addSubschema(pathBytes)
	case []any:
		for i := 0; i < len(v) && err == nil; i++ {
			err = u.add(v[i], pathBytes+2, base)
		}
	case jsontree.Object:
		if id, _, _ := strings.Cut(declaredID(v), "#"); id != "" {
			if base != u.subschemas+1 { // not the document's root
				u.resources++
			}
			base = u.subschemas + 1
			pathBytes += len(id)
		}
		for _, key := range []string{"$ref", "$dynamicRef", "$recursiveRef"} {
			if ref := keyword(v, key); ref != "" {
				u.refTargets[refTarget{base, ref}] = true
			}
		}
		if err = u.addSubschema(pathBytes); err == nil {
			err = u.addPatterns(v)
		}
		for i := 0; i < len(v) && err == nil; i++ {
			err = u.add(v[i].Value, pathBytes+1+len(v[i].Key), base)
			for n := malformedValues(v[i]); n > 0 && err == nil; n-- {
				err = u.addSubschema(pathBytes)
			}
		}
	}
	return err
}

// malformedValues counts the values of a keyword that should be subschemas or names, but are not. They count as subschemas, because the
// library collects all violations of the meta-schema, with up to several kilobytes for each.
func malformedValues(m jsontree.Member) (n int) {
	list, _ := m.Value.([]any)
	switch m.Key {
	case "type":
		return max(0, len(list)-len(typeNames))
	case "required":
		return countInvalid(is[string], list...)
	case "items", "prefixItems", "allOf", "anyOf", "oneOf", "not", "if", "then", "else", "contains", "contentSchema", "propertyNames",
		"additionalProperties", "additionalItems", "unevaluatedProperties", "unevaluatedItems":
		if len(list) == 0 {
			return countInvalid(isSubschema, m.Value)
		}
		return countInvalid(isSubschema, list...)
	case "properties", "patternProperties", "definitions", "$defs", "dependentSchemas", "dependencies", "dependentRequired", "$vocabulary":
		members, _ := m.Value.(jsontree.Object)
		for _, member := range members {
			names, _ := member.Value.([]any)
			n += countInvalid(isSubschema, member.Value) + countInvalid(is[string], names...)
		}
	}
	return n
}

func isSubschema(value any) bool { return is[bool](value) || is[jsontree.Object](value) }

func countInvalid(valid func(any) bool, values ...any) (n int) {
	for _, value := range values {
		if !valid(value) {
			n++
		}
	}
	return n
}

func (u *usage) addSubschema(pathBytes int) error {
	u.subschemas++
	u.pathBytes += pathBytes
	switch {
	case u.subschemas > maxSubschemas:
		return limit.Errorf("more than %d subschemas", maxSubschemas)
	case pathBytes > maxPathBytes:
		return limit.Errorf("a subschema's path has more than %d bytes", maxPathBytes)
	case u.pathBytes > maxTotalPathBytes:
		return limit.Errorf("the paths of all subschemas have more than %d bytes", maxTotalPathBytes)
	case u.resources > maxResources:
		return limit.Errorf("more than %d subschemas with a URL as $id", maxResources)
	case len(u.refTargets) > maxRefTargets:
		return limit.Errorf("more than %d distinct $ref values", maxRefTargets)
	}
	return nil
}

func (u *usage) addPatterns(schema jsontree.Object) error {
	var texts []string
	if text := keyword(schema, "pattern"); text != "" {
		texts = append(texts, text)
	}
	properties, _ := jsontree.Lookup[jsontree.Object](schema, "patternProperties")
	for _, m := range properties {
		texts = append(texts, m.Key)
	}
	for _, text := range texts {
		if len(text) > maxPatternBytes {
			return errLongPattern
		}
		if p, err := parsePattern(text, nil); err == nil { // the library reports an invalid one
			u.instructions += p.instructions
		}
		if u.instructions > maxPatternInstructions {
			return limit.Errorf("the patterns compile to more than %d instructions", maxPatternInstructions)
		}
	}
	return nil
}
