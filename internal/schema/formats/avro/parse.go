package avro

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/internal/schema/formats/jsontree"
	"github.com/streambus/streambus/internal/schema/formats/limit"
)

// kind is a type's keyword in a schema.
type kind string

const (
	kindRecord kind = "record"
	kindError  kind = "error"
	kindEnum   kind = "enum"
	kindFixed  kind = "fixed"
	kindArray  kind = "array"
	kindMap    kind = "map"
	kindUnion  kind = "union"
)

var (
	primitives = []kind{"null", "boolean", "int", "long", "float", "double", "bytes", "string"}
	elementKey = map[kind]string{kindArray: "items", kindMap: "values"}

	// Any other key is a property.
	typeKeys  = []string{"type", "name", "namespace", "doc", "aliases", "fields", "items", "values", "size", "symbols"}
	fieldKeys = []string{"type", "name", "doc", "aliases", "default", "order"}
)

type name struct{ space, simple string }

func qualify(text, space string) name {
	if dot := strings.LastIndexByte(text, '.'); dot >= 0 {
		return name{text[:dot], text[dot+1:]}
	}
	return name{space, text}
}

func (n name) String() string {
	if n.space == "" {
		return n.simple
	}
	return n.space + "." + n.simple
}

// node is a type. All uses of a named type share one node, so the graph may have cycles.
type node struct {
	kind       kind
	properties jsontree.Object

	name       name
	aliases    []name
	doc        *string
	referenced bool // defined by a referenced schema

	isError       bool
	fields        []*field
	fieldsByName  map[string]*field
	symbols       []string
	defaultSymbol *string
	size          int64
	element       *node
	branches      []*node
}

type field struct {
	name         string
	typ          *node
	doc          *string
	hasDefault   bool
	defaultValue any
	order        string // empty: ascending
	aliases      []string
	properties   jsontree.Object
}

type parser struct {
	maxDepth int
	named    map[name]*node
	defined  map[name]bool // by the current document

	oversizedDecimal bool // a type's precision exceeds maxPrecision
}

// maxPrecision bounds the decimals that are converted to numbers, because even a one-byte value expands to all of its digits.
const maxPrecision = 1000

func (p *parser) document(text string) (*node, error) {
	tree, err := jsontree.Parse(jsontree.StripComments(text), p.maxDepth)
	if err != nil {
		return nil, err
	}
	p.defined = map[name]bool{}
	return p.parse(tree, "")
}

func (p *parser) parse(tree any, space string) (*node, error) {
	switch v := tree.(type) {
	case string:
		return p.lookup(v, space)
	case jsontree.Object:
		return p.object(v, space)
	case []any:
		union := &node{kind: kindUnion}
		for _, item := range v {
			branch, err := p.parse(item, space)
			if err != nil {
				return nil, err
			}
			union.branches = append(union.branches, branch)
		}
		return union, nil
	}
	return nil, fmt.Errorf("expected a type, found %.40s", jsontree.Print(tree))
}

func (p *parser) lookup(text, space string) (*node, error) {
	if slices.Contains(primitives, kind(text)) {
		return &node{kind: kind(text)}, nil
	}
	for _, space := range []string{space, ""} {
		if n := p.named[qualify(text, space)]; n != nil {
			return n, nil
		}
	}
	return nil, fmt.Errorf("undefined type %.200q: define it before its use, or add a reference", text)
}

func (p *parser) object(o jsontree.Object, space string) (n *node, err error) {
	keyword, ok := jsontree.Lookup[string](o, "type")
	if !ok {
		return nil, fmt.Errorf(`"type" must be a string in %.100s`, jsontree.Print(o))
	}
	n = &node{kind: kind(keyword), properties: without(o, typeKeys...)}
	if precision, ok := o.Get("precision"); ok {
		digits, _ := strconv.ParseFloat(fmt.Sprint(precision), 64) // zero unless it is a number
		p.oversizedDecimal = p.oversizedDecimal || digits > maxPrecision
	}
	switch n.kind {
	case kindRecord, kindError, kindEnum, kindFixed:
		return p.define(n, o, space)
	case kindArray, kindMap:
		element, ok := o.Get(elementKey[n.kind])
		if !ok {
			return nil, fmt.Errorf("%s has no %q", n.kind, elementKey[n.kind])
		}
		n.element, err = p.parse(element, space)
		return n, err
	}
	if slices.Contains(primitives, n.kind) {
		return n, nil
	}
	return p.lookup(keyword, space)
}

