package evolutiontest

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/internal/schema/formats"
)

// format writes schemas and values without the product's encoders.
type format interface {
	schemaType() formats.Type
	scalars() []scalar
	followsRename(field) bool
	hasOneofs() bool
	schema(*typ) string
	// value returns the bytes after the schema id, and what the table must hold.
	value(*generator, *typ) ([]byte, any)
}

// scalar encodes a value that is derived from n, which no other value of the topic has.
type scalar struct {
	kind   kind
	encode func(n int) (encoded []byte, want any)
}

func (g *generator) scalar(t *typ) ([]byte, any) {
	all := g.scalars()
	return all[slices.IndexFunc(all, func(s scalar) bool { return s.kind == t.kind })].encode(g.next())
}

func join[T any](items []T, separator string, text func(T) string) string {
	var parts []string
	for _, item := range items {
		parts = append(parts, text(item))
	}
	return strings.Join(parts, separator)
}

func encodeFloat(n int) ([]byte, any) {
	return binary.LittleEndian.AppendUint32(nil, math.Float32bits(float32(n)+0.5)), float64(n) + 0.5
}

func encodeDouble(n int) ([]byte, any) {
	return binary.LittleEndian.AppendUint64(nil, math.Float64bits(float64(n)+0.1)), float64(n) + 0.1
}

type avro struct{}

func (avro) schemaType() formats.Type   { return client.Avro }
func (avro) followsRename(f field) bool { return f.alias != "" }
func (avro) hasOneofs() bool            { return false }

func avroLong(n int) []byte       { return binary.AppendVarint(nil, int64(n)) }
func avroText(text string) []byte { return append(avroLong(len(text)), text...) }

// The kind of an Avro scalar is its type, and after a comma any attributes.
func (avro) scalars() []scalar {
	decimal := func(n int) ([]byte, any) { return avroText(string(binary.BigEndian.AppendUint32(nil, uint32(n)))), n }
	return []scalar{
		{`"int"`, func(n int) ([]byte, any) { return avroLong(n), n }},
		{`"long"`, func(n int) ([]byte, any) { return avroLong(n << 32), n << 32 }},
		{`"float"`, encodeFloat},
		{`"double"`, encodeDouble},
		{`"string"`, func(n int) ([]byte, any) { return avroText(fmt.Sprint(n)), fmt.Sprint(n) }},
		{`"bytes"`, func(n int) ([]byte, any) { return avroText(fmt.Sprint(n)), hex.EncodeToString(fmt.Append(nil, n)) }},
		{`"int","logicalType":"date"`, func(n int) ([]byte, any) { return avroLong(n), n }},
		{`"long","logicalType":"timestamp-millis"`, func(n int) ([]byte, any) { return avroLong(n), n * 1000 }},
		{`"bytes","logicalType":"decimal","precision":9,"scale":2`, decimal},
		{`"bytes","logicalType":"decimal","precision":20,"scale":2`, decimal},
		{`"bytes","logicalType":"decimal","precision":12,"scale":4`, decimal},
	}
}

func (a avro) schema(t *typ) string {
	switch t.kind {
	case structKind:
		return fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, t.name, join(t.fields, ",", a.field))
	case listKind:
		return `{"type":"array","items":` + a.schema(t.items[0]) + "}"
	case mapKind:
		return `{"type":"map","values":` + a.schema(t.items[0]) + "}"
	case unionKind:
		return "[" + join(t.items, ",", a.schema) + "]"
	}
	return `{"type":` + string(t.kind) + "}"
}

func branches(t *typ) []*typ {
	if t.kind == unionKind {
		return t.items
	}
	return []*typ{t}
}

func (a avro) field(f field) string {
	text := a.schema(f.typ)
	if f.optional {
		text = `["null",` + join(branches(f.typ), ",", a.schema) + `],"default":null`
	}
	if f.alias != "" {
		text += fmt.Sprintf(`,"aliases":[%q]`, f.alias)
	}
	return fmt.Sprintf(`{"name":%q,"type":%s}`, f.name, text)
}

