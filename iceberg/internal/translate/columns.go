package translate

import (
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	valueColumn        = "value"
	wholeValueColumn   = "_value" // in a flat table, a value that is not a struct
	typedKeyColumn     = "_key"
	tombstoneField     = "tombstone"
	maxTimestampMillis = 253402300799999 // the end of the year 9999
)

// NewLayout returns the layout of a new, unpartitioned table.
func NewLayout(mode config.IcebergMode) Layout {
	l := Layout{Typed: mode == config.IcebergSchema || mode == config.IcebergColumns, Flat: mode.TopLevel()}
	if l.Flat && !l.Typed {
		l.Plain = plainFormat(mode)
	}
	l.Schema = l.baseSchema()
	l.LastColumnID = countFields(l.Schema.Fields)
	return l
}

func (l Layout) baseSchema() spec.Schema {
	if l.Flat {
		return flatSchema(l.Plain.columns()...)
	}
	return BaseSchema(l.Typed)
}

// BaseSchema returns the columns of a new table that is not flat. A typed table gets its value column from the first evolution.
func BaseSchema(typed bool) spec.Schema {
	if typed {
		return schemaWith()
	}
	return schemaWith(optional(valueColumn, spec.Binary))
}

// flatSchema returns the columns of a new flat table. The metadata column never changes, because several query engines fail on a struct that has.
func flatSchema(more ...spec.Field) spec.Schema {
	metadata := schemaWith(spec.Field{Name: tombstoneField, Required: true, Type: spec.Type{Kind: spec.Boolean}})
	fields := []spec.Field{{Name: spec.MetadataColumn, Required: true, Type: spec.Type{Kind: spec.Struct, Fields: metadata.Fields}}}
	fields = append(fields, more...)
	assignIDs(fields, 0)
	return spec.Schema{Fields: fields}
}

// DeadLetterSchema returns the columns of a dead-letter table.
func DeadLetterSchema() spec.Schema {
	return schemaWith(optional(valueColumn, spec.Binary), optional("reason", spec.String))
}

func optional(name string, kind spec.Kind, fields ...spec.Field) spec.Field {
	return spec.Field{Name: name, Type: spec.Type{Kind: kind, Fields: fields}}
}

func schemaWith(more ...spec.Field) spec.Schema {
	fields := append([]spec.Field{
		{Name: "partition", Required: true, Type: spec.Type{Kind: spec.Int}},
		{Name: "offset", Required: true, Type: spec.Type{Kind: spec.Long}},
		optional(spec.TimestampColumn, spec.TimestampTZ),
		optional("key", spec.Binary),
		optional("headers", spec.List, optional("element", spec.Struct, optional("key", spec.String), optional("value", spec.Binary))),
	}, more...)
	assignIDs(fields, 0)
	return spec.Schema{Fields: fields}
}

// assignIDs numbers siblings before their children, as Java's catalogs do when they create a table.
func assignIDs(fields []spec.Field, last int) int {
	for i := range fields {
		last++
		fields[i].ID = last
	}
	for _, f := range fields {
		last = assignIDs(f.Type.Fields, last)
	}
	return last
}

// columns locates the parts of a record in a table, whose columns another engine may have reordered or added to.
type columns struct {
	schema                             *datafile.Schema
	partition, offset, timestamp, key  *datafile.Node
	headers, headerKey, headerValue    *datafile.Node
	tombstone, value, reason           *datafile.Node // nil unless the base schema has them
	unknownInMetadata, unknownInHeader []*datafile.Node
	fields                             []*datafile.Node // all other top-level columns
}

