package avro

import (
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/internal/schema/formats/jsontree"
)

// omission selects the attributes that are hidden from twmb/avro, which rejects some that Java accepts.
type omission int

const (
	omitNothing     omission = iota
	omitUnvalidated          // logical types and other properties, aliases, and the defaults of referenced types
	omitAll                  // all defaults too
)

type printer struct {
	inline  bool // define referenced types
	shallow bool // define no nested named type
	sorted  bool
	omit    omission
	defined map[name]bool
}

func (s *Schema) print(p printer) string {
	p.defined = map[name]bool{}
	return jsontree.Print(p.tree(s.root, ""))
}

func shallowText(n *node) string {
	p := printer{shallow: true, sorted: true}
	return jsontree.Print(p.definition(n, ""))
}

// members builds a JSON object.
type members struct{ jsontree.Object }

func (m *members) add(key string, value any) {
	m.Object = append(m.Object, jsontree.Member{Key: key, Value: value})
}

func (m *members) addOptional(key string, value *string) {
	if value != nil {
		m.add(key, *value)
	}
}

func (p *printer) tree(n *node, space string) any {
	switch {
	case n.kind == kindUnion:
		branches := make([]any, len(n.branches))
		for i, branch := range n.branches {
			branches[i] = p.tree(branch, space)
		}
		return branches
	case n.name.simple != "":
		if p.shallow || p.defined[n.name] || n.referenced && !p.inline {
			if n.name.space == "" && space != "" && p.defined[name{space, n.name.simple}] {
				return "." + n.name.simple
			}
			return n.name.relativeTo(space)
		}
		p.defined[n.name] = true
		return p.definition(n, space)
	}
	var m members
	m.add("type", string(n.kind))
	if n.element != nil {
		m.add(elementKey[n.kind], p.tree(n.element, space))
	}
	p.addProperties(&m, n.properties)
	if len(m.Object) == 1 {
		return string(n.kind)
	}
	return m.Object
}

func (n name) relativeTo(space string) string {
	switch k := kind(n.simple); k {
	case kindRecord, kindEnum, kindFixed, kindArray, kindMap, kindUnion:
	default:
		if n.space == space && !slices.Contains(primitives, k) {
			return n.simple
		}
	}
	return n.String()
}

func (p *printer) definition(n *node, space string) jsontree.Object {
	var m members
	if n.isError {
		m.add("type", string(kindError))
	} else {
		m.add("type", string(n.kind))
	}
	m.add("name", n.name.simple)
	if n.name.space != space {
		m.add("namespace", n.name.space)
	}
	m.addOptional("doc", n.doc)
	switch n.kind {
	case kindRecord:
		fields := make([]any, len(n.fields))
		for i, f := range n.fields {
			fields[i] = p.field(f, n)
		}
		m.add("fields", fields)
	case kindEnum:
		m.add("symbols", jsonArray(n.symbols))
		if p.keepsDefaults(n) {
			m.addOptional("default", n.defaultSymbol)
		}
	case kindFixed:
		m.add("size", json.Number(strconv.FormatInt(n.size, 10)))
	}
	p.addProperties(&m, n.properties)
	aliases := make([]string, len(n.aliases))
	for i, alias := range n.aliases {
		aliases[i] = alias.relativeTo(n.name.space)
		if alias.space == "" && n.name.space != "" {
			aliases[i] = "." + alias.simple // Java drops the dot, which moves the alias into the type's namespace
		}
	}
	p.addAliases(&m, aliases)
	return m.Object
}

func (p *printer) field(f *field, record *node) jsontree.Object {
	var m members
	m.add("name", f.name)
	m.add("type", p.tree(f.typ, record.name.space))
	m.addOptional("doc", f.doc)
	if f.hasDefault && p.keepsDefaults(record) {
		m.add("default", p.literal(f.defaultValue))
	}
	if f.order != "" {
		m.add("order", f.order)
	}
	p.addAliases(&m, f.aliases)
	p.addProperties(&m, f.properties)
	return m.Object
}

func (p *printer) keepsDefaults(n *node) bool {
	return p.omit == omitNothing || p.omit == omitUnvalidated && !n.referenced
}

func (p *printer) addAliases(m *members, aliases []string) {
	if len(aliases) == 0 || p.omit != omitNothing {
		return
	}
	if p.sorted {
		aliases = slices.Sorted(slices.Values(aliases))
	}
	m.add("aliases", jsonArray(aliases))
}

func (p *printer) addProperties(m *members, properties jsontree.Object) {
	if len(properties) > 0 && p.omit == omitNothing {
		m.Object = append(m.Object, p.literal(properties).(jsontree.Object)...)
	}
}

// literal returns a default or a property with its numbers as Java prints them.
func (p *printer) literal(value any) any {
	if p.sorted {
		value = jsontree.Sorted(value)
	}
	return jsontree.Transform(value, func(v any) any {
		number, _ := v.(json.Number)
		if number == "-0" {
			return json.Number("0")
		}
		if strings.ContainsAny(string(number), ".eE") {
			if f, err := number.Float64(); err == nil {
				return javaDouble(f)
			}
		}
		return v
	})
}

// javaDouble formats a finite number as Double.toString does.
func javaDouble(f float64) json.Number {
	format := byte('E')
	if size := math.Abs(f); size == 0 || size >= 1e-3 && size < 1e7 {
		format = 'f'
	}
	digits, exponent, _ := strings.Cut(strconv.FormatFloat(f, format, -1, 64), "E")
	if !strings.Contains(digits, ".") {
		digits += ".0"
	}
	if n, err := strconv.Atoi(exponent); err == nil {
		digits += "E" + strconv.Itoa(n)
	}
	return json.Number(digits)
}

func jsonArray(list []string) []any {
	array := make([]any, len(list))
	for i, s := range list {
		array[i] = s
	}
	return array
}
