package evolutiontest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// kind is a structured type, or the name of a scalar.
type kind string

const (
	structKind kind = "struct"
	listKind   kind = "list"
	mapKind    kind = "map"
	unionKind  kind = "union"
)

// typ is a type in any format.
type typ struct {
	kind   kind
	name   string  // of a struct
	open   bool    // a JSON object allows undeclared properties
	fields []field // of a struct
	items  []*typ  // the element of a list or map, or the branches of a union
}

type field struct {
	identity    int // survives the renames that a schema can express
	name, alias string
	number      int
	optional    bool
	oneof       bool
	typ         *typ
}

func (t *typ) clone() *typ {
	c := *t
	c.fields = slices.Clone(t.fields)
	for i, f := range c.fields {
		c.fields[i].typ = f.typ.clone()
	}
	c.items = nil
	for _, item := range t.items {
		c.items = append(c.items, item.clone())
	}
	return &c
}

func (t *typ) structs() (all []*typ) {
	if t.kind == structKind {
		all = append(all, t)
	}
	for _, f := range t.fields {
		all = append(all, f.typ.structs()...)
	}
	for _, item := range t.items {
		all = append(all, item.structs()...)
	}
	return all
}

// generator makes the schemas of one subject. It has few names and numbers, so that they are often reused.
type generator struct {
	*rand.Rand
	format
	last  int             // identity, struct name or value
	avoid map[string]bool // names that a new field must not have
}

func choose[T any](g *generator, options ...T) T { return options[g.IntN(len(options))] }

func (g *generator) next() int {
	g.last++
	return g.last
}

func (g *generator) newScalar() *typ { return &typ{kind: choose(g, g.scalars()...).kind} }

func (g *generator) newStruct(size int) *typ {
	t := &typ{kind: structKind, name: fmt.Sprint("S", g.next()), open: g.IntN(3) == 0}
	for range size {
		g.addField(t)
	}
	return t
}

func (g *generator) newType() *typ {
	t := g.newScalar()
	if g.IntN(6) == 0 {
		t = g.newStruct(1 + g.IntN(2))
	}
	if g.IntN(5) == 0 {
		t = &typ{kind: choose(g, listKind, mapKind), items: []*typ{t}}
	}
	return t
}

func (g *generator) isFree(t *typ, name string) bool {
	return !g.avoid[name] && !slices.ContainsFunc(t.fields, func(f field) bool { return f.name == name })
}

func (g *generator) freeName(t *typ) string {
	if name := choose(g, "a", "b", "c", "d", "id", "ID", "offset", "value", "element", "_kafka", "_key"); g.isFree(t, name) {
		return name
	}
	return fmt.Sprint("f", g.next())
}

func freeNumber(t *typ) int {
	number := 1
	for slices.ContainsFunc(t.fields, func(f field) bool { return f.number == number }) {
		number++
	}
	return number
}

func (g *generator) addField(t *typ) {
	t.fields = append(t.fields, field{identity: g.next(), name: g.freeName(t), number: freeNumber(t), optional: g.IntN(4) > 0, typ: g.newType()})
}

func (g *generator) rename(f *field, name string) {
	f.alias = ""
	if g.IntN(4) > 0 {
		f.alias = f.name
	}
	if !g.followsRename(*f) {
		f.identity = g.next()
	}
	f.name = name
}

// mutation changes a struct at its field f. The result may be unchanged, or invalid in the format.
type mutation struct {
	name  string
	apply func(g *generator, t *typ, f *field)
}

var mutations = []mutation{
	{"add", func(g *generator, t *typ, _ *field) { g.addField(t) }},
	{"drop", func(g *generator, t *typ, f *field) {
		if dropped := f.identity; len(t.fields) > 1 {
			t.fields = slices.DeleteFunc(t.fields, func(f field) bool { return f.identity == dropped })
		}
	}},
	{"rename", func(g *generator, t *typ, f *field) { g.rename(f, g.freeName(t)) }},
	{"case", func(g *generator, t *typ, f *field) {
		if name := choose(g, strings.ToUpper, strings.ToLower)(f.name); g.isFree(t, name) {
			g.rename(f, name)
		}
	}},
	{"type", func(g *generator, _ *typ, f *field) {
		t := f.typ
		for len(t.items) > 0 {
			t = choose(g, t.items...)
		}
		*t = *g.newScalar()
	}},
	{"number", func(g *generator, t *typ, f *field) {
		f.number = freeNumber(t)
		if g.IntN(2) == 0 { // by position, as in a generated schema
			g.Shuffle(len(t.fields), func(i, j int) { t.fields[i], t.fields[j] = t.fields[j], t.fields[i] })
			for i := range t.fields {
				t.fields[i].number = i + 1
			}
		}
	}},
	{"union", func(g *generator, _ *typ, f *field) { g.changeBranches(f) }},
	{"nesting", func(g *generator, _ *typ, f *field) {
		switch t := f.typ; {
		case len(t.items) == 1:
			f.typ = t.items[0]
		case t.kind == structKind && g.IntN(2) == 0:
			f.typ = t.fields[0].typ
		case g.IntN(3) == 0:
			f.typ = g.newStruct(1)
			f.typ.fields[0].typ = t
		default:
			f.typ = &typ{kind: choose(g, listKind, mapKind), items: []*typ{t}}
		}
	}},
}

func (g *generator) changeBranches(f *field) {
	switch t := f.typ; {
	case g.hasOneofs():
		f.oneof = !f.oneof
	case t.kind != unionKind:
		f.typ = &typ{kind: unionKind, items: []*typ{t, g.newType()}}
	case g.IntN(2) == 0:
		t.items = append(t.items, g.newType())
	case len(t.items) == 2:
		f.typ = choose(g, t.items...)
	default:
		t.items = t.items[1:]
	}
}
