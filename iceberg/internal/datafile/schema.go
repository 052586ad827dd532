// Package datafile writes and merges the Parquet files of Iceberg tables, in memory. It assembles pages itself, from parquet-go's
// metadata types and level encoding, because that library's writer can neither roll back a row nor report its memory. Files have
// version 1 data pages with PLAIN values and zstd, which every reader supports. Read schema.go, then writer.go.
package datafile

import (
	"fmt"
	"hash/crc32"
	"math"
	"slices"

	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/streambus/streambus/iceberg/internal/spec"
)

// maxPathLength keeps levels within a byte.
const maxPathLength = 250

// Level is a Parquet repetition level. It is zero for the first value of a column in a row. The first element of a list or map
// inherits the level of that list or map, and the other elements have its Node.Repeat.
type Level = uint8

// Node is a field with its position in a Parquet file.
type Node struct {
	spec.Field
	Children []*Node // one for each of Type.Fields
	Repeat   Level   // the number of lists and maps from the root to this node, inclusive

	parent     *Node
	group      bool // see Group
	path       []string
	defined    uint8 // the definition level at which the field is not null
	first, end int   // the range of Schema.leaves below this node
	physical   format.Type
	width      int // bytes of a buffered value; 0 if it has a length prefix
}

func (n *Node) isCollection() bool { return n.Type.Kind == spec.List || n.Type.Kind == spec.Map }

// Schema is a table schema in Parquet's terms. It is immutable.
type Schema struct {
	Columns  []*Node
	leaves   []*Node
	elements []format.SchemaElement
	// metadataBytes estimates the memory for the metadata of one row group, including its encoded form.
	metadataBytes int64
}

// NewSchema maps a schema as in Appendix A of the Iceberg specification.
func NewSchema(schema spec.Schema) (*Schema, error) {
	s := &Schema{elements: []format.SchemaElement{{Name: "table", NumChildren: thrift.New(int32(len(schema.Fields)))}}}
	root := &Node{Field: spec.Field{Type: spec.Type{Kind: spec.Struct, Fields: schema.Fields}}}
	if err := s.addChildren(root); err != nil {
		return nil, err
	}
	s.Columns = root.Children
	return s, nil
}

func (s *Schema) addChildren(n *Node) error {
	if len(n.Type.Fields) == 0 || len(n.path) > maxPathLength {
		return fmt.Errorf("column %q has no fields or is nested too deeply for Parquet", n.Name)
	}
	path := n.path
	defined := n.defined
	if n.isCollection() {
		name := "list"
		if n.Type.Kind == spec.Map {
			name = "key_value"
		}
		s.elements = append(s.elements, format.SchemaElement{
			Name: name, RepetitionType: thrift.New(format.Repeated), NumChildren: thrift.New(int32(len(n.Type.Fields))),
		})
		path = append(slices.Clip(path), name)
		defined++
		n.Repeat++
	}
	for _, f := range n.Type.Fields {
		child := &Node{Field: f, Repeat: n.Repeat, parent: n, path: append(slices.Clip(path), f.Name), defined: defined, first: len(s.leaves)}
		if err := s.add(child); err != nil {
			return err
		}
		child.end = len(s.leaves)
		n.Children = append(n.Children, child)
	}
	return nil
}

func (s *Schema) add(n *Node) error {
	e := elementOf(n.Type)
	e.Name = n.Name
	e.FieldID = int32(n.ID)
	e.RepetitionType.Set(format.Required)
	if !n.Required {
		e.RepetitionType.Set(format.Optional)
		n.defined++
	}
	s.elements = append(s.elements, e)
	if !e.Type.Valid {
		return s.addChildren(n)
	}
	n.physical = e.Type.V
	n.width = widthOf(e)
	s.leaves = append(s.leaves, n)
	s.metadataBytes += 768
	for _, name := range n.path {
		s.metadataBytes += int64(len(name))
	}
	return nil
}

// schemaChecksum returns an entry for the footer, which Parquet does not protect. A merge would take a corrupt field id for a dropped
// column, and discard its values.
func schemaChecksum(elements []format.SchemaElement) format.KeyValue {
	sum := crc32.NewIEEE()
	for _, e := range elements {
		fmt.Fprintf(sum, "%d %d %d %d\n", e.FieldID, e.RepetitionType.V, e.NumChildren.V, e.Type.V)
	}
	return format.KeyValue{Key: "streambus.schema.crc32", Value: fmt.Sprint(sum.Sum32())}
}

func widthOf(e format.SchemaElement) int {
	switch e.Type.V {
	case format.Boolean:
		return 1
	case format.Int32, format.Float:
		return 4
	case format.Int64, format.Double:
		return 8
	}
	return int(e.TypeLength.V)
}

func elementOf(t spec.Type) (e format.SchemaElement) {
	annotate := func(logical format.LogicalTypeValue, converted deprecated.ConvertedType) {
		e.LogicalType.Value = logical
		e.ConvertedType.Set(converted)
	}
	micros := format.TimeUnit{Value: &format.MicroSeconds{}}
	switch t.Kind {
	case spec.Boolean:
		e.Type.Set(format.Boolean)
	case spec.Int:
		e.Type.Set(format.Int32)
	case spec.Long:
		e.Type.Set(format.Int64)
	case spec.Float:
		e.Type.Set(format.Float)
	case spec.Double:
		e.Type.Set(format.Double)
	case spec.Decimal:
		e = decimalElement(t)
		annotate(&format.DecimalType{Scale: e.Scale.V, Precision: e.Precision.V}, deprecated.Decimal)
	case spec.Date:
		e.Type.Set(format.Int32)
		annotate(&format.DateType{}, deprecated.Date)
	case spec.Time:
		e.Type.Set(format.Int64)
		annotate(&format.TimeType{Unit: micros}, deprecated.TimeMicros)
	case spec.Timestamp, spec.TimestampTZ:
		e.Type.Set(format.Int64)
		annotate(&format.TimestampType{IsAdjustedToUTC: t.Kind == spec.TimestampTZ, Unit: micros}, deprecated.TimestampMicros)
	case spec.String:
		e.Type.Set(format.ByteArray)
		annotate(&format.StringType{}, deprecated.UTF8)
	case spec.UUID:
		e.Type.Set(format.FixedLenByteArray)
		e.TypeLength.Set(16)
		e.LogicalType.Value = &format.UUIDType{}
	case spec.Fixed:
		e.Type.Set(format.FixedLenByteArray)
		e.TypeLength.Set(int32(t.Length))
	case spec.Binary:
		e.Type.Set(format.ByteArray)
	case spec.Struct:
		e.NumChildren.Set(int32(len(t.Fields)))
	case spec.List:
		e.NumChildren.Set(1)
		annotate(&format.ListType{}, deprecated.List)
	case spec.Map:
		e.NumChildren.Set(1)
		annotate(&format.MapType{}, deprecated.Map)
	}
	return e
}

func decimalElement(t spec.Type) format.SchemaElement {
	e := format.SchemaElement{Scale: thrift.New(int32(t.Scale)), Precision: thrift.New(int32(t.Precision))}
	switch {
	case t.Precision <= 9:
		e.Type.Set(format.Int32)
	case t.Precision <= 18:
		e.Type.Set(format.Int64)
	default:
		bits := float64(t.Precision)*math.Log2(10) + 1 // with the sign
		e.Type.Set(format.FixedLenByteArray)
		e.TypeLength.Set(int32(math.Ceil(bits / 8)))
	}
	return e
}
