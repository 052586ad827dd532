package formats

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"
)

// avroGenerator writes a valid schema. Each choice depends only on the seed and the element's path, so two generators with the same
// seed write the same schema, except for the choices that mutate overrides.
type avroGenerator struct {
	seed    int
	mutate  *rand.Rand
	rarity  int
	defined []string
}

func (g *avroGenerator) choose(path string, n int) int {
	if g.mutate != nil && g.mutate.IntN(g.rarity) == 0 {
		return g.mutate.IntN(n)
	}
	h := fnv.New64a()
	h.Write([]byte(path))
	return rand.New(rand.NewPCG(uint64(g.seed), h.Sum64())).IntN(n)
}

func (g *avroGenerator) pick(path string, options ...string) string {
	return options[g.choose(path, len(options))]
}

func (g *avroGenerator) annotations(path string) string {
	return g.pick(path+"?", "", "", `"doc": "é<\n\u001f\"\/", `, `"z": [1.50, 1e7, 2E-4, -0, 1234567890123456789], "a": {"y": null, "x": true}, `)
}

// generatedType has a key that is unique within a union, and a valid default if one is known.
type generatedType struct{ text, key, value string }

var generatedPrimitives = []generatedType{
	{`"null"`, "null", `null`}, {`"boolean"`, "boolean", `true`}, {`"int"`, "int", `1`}, {`{"type": "long"}`, "long", `-2`},
	{`"float"`, "float", `1.50`}, {`"double"`, "double", `3`}, {`"bytes"`, "bytes", `"\u00ff"`}, {`"string"`, "string", `""`},
	{`{"logicalType": "date", "type": "int"}`, "int", `0`},
	{`{"type": "long", "logicalType": "timestamp-millis"}`, "long", `0`},
	{`{"type": "string", "logicalType": "uuid", "doc": "x"}`, "string", ``},
	{`{"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2}`, "bytes", ``},
	{`{"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}`, "bytes", ``},
	{`{"type": "bytes", "logicalType": "decimal", "precision": 9}`, "bytes", ``},
	{`{"type": "bytes", "logicalType": "decimal", "precision": 2, "scale": 5}`, "bytes", ``},
}

func (g *avroGenerator) typ(path, space string, inUnion bool) generatedType {
	kind := g.pick(path, "record", "record", "record", "union", "union", "array", "map", "enum", "fixed", "use", "", "", "")
	switch {
	case kind == "use" && len(g.defined) > 0:
		name := g.defined[g.choose(path+"@", len(g.defined))]
		if space == "" || strings.Contains(name, ".") { // a namespace hides the names without one
			return generatedType{`"` + name + `"`, name, ""}
		}
	case kind == "enum" || kind == "fixed":
		return g.named(kind, path, space)
	case len(path) > 3:
	case kind == "record":
		return g.named(kind, path, space)
	case kind == "array":
		return generatedType{`{` + g.annotations(path) + `"type": "array", "items": ` + g.typ(path+"i", space, false).text + `}`, kind, `[]`}
	case kind == "map":
		return generatedType{`{"values": ` + g.typ(path+"v", space, false).text + `, "type": "map"}`, kind, `{}`}
	case kind == "union" && !inUnion:
		var texts, keys, values []string
		for i := range 1 + g.choose(path+"#", 4) {
			before := len(g.defined)
			branch := g.typ(fmt.Sprint(path, i), space, true)
			if slices.Contains(keys, branch.key) {
				g.defined = g.defined[:before]
				continue
			}
			if branch.key == "map" && len(texts) > 0 {
				branch.value = "" // Java crashes when it tries {} on an earlier branch that is a recursive record
			}
			texts = append(texts, branch.text)
			keys = append(keys, branch.key)
			values = append(values, branch.value)
		}
		if len(texts) == 1 && g.choose(path+"[", 2) == 0 {
			return generatedType{texts[0], keys[0], values[0]}
		}
		return generatedType{"[" + strings.Join(texts, ", ") + "]", kind, values[g.choose(path+"=", len(values))]}
	}
	return generatedPrimitives[g.choose(path+"!", len(generatedPrimitives))]
}

