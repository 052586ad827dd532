package spec

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// TimestampColumn has the record's timestamp. In a table with a MetadataColumn, it is a field of that.
const TimestampColumn = "timestamp"

// Transform says how a table's rows are partitioned. It is one of the constants, or a list of the specification's transforms with the
// ids of their source columns, such as "day:4,bucket[16]:12". Equal partitionings have equal text.
type Transform string

// No partitioning, and the units of the record's timestamp.
const (
	Unpartitioned Transform = "none"
	Hour          Transform = "hour"
	Day           Transform = "day"
	Month         Transform = "month"
	Year          Transform = "year"
)

// ReadsColumns reports whether a row's partition depends on more than the record's timestamp. It then needs a Partitioner instead of Apply.
func (t Transform) ReadsColumns() bool { return t != Unpartitioned && !t.isTemporal() }

func (t Transform) isTemporal() bool { return slices.Contains([]Transform{Hour, Day, Month, Year}, t) }

// PartitionValue is the result of a Transform. The zero value is null, and is also used in unpartitioned tables.
type PartitionValue struct {
	Valid bool   `json:"valid,omitempty"`
	Units int32  `json:"units,omitempty"` // since 1970
	Tuple string `json:"tuple,omitempty"` // replaces the other fields if the transform reads columns; see appendDatum
}

// Apply returns the partition of a record's timestamp in microseconds, which must lie in the years 1970 to 9999.
func (t Transform) Apply(micros int64) PartitionValue {
	if !t.isTemporal() {
		return PartitionValue{}
	}
	return PartitionValue{Valid: true, Units: int32(t.units(micros))}
}

// units rounds down, also before 1970.
func (t Transform) units(micros int64) int64 {
	switch t {
	case Hour:
		return floorDiv(micros, time.Hour.Microseconds())
	case Day:
		return floorDiv(micros, (24 * time.Hour).Microseconds())
	}
	return t.calendarUnits(time.UnixMicro(micros))
}

func (t Transform) calendarUnits(at time.Time) int64 {
	year, month, _ := at.UTC().Date()
	if t == Year {
		return int64(year - 1970)
	}
	return int64(year-1970)*12 + int64(month-time.January)
}

func floorDiv(n, divisor int64) int64 {
	if n%divisor < 0 {
		return n/divisor - 1
	}
	return n / divisor
}

// terms binds a transform to the columns of a schema.
func (t Transform) terms(schema Schema) ([]term, error) {
	switch {
	case t == Unpartitioned:
		return nil, nil
	case t.isTemporal():
		source, ok := schema.recordTimestamp()
		if !ok {
			return nil, fmt.Errorf("the table has no column %q to partition by", TimestampColumn)
		}
		bound, err := newTerm(string(t), source)
		return []term{bound}, err
	}
	var fields []PartitionField
	for text := range strings.SplitSeq(string(t), ",") {
		function, source, _ := strings.Cut(text, ":")
		id, err := strconv.Atoi(source)
		if err != nil {
			return nil, fmt.Errorf("unsupported partition transform %q", t)
		}
		fields = append(fields, PartitionField{SourceID: id, Transform: function})
	}
	return PartitionSpec{Fields: fields}.terms(schema)
}

func (s PartitionSpec) terms(schema Schema) ([]term, error) {
	terms := make([]term, len(s.Fields))
	for i, f := range s.Fields {
		source, ok := schema.sourceByID(f.SourceID)
		if !ok {
			return nil, fmt.Errorf("the table has no column with the id %d to partition by", f.SourceID)
		}
		var err error
		if terms[i], err = newTerm(f.Transform, source); err != nil {
			return nil, err
		}
	}
	return terms, nil
}

// transformOf is the inverse of Transform.terms.
func transformOf(terms []term, schema Schema) Transform {
	if len(terms) == 0 {
		return Unpartitioned
	}
	if timestamp, ok := schema.recordTimestamp(); ok && len(terms) == 1 && terms[0].source.ID == timestamp.ID && terms[0].unit().isTemporal() {
		return terms[0].unit()
	}
	texts := make([]string, len(terms))
	for i, t := range terms {
		texts[i] = fmt.Sprintf("%s:%d", t.transform(), t.source.ID)
	}
	return Transform(strings.Join(texts, ","))
}

// source is a column outside of lists and maps. Only those can determine a partition.
type source struct {
	Field
	path string // with dots
}

func findSource(fields []Field, prefix string, wanted func(source) bool) (source, bool) {
	for _, f := range fields {
		s := source{f, prefix + f.Name}
		if wanted(s) {
			return s, true
		}
		if f.Type.Kind == Struct {
			if s, ok := findSource(f.Type.Fields, s.path+".", wanted); ok {
				return s, true
			}
		}
	}
	return source{}, false
}

func (s Schema) sourceByID(id int) (source, bool) {
	return findSource(s.Fields, "", func(c source) bool { return c.ID == id })
}

func (s Schema) sourceByPath(path string) (source, bool) {
	return findSource(s.Fields, "", func(c source) bool { return c.path == path })
}

func (s Schema) hasMetadataColumn() bool {
	return slices.ContainsFunc(s.Fields, func(f Field) bool { return f.Name == MetadataColumn && f.Required && f.Type.Kind == Struct })
}

func (s Schema) recordTimestamp() (source, bool) {
	if s.hasMetadataColumn() {
		return s.sourceByPath(MetadataColumn + "." + TimestampColumn)
	}
	return s.sourceByPath(TimestampColumn)
}