func (a avro) value(g *generator, t *typ) (encoded []byte, want any) {
	switch t.kind {
	case structKind:
		var members object
		for _, f := range t.fields {
			b, value := a.fieldValue(g, f)
			encoded = append(encoded, b...)
			members = members.with(f, value)
		}
		return encoded, members
	case listKind:
		b, value := a.value(g, t.items[0])
		c, other := a.value(g, t.items[0])
		return slices.Concat(avroLong(2), b, c, avroLong(0)), []any{value, other}
	case mapKind:
		b, value := a.value(g, t.items[0])
		return slices.Concat(avroLong(1), avroText("k"), b, avroLong(0)), object{{name: "k", value: value}}
	case unionKind:
		return a.branchValue(g, t, 0)
	}
	return g.scalar(t)
}

func (a avro) fieldValue(g *generator, f field) ([]byte, any) {
	switch {
	case !f.optional:
		return a.value(g, f.typ)
	case g.IntN(6) == 0:
		return avroLong(0), nil
	case f.typ.kind == unionKind:
		return a.branchValue(g, f.typ, 1)
	}
	b, value := a.value(g, f.typ)
	return append(avroLong(1), b...), value
}

func (a avro) branchValue(g *generator, t *typ, first int) ([]byte, any) {
	i := g.IntN(len(t.items))
	b, value := a.value(g, t.items[i])
	base, _, _ := strings.Cut(string(t.items[i].kind), ",")
	name, ok := map[kind]string{structKind: t.items[i].name, listKind: "array"}[t.items[i].kind]
	if !ok {
		name = strings.Trim(base, `"`)
	}
	return append(avroLong(first+i), b...), object{{name: name, value: value}}
}

type protobuf struct{}

func (protobuf) schemaType() formats.Type { return client.Protobuf }
func (protobuf) followsRename(field) bool { return true }
func (protobuf) hasOneofs() bool          { return true }

func (protobuf) scalars() []scalar {
	varint := func(n int) ([]byte, any) { return protowire.AppendVarint(nil, uint64(n)), n }
	return []scalar{
		{"int32", varint}, {"int64", varint}, {"uint32", varint}, {"uint64", varint}, {"float", encodeFloat}, {"double", encodeDouble},
		{"string", func(n int) ([]byte, any) { return protowire.AppendString(nil, fmt.Sprint(n)), fmt.Sprint(n) }},
		{"bytes", func(n int) ([]byte, any) {
			return protowire.AppendString(nil, fmt.Sprint(n)), hex.EncodeToString(fmt.Append(nil, n))
		}},
	}
}

// schema leaves it to the registry to reject nested collections, and collections in a oneof.
func (p protobuf) schema(root *typ) string {
	return `syntax = "proto3"; ` + join(root.structs(), " ", func(t *typ) string {
		var plain, members string
		for _, f := range t.fields {
			if text := fmt.Sprintf("%s %s = %d; ", p.typeName(f.typ), f.name, f.number); f.oneof {
				members += text
			} else {
				plain += text
			}
		}
		if members != "" {
			members = "oneof choice { " + members + "}"
		}
		return fmt.Sprintf("message %s { %s%s }", t.name, plain, members)
	})
}

func (p protobuf) typeName(t *typ) string {
	switch t.kind {
	case structKind:
		return t.name
	case listKind:
		return "repeated " + p.typeName(t.items[0])
	case mapKind:
		return "map<string, " + p.typeName(t.items[0]) + ">"
	}
	return string(t.kind)
}

func (p protobuf) value(g *generator, t *typ) ([]byte, any) {
	b, want := p.message(g, t)
	return append([]byte{0}, b...), want
}

func (p protobuf) message(g *generator, t *typ) (encoded []byte, members object) {
	chosen := false
	for _, f := range t.fields {
		if f.oneof && (chosen || g.IntN(3) == 0) {
			continue
		}
		chosen = chosen || f.oneof
		b, value := p.field(g, protowire.Number(f.number), f.typ)
		encoded = append(encoded, b...)
		members = members.with(f, value)
	}
	return encoded, members
}

