package decode

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
)

// connect returns nil unless the field's message is one that Connect's converter uses for a logical type. The converter drops the
// names of scalar types, so Debezium's own dates and times cannot be recognized.
func (c *protoCompiler) connect(field protoreflect.FieldDescriptor, s *Shape) protoFunc {
	const integer, unsigned, binary = protoreflect.Int32Kind, protoreflect.Uint32Kind, protoreflect.BytesKind
	d := field.Message()
	var write func(row *datafile.Row, level datafile.Level, fields []*protoField) error
	switch {
	case !c.logicalTypes:
		return nil
	case d.FullName() == "google.type.Date" && hasKinds(d, integer, integer, integer):
		s.Kind = spec.Date
		write = s.writeProtoDate
	case d.FullName() == "google.type.TimeOfDay" && hasKinds(d, integer, integer, integer, integer):
		s.Kind = spec.Time
		write = s.writeProtoTime
	case d.FullName() == "confluent.type.Decimal" && hasKinds(d, binary, unsigned, integer):
		params := fieldParams(field)
		write = protoDecimal(decimalColumn(s, params["precision"], params["scale"]), 0, 2)
	case d.Name() == "VariableScaleDecimal" && hasKinds(d, integer, binary):
		write = protoDecimal(decimalAsText(s), 1, 0)
	default:
		return nil
	}
	m := c.fields(d, new(Shape).addField)
	return func(row *datafile.Row, level datafile.Level, v wireValue) error {
		defer m.reset()
		if err := m.scan(row, level, v.bytes); err != nil {
			return err
		}
		return write(row, level, m.fields)
	}
}

func hasKinds(d protoreflect.MessageDescriptor, kinds ...protoreflect.Kind) bool {
	for i := range min(d.Fields().Len(), len(kinds)) {
		if d.Fields().Get(i).Kind() != kinds[i] {
			return false
		}
	}
	return hasScalars(d, len(kinds))
}

func (f *protoField) int32() int { return int(int32(f.value.number)) }

func (s *Shape) writeProtoDate(row *datafile.Row, level datafile.Level, fields []*protoField) error {
	year, month, day := fields[0].int32(), time.Month(fields[1].int32()), fields[2].int32()
	if year == 0 && month == 0 && day == 0 {
		row.Null(s.Column, level)
		return nil
	}
	t := time.Date(year, month, day, 0, 0, 0, 0, time.UTC)
	if year < 1 || year > 999999 || t.Month() != month || t.Day() != day {
		return fmt.Errorf("%04d-%02d-%02d is not a complete, valid date", year, month, day)
	}
	row.Int(s.Column, level, t.Unix()/secondsPerDay)
	return nil
}

func (s *Shape) writeProtoTime(row *datafile.Row, level datafile.Level, fields []*protoField) error {
	var nanos int64
	for i, limit := range []int{24, 60, 60, 1e9} {
		n := fields[i].int32()
		if n < 0 || n >= limit {
			return fmt.Errorf("%d %s are out of range for a time of day", n, fields[i].shape.Name)
		}
		nanos = nanos*int64(limit) + int64(n)
	}
	row.Int(s.Column, level, nanos/1e3)
	return nil
}

// protoDecimal takes the positions of the fields with the unscaled value and the scale.
func protoDecimal(write decimalFunc, unscaled, scale int) func(*datafile.Row, datafile.Level, []*protoField) error {
	return func(row *datafile.Row, level datafile.Level, fields []*protoField) error {
		b := fields[unscaled].value.bytes
		if len(b) == 0 { // the default value of the message
			b = []byte{0}
		}
		return write.fromBytes(row, level, b, int64(fields[scale].int32()))
	}
}

// fieldParams returns the params of the option confluent.field_meta. It reads the wire format, because each schema has its own
// descriptor of that extension.
func fieldParams(field protoreflect.FieldDescriptor) map[string]string {
	const metaNumber, paramsNumber, keyNumber, valueNumber = 1088, 2, 1, 2
	options, _ := proto.Marshal(field.Options()) // without the params, a decimal is text
	params := map[string]string{}
	for _, meta := range bytesFields(options, metaNumber) {
		for _, entry := range bytesFields(meta, paramsNumber) {
			params[string(slices.Concat(bytesFields(entry, keyNumber)...))] = string(slices.Concat(bytesFields(entry, valueNumber)...))
		}
	}
	return params
}

// bytesFields returns the values of a length-delimited field of a message.
func bytesFields(message []byte, wanted protowire.Number) (values [][]byte) {
	for {
		number, typ, size := protowire.ConsumeTag(message)
		if size < 0 {
			return values
		}
		var v wireValue
		if v, message, _ = cutWireValue(message[size:], number, typ); number == wanted {
			values = append(values, v.bytes)
		}
	}
}
