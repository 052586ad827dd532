package decode

import (
	"cmp"
	"fmt"
	"math"
	"strconv"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/internal/schema/client"
)

// avroConnect returns nil unless the type is a logical type of Connect or Debezium, or a decimal with too many digits for Iceberg.
func avroConnect(t *client.AvroType, s *Shape) avroFunc {
	name := cmp.Or(t.Annotation("connect.name"), t.FullName)
	if logical, ok := integerTimes[name]; ok && (t.Kind == "int" || t.Kind == "long") {
		s.Kind = logical.kind
		return func(r *avroReader, row *datafile.Row, level datafile.Level) {
			n := r.long()
			v, ok := logical.convert(n)
			if !ok {
				r.fail(fmt.Errorf("%s %d is out of range", name, n))
			}
			row.Int(s.Column, level, v)
		}
	}
	if logical, ok := textTimes[name]; ok && t.Kind == "string" {
		s.Kind = logical.kind
		return func(r *avroReader, row *datafile.Row, level datafile.Level) {
			text := r.bytes(t)
			v, ok := logical.parse(text)
			if !ok {
				r.fail(fmt.Errorf("%.50q is not a valid %s", text, name))
			}
			row.Int(s.Column, level, v)
		}
	}
	switch {
	case name == connectDecimal && (t.Kind == "bytes" || t.Kind == "fixed"):
		return avroConnectDecimal(t, s)
	case isValidDecimal(t) && !fitsIcebergDecimal(t): // as bytes, values of different scales would share a column
		write := decimalAsText(s)
		return func(r *avroReader, row *datafile.Row, level datafile.Level) {
			r.fail(write.fromBytes(row, level, r.bytes(t), int64(t.Scale)))
		}
	case name == variableScaleDecimal && len(t.Fields) == 2 && t.Fields[0].Type.Kind == "int" && t.Fields[1].Type.Kind == "bytes":
		write := decimalAsText(s)
		return func(r *avroReader, row *datafile.Row, level datafile.Level) {
			scale := r.between(math.MinInt32, math.MaxInt32, "scale")
			r.fail(write.fromBytes(row, level, r.take(r.long()), scale))
		}
	}
	return nil
}

func avroConnectDecimal(t *client.AvroType, s *Shape) avroFunc {
	scaleText := cmp.Or(t.Annotation("connect.parameters", "scale"), t.Annotation("scale"), "0")
	scale, err := strconv.ParseInt(scaleText, 10, 32)
	if err != nil {
		return nil
	}
	precision := t.Annotation("connect.parameters", "connect.decimal.precision")
	if precision == "" && t.Precision != connectPrecision {
		precision = t.Annotation("precision")
	}
	write := decimalColumn(s, precision, scaleText)
	return func(r *avroReader, row *datafile.Row, level datafile.Level) {
		r.fail(write.fromBytes(row, level, r.bytes(t), scale))
	}
}