func (p protobuf) field(g *generator, number protowire.Number, t *typ) ([]byte, any) {
	delimited := protowire.AppendTag(nil, number, protowire.BytesType)
	switch t.kind {
	case structKind:
		b, value := p.message(g, t)
		return protowire.AppendBytes(delimited, b), value
	case listKind:
		b, value := p.field(g, number, t.items[0])
		c, other := p.field(g, number, t.items[0])
		return append(b, c...), []any{value, other}
	case mapKind:
		b, value := p.field(g, 2, t.items[0])
		return protowire.AppendBytes(delimited, append([]byte("\x0a\x01k"), b...)), object{{name: "k", value: value}}
	}
	wireTypes := map[kind]protowire.Type{ // the others are varints
		"float": protowire.Fixed32Type, "double": protowire.Fixed64Type, "string": protowire.BytesType, "bytes": protowire.BytesType,
	}
	b, value := g.scalar(t)
	return append(protowire.AppendTag(nil, number, wireTypes[t.kind]), b...), value
}

type jsonSchema struct{ inUnion bool }

func (jsonSchema) schemaType() formats.Type { return client.JSON }
func (jsonSchema) followsRename(field) bool { return false }
func (jsonSchema) hasOneofs() bool          { return false }

func (jsonSchema) scalars() []scalar {
	return []scalar{
		{`"integer"`, func(n int) ([]byte, any) { return fmt.Append(nil, n), n }},
		{`"number"`, func(n int) ([]byte, any) { return fmt.Append(nil, n, ".5"), float64(n) + 0.5 }},
		{`"string"`, func(n int) ([]byte, any) { return fmt.Appendf(nil, `"%d"`, n), fmt.Sprint(n) }},
		{`"string","format":"date-time"`, func(n int) ([]byte, any) {
			return fmt.Appendf(nil, "%q", time.Unix(int64(n), 0).UTC().Format(time.RFC3339)), n * 1e6
		}},
	}
}

func (j jsonSchema) schema(t *typ) string {
	switch t.kind {
	case structKind:
		properties := join(t.fields, ",", func(f field) string { return fmt.Sprintf("%q:%s", f.name, j.schema(f.typ)) })
		return fmt.Sprintf(`{"type":"object","additionalProperties":%t,"properties":{%s}}`, t.open, properties)
	case listKind:
		return `{"type":"array","items":` + j.schema(t.items[0]) + "}"
	case mapKind:
		return `{"type":"object","additionalProperties":` + j.schema(t.items[0]) + "}"
	case unionKind:
		return `{"anyOf":[` + join(t.items, ",", j.schema) + "]}"
	}
	return `{"type":` + string(t.kind) + "}"
}

// value allows JSON text anywhere in a union, where only the parts that all branches have in common keep their type.
func (j jsonSchema) value(g *generator, t *typ) ([]byte, any) {
	j.inUnion = j.inUnion || t.kind == unionKind
	b, want := j.typedValue(g, t)
	if j.inUnion {
		return b, anyOf{want, string(b), strings.Trim(string(b), `"`)}
	}
	return b, want
}

func (j jsonSchema) typedValue(g *generator, t *typ) ([]byte, any) {
	switch t.kind {
	case structKind:
		var members object
		var parts []string
		for _, f := range t.fields {
			if !f.optional || g.IntN(6) > 0 {
				b, value := j.value(g, f.typ)
				parts = append(parts, fmt.Sprintf("%q:%s", f.name, b))
				members = members.with(f, value)
			}
		}
		return fmt.Appendf(nil, "{%s}", strings.Join(parts, ",")), members
	case listKind:
		b, value := j.value(g, t.items[0])
		c, other := j.value(g, t.items[0])
		return fmt.Appendf(nil, "[%s,%s]", b, c), []any{value, other}
	case mapKind:
		b, value := j.value(g, t.items[0])
		return fmt.Appendf(nil, `{"k":%s}`, b), object{{name: "k", value: value}}
	case unionKind:
		return j.value(g, choose(g, t.items...))
	}
	return g.scalar(t)
}