func (g *avroGenerator) named(kind, path, space string) generatedType {
	name := g.pick(path+"$", "A", "A", "B") + path
	text := fmt.Sprintf(`"name": %q`, name)
	switch choice := g.pick(path+".", "inherit", "inherit", "", "n", "n.m"); choice {
	case "n.m":
		space = choice
		text = fmt.Sprintf(`"name": "n.m.%s", "namespace": "ignored"`, name)
	case "", "n":
		space = choice
		text += fmt.Sprintf(`, "namespace": %q`, space)
	}
	text = "{" + g.annotations(path) + text + g.pick(path+"~", "", `, "aliases": ["B`+path+`", "A`+path+`"]`, `, "aliases": ["n.A`+path+`"]`)
	text += fmt.Sprintf(`, "type": %q, `, kind)
	full := strings.TrimPrefix(space+"."+name, ".")
	g.defined = append(g.defined, full)
	switch kind {
	case "enum":
		symbols := g.pick(path+"#", `["X"]`, `["X", "Y"]`, `["Z", "Y", "X"]`)
		return generatedType{text + g.pick(path+"=", "", "", `"default": "X", `) + `"symbols": ` + symbols + "}", full, `"X"`}
	case "fixed":
		decimal := g.pick(path+"=", "", `"logicalType": "decimal", "precision": 3, `, `"logicalType": "decimal", "precision": 5, "scale": 1, `)
		return generatedType{text + decimal + `"size": ` + g.pick(path+"#", "2", "4") + "}", full, ""}
	}
	var fields []string
	for _, letter := range []string{"a", "b", "c", "d"} {
		at := path + letter
		name := g.pick(at+":", letter, letter, letter+"2", "")
		if name == "" {
			continue
		}
		typ := g.typ(at, space, false)
		field := fmt.Sprintf(`{%s"type": %s, "name": %q`, g.annotations(at+":"), typ.text, name)
		if typ.value != "" && g.choose(at+":=", 3) > 0 {
			field += `, "default": ` + typ.value
		}
		alias := letter
		if name == letter {
			alias += "2"
		}
		field += g.pick(at+":~", "", `, "order": "ascending"`, `, "order": "descending"`, `, "aliases": ["z", "`+alias+`"]`)
		fields = append(fields, field+"}")
	}
	return generatedType{text + `"fields": [` + strings.Join(fields, ", ") + "]}", full, ""}
}

// avroPairs returns distinct lines of two different schemas, among them all pairs of primitives.
func avroPairs(n int) (lines []string) {
	seen := map[string]bool{}
	add := func(a, b generatedType) {
		if line := a.text + "\t" + b.text; a.text != b.text && !seen[line] {
			seen[line] = true
			lines = append(lines, line)
		}
	}
	for i, a := range generatedPrimitives {
		for _, b := range generatedPrimitives[:i] {
			add(a, b)
		}
	}
	record := func(fields string) generatedType {
		return generatedType{text: `{"type": "record", "name": "R", "fields": [{"type": "int", ` + fields + `}]}`}
	}
	for _, ambiguous := range []string{`"name": "a", "aliases": ["a"]`, `"name": "a", "aliases": ["b"]`, `"name": "c", "aliases": ["a", "b"]`} {
		add(record(ambiguous), record(`"name": "a"}, {"type": "int", "name": "b"`))
	}
	for seed := 0; len(lines) < n; seed++ {
		mutant := avroGenerator{seed: seed, mutate: rand.New(rand.NewPCG(1, uint64(seed))), rarity: 4 + seed%30}
		add((&avroGenerator{seed: seed}).typ("_", "", false), mutant.typ("_", "", false))
	}
	return lines
}