func findColumns(table, base spec.Schema) (*columns, error) {
	if err := checkColumns(table.Fields, base.Fields, ""); err != nil {
		return nil, err
	}
	schema, err := datafile.NewSchema(table)
	if err != nil {
		return nil, err
	}
	c := &columns{schema: schema, fields: slices.Clone(schema.Columns)}
	metadata := &c.fields
	if indexOf(base.Fields, spec.MetadataColumn) >= 0 {
		c.unknownInMetadata = slices.Clone(take(&c.fields, spec.MetadataColumn).Children)
		metadata = &c.unknownInMetadata
		c.tombstone = take(metadata, tombstoneField)
	}
	c.partition = take(metadata, "partition")
	c.offset = take(metadata, "offset")
	c.timestamp = take(metadata, spec.TimestampColumn)
	c.key = take(metadata, "key")
	c.headers = take(metadata, "headers")
	if indexOf(base.Fields, valueColumn) >= 0 {
		c.value = take(&c.fields, valueColumn)
	}
	if indexOf(base.Fields, "reason") >= 0 {
		c.reason = take(&c.fields, "reason")
	}
	c.unknownInHeader = slices.Clone(c.headers.Children[0].Children)
	c.headerKey = take(&c.unknownInHeader, "key")
	c.headerValue = take(&c.unknownInHeader, "value")
	return c, nil
}

func indexOf(fields []spec.Field, name string) int {
	return slices.IndexFunc(fields, func(f spec.Field) bool { return f.Name == name })
}

func checkColumns(table, base []spec.Field, prefix string) error {
	for _, f := range table {
		if f.Required && indexOf(base, f.Name) < 0 {
			return fmt.Errorf("records have no value for the table's required column %q: make it optional", prefix+f.Name)
		}
	}
	for _, f := range base {
		i := indexOf(table, f.Name)
		if i < 0 || !fits(f.Type, table[i].Type) {
			return fmt.Errorf("the table has no column %q of type %s: restore it", prefix+f.Name, f.Type)
		}
		if err := checkColumns(table[i].Type.Fields, f.Type.Fields, prefix+f.Name+"."); err != nil {
			return err
		}
	}
	return nil
}

// take removes the named node from nodes and returns it, or nil.
func take(nodes *[]*datafile.Node, name string) *datafile.Node {
	for i, n := range *nodes {
		if n.Name == name {
			*nodes = slices.Delete(*nodes, i, i+1)
			return n
		}
	}
	return nil
}

func timestampMicros(r *kafkaproto.Record) (micros int64, valid bool) {
	return int64(r.Timestamp) * 1000, r.Timestamp >= 0 && r.Timestamp <= maxTimestampMillis
}

// write writes the record's metadata. The caller writes value, reason and fields.
func (c *columns) write(row *datafile.Row, partition int32, r *kafkaproto.Record) {
	row.Int(c.partition, 0, int64(partition))
	row.Int(c.offset, 0, int64(r.Offset))
	if micros, ok := timestampMicros(r); ok {
		row.Int(c.timestamp, 0, micros)
	} else {
		row.Null(c.timestamp, 0)
	}
	writeNullable(row, c.key, 0, r.Key)
	if len(r.Headers) == 0 {
		row.Empty(c.headers, 0)
	}
	var level datafile.Level
	for _, h := range r.Headers {
		row.Bytes(c.headerKey, level, []byte(validUTF8(h.Key)))
		writeNullable(row, c.headerValue, level, h.Value)
		for _, n := range c.unknownInHeader {
			row.Null(n, level)
		}
		level = c.headers.Repeat
	}
	if c.tombstone != nil {
		var isTombstone int64
		if r.Value == nil {
			isTombstone = 1
		}
		row.Int(c.tombstone, 0, isTombstone)
	}
	writeNulls(row, c.unknownInMetadata)
}

func writeNulls(row *datafile.Row, columns []*datafile.Node) {
	for _, n := range columns {
		row.Null(n, 0)
	}
}

func writeNullable(row *datafile.Row, n *datafile.Node, level datafile.Level, b []byte) {
	if b == nil {
		row.Null(n, level)
	} else {
		row.Bytes(n, level, b)
	}
}

// validUTF8 replaces invalid bytes, which would make readers reject the whole file.
func validUTF8(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }
