package decode

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/internal/schema/client"
)

// maxAliasBytes bounds the aliases of all fields, which repeat with each use of a record type.
const maxAliasBytes = 128 << 10

// avroFunc copies one value from the reader, which also receives errors.
type avroFunc func(r *avroReader, row *datafile.Row, level datafile.Level)

// avroCompiler's methods fill in a shape and return its decoder.
type avroCompiler struct {
	expansion
	aliasBytes int
}

func compileAvro(schema *client.AvroSchema, e expansion) (*Decoder, error) {
	c := avroCompiler{expansion: e}
	var r avroReader
	shape := &Shape{}
	decode := c.compile(schema.Root(), shape)
	return &Decoder{Shape: shape, Decode: func(row *datafile.Row, data []byte) error {
		r = avroReader{data: schema.Standard(data)}
		if decode(&r, row, 0); len(r.data) > 0 {
			r.fail(fmt.Errorf("%d trailing bytes after the value", len(r.data)))
		}
		r.data = nil
		return r.err
	}}, c.err
}

func isNull(t *client.AvroType) bool { return t.Kind == "null" }

func (c *avroCompiler) compile(t *client.AvroType, s *Shape) avroFunc {
	// A union of one record is a list of event types, whose columns must not move when it gets a second one.
	oneRecord := len(t.Branches) == 1 && t.Branches[0].Kind == "record"
	if t.Kind == "union" && !oneRecord && len(slices.DeleteFunc(slices.Clone(t.Branches), isNull)) == 1 {
		return c.nullable(t, s)
	}
	if !c.enter(t.FullName) {
		return nil
	}
	defer c.leave()
	if c.logicalTypes {
		if decode := avroConnect(t, s); decode != nil {
			return decode
		}
	}
	switch {
	case c.recursive():
		return avroAsJSON(t, s)
	case t.Kind == "record":
		return c.record(t, s)
	case t.Kind == "union":
		return c.union(t, s)
	case t.Kind == "array":
		s.Kind = spec.List
		return avroCollection(s, c.compile(t.Element, s.addField("element")))
	case t.Kind == "map":
		return avroCollection(s, c.compile(t.Element, s.makeStringMap()))
	}
	if decode := avroLogical(t, s); decode != nil {
		return decode
	}
	return avroPrimitive(t, s)
}

func (c *avroCompiler) record(t *client.AvroType, s *Shape) avroFunc {
	s.Kind = spec.Struct
	var fields []avroFunc
	for _, f := range t.Fields {
		if c.aliasBytes += len(strings.Join(f.Aliases, ",")); c.aliasBytes > maxAliasBytes {
			c.err = fmt.Errorf("the schema has more than %d bytes of aliases", maxAliasBytes)
		}
		if !isNull(f.Type) { // without a column, a later schema is free to give the field any type
			field := s.addField(f.Name)
			field.Aliases = f.Aliases
			fields = append(fields, c.compile(f.Type, field))
		}
	}
	return func(r *avroReader, row *datafile.Row, level datafile.Level) {
		for i, decode := range fields {
			if decode(r, row, level); r.err != nil {
				r.err = s.Fields[i].wrap(r.err)
				return
			}
		}
		s.writeAbsent(row, level)
	}
}

func (c *avroCompiler) nullable(t *client.AvroType, s *Shape) avroFunc {
	present := slices.IndexFunc(t.Branches, func(b *client.AvroType) bool { return !isNull(b) })
	decode := c.compile(t.Branches[present], s)
	return func(r *avroReader, row *datafile.Row, level datafile.Level) {
		if i, ok := r.index(len(t.Branches), "union index"); ok && i == present {
			decode(r, row, level)
		} else {
			row.Null(s.Column, level)
		}
	}
}

// union maps to a struct with a field for each branch. Fields are named after types, so branches can be added and reordered.
func (c *avroCompiler) union(t *client.AvroType, s *Shape) avroFunc {
	s.Kind = spec.Struct
	uses := map[string]int{}
	for _, b := range t.Branches {
		uses[cmp.Or(b.Name, b.Kind)]++
	}
	shapes := make([]*Shape, len(t.Branches))
	branches := make([]avroFunc, len(t.Branches))
	for i, b := range t.Branches {
		name := b.Name
		if uses[name] > 1 {
			name = b.FullName
		}
		if !isNull(b) {
			shapes[i] = s.addField(cmp.Or(name, b.Kind))
			branches[i] = c.compile(b, shapes[i])
		}
	}
	return func(r *avroReader, row *datafile.Row, level datafile.Level) {
		i, ok := r.index(len(branches), "union index")
		if !ok || shapes[i] == nil {
			row.Null(s.Column, level)
			return
		}
		branches[i](r, row, level)
		for _, column := range s.Column.Children {
			if column != shapes[i].Column {
				row.Null(column, level)
			}
		}
	}
}

func avroCollection(s *Shape, element avroFunc) avroFunc {
	return func(r *avroReader, row *datafile.Row, level datafile.Level) {
		keys := map[string]bool{}
		for left := int64(0); r.next(&left); level = s.Column.Repeat {
			if s.Kind == spec.Map {
				r.fail(s.writeKey(row, level, r.take(r.long()), keys))
			}
			element(r, row, level)
			r.fail(row.Err())
		}
		if level != s.Column.Repeat {
			row.Empty(s.Column, level)
		}
	}
}
