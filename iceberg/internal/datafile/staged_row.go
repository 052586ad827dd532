package datafile

import (
	"math"
	"slices"

	"github.com/streambus/streambus/iceberg/internal/spec"
)

// maxStagedBytes limits the buffers that a StagedRow keeps between rows.
const maxStagedBytes = 256 << 10

// StagedRow holds a row whose file depends on its values.
type StagedRow struct{ row Row }

// NewStagedRow returns a buffer for one row at a time.
func NewStagedRow(s *Schema) *StagedRow {
	return &StagedRow{Row{columns: make([]column, len(s.leaves))}}
}

// Memory returns the most bytes that it holds in addition to the current row.
func (s *StagedRow) Memory() int64 { return columnOverhead*int64(len(s.row.columns)) + maxStagedBytes }

// Begin discards the previous row, and starts another.
func (s *StagedRow) Begin() *Row {
	buffered := 0
	for i := range s.row.columns {
		c := &s.row.columns[i]
		c.truncate(0, 0)
		buffered += cap(c.repetitions) + cap(c.definitions) + cap(c.values)
	}
	if buffered > maxStagedBytes {
		clear(s.row.columns)
	}
	s.row = Row{columns: s.row.columns, limit: math.MaxInt}
	return &s.row
}

// Value returns the value of a primitive column outside of lists and maps, other than a float. It is valid until Begin.
func (s *StagedRow) Value(n *Node) spec.Datum {
	value, _, ok := cutValue(s.row.columns[n.first].values, n.width)
	switch kind := n.Type.Kind; {
	case !ok:
		return spec.Datum{}
	case kind == spec.Boolean:
		return spec.Datum{Valid: true, Int: int64(value[0])}
	case kind == spec.Decimal:
		return spec.Datum{Valid: true, Bytes: trimSign(new(readDecimal(value))[:])}
	case kind == spec.String || kind == spec.Binary || kind == spec.Fixed || kind == spec.UUID:
		return spec.Datum{Valid: true, Bytes: value}
	}
	return spec.Datum{Valid: true, Int: readInt(value)}
}

// CopyTo writes the row to one of the same schema, which must be empty.
func (s *StagedRow) CopyTo(row *Row) {
	for i := range s.row.columns {
		from := &s.row.columns[i]
		to := &row.columns[i]
		to.repetitions = append(to.repetitions, from.repetitions...)
		to.definitions = append(to.definitions, from.definitions...)
		to.values = append(to.values, from.values...)
	}
}

// Leaf returns the primitive column with a field id, or nil.
func (s *Schema) Leaf(id int) *Node {
	if i := slices.IndexFunc(s.leaves, func(n *Node) bool { return n.ID == id }); i >= 0 {
		return s.leaves[i]
	}
	return nil
}

// WriterBytes returns the Memory of a Writer without rows.
func (s *Schema) WriterBytes() int64 { return columnOverhead * int64(len(s.leaves)) }