// define parses a named type. Several documents may define the same type if they agree.
func (p *parser) define(n *node, o jsontree.Object, space string) (*node, error) {
	if explicit, ok := jsontree.Lookup[string](o, "namespace"); ok {
		space = explicit
	}
	text, _ := jsontree.Lookup[string](o, "name")
	n.name = qualify(text, space)
	switch {
	case n.name.simple == "":
		return nil, fmt.Errorf("%s has no name", n.kind)
	case len(n.name.String()) > limit.NameBytes:
		return nil, limit.Errorf("the name %.40q has more than %d bytes", n.name, limit.NameBytes)
	case p.defined[n.name]:
		return nil, fmt.Errorf("%s is defined twice", n.name)
	}
	p.defined[n.name] = true
	earlier := p.named[n.name]
	if earlier == nil {
		p.named[n.name] = n
	}
	if err := p.definition(n, o); err != nil {
		return nil, fmt.Errorf("%s %s: %w", n.kind, n.name, err)
	}
	if earlier == nil {
		return n, nil
	}
	if shallowText(earlier) != shallowText(n) {
		return nil, fmt.Errorf("%s differs from its definition in a referenced schema", n.name)
	}
	return earlier, nil
}

func (p *parser) definition(n *node, o jsontree.Object) error {
	n.doc = optionalString(o, "doc")
	aliases, err := stringList(o, "aliases")
	if err != nil {
		return err
	}
	for _, alias := range aliases {
		n.aliases = append(n.aliases, qualify(alias, n.name.space))
	}
	n.aliases = distinct(n.aliases)
	switch n.kind {
	case kindEnum:
		if _, ok := o.Get("symbols"); !ok {
			return errors.New(`"symbols" is missing`)
		}
		n.defaultSymbol = optionalString(o, "default")
		n.properties = without(n.properties, "default")
		n.symbols, err = stringList(o, "symbols")
		return err
	case kindFixed:
		size, _ := jsontree.Lookup[json.Number](o, "size")
		if n.size, err = strconv.ParseInt(string(size), 10, 32); err != nil || n.size < 0 {
			return errors.New(`"size" must be a non-negative 32-bit integer`)
		}
		return nil
	}
	n.isError = n.kind == kindError
	n.kind = kindRecord
	fields, ok := jsontree.Lookup[[]any](o, "fields")
	if !ok {
		return errors.New(`"fields" must be an array`)
	}
	n.fieldsByName = make(map[string]*field, len(fields))
	for i, item := range fields {
		object, _ := item.(jsontree.Object)
		f := &field{}
		if f.name, _ = jsontree.Lookup[string](object, "name"); f.name == "" {
			return fmt.Errorf("field %d has no name", i)
		}
		if err := p.field(f, object, n.name.space); err != nil {
			return fmt.Errorf("field %.100s: %w", f.name, err)
		}
		n.fields = append(n.fields, f)
		n.fieldsByName[f.name] = f
	}
	return nil
}

func (p *parser) field(f *field, o jsontree.Object, space string) (err error) {
	if len(f.name) > limit.NameBytes {
		return limit.Errorf("the name has more than %d bytes", limit.NameBytes)
	}
	typ, _ := o.Get("type")
	if f.typ, err = p.parse(typ, space); err != nil {
		return err
	}
	f.doc = optionalString(o, "doc")
	f.properties = without(o, fieldKeys...)
	f.defaultValue, f.hasDefault = o.Get("default")
	if text, ok := f.defaultValue.(string); ok && (f.typ.kind == "float" || f.typ.kind == "double") {
		if number, err := strconv.ParseFloat(text, 64); err == nil && !math.IsNaN(number) && !math.IsInf(number, 0) {
			f.defaultValue = javaDouble(number)
		}
	}
	if order, _ := jsontree.Lookup[string](o, "order"); !strings.EqualFold(order, "ascending") {
		f.order = strings.ToLower(order)
	}
	aliases, err := stringList(o, "aliases")
	f.aliases = distinct(aliases)
	return err
}

func without(o jsontree.Object, keys ...string) (rest jsontree.Object) {
	for _, m := range o {
		if !slices.Contains(keys, m.Key) {
			rest = append(rest, m)
		}
	}
	return rest
}

func optionalString(o jsontree.Object, key string) *string {
	if s, ok := jsontree.Lookup[string](o, key); ok {
		return &s
	}
	return nil
}

func stringList(o jsontree.Object, key string) ([]string, error) {
	value, present := o.Get(key)
	items, ok := value.([]any)
	list := make([]string, len(items))
	for i := 0; ok && i < len(items); i++ {
		list[i], ok = items[i].(string)
	}
	if present && !ok {
		return nil, fmt.Errorf("%q must be an array of strings", key)
	}
	return list, nil
}

func distinct[T comparable](list []T) (unique []T) {
	seen := map[T]bool{}
	for _, item := range list {
		if !seen[item] {
			seen[item] = true
			unique = append(unique, item)
		}
	}
	return unique
}
