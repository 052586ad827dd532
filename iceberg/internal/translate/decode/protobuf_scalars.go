package decode

import (
	"encoding/binary"
	"fmt"
	"math"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
)

func protoScalar(d protoreflect.FieldDescriptor, s *Shape) protoFunc {
	switch d.Kind() {
	case protoreflect.BoolKind:
		return protoInteger(s, spec.Boolean, func(n uint64) (int64, bool) { return int64(min(n, 1)), true })
	case protoreflect.Int32Kind, protoreflect.Sfixed32Kind:
		return protoInteger(s, spec.Int, protoInt32)
	case protoreflect.Sint32Kind:
		return protoInteger(s, spec.Int, func(n uint64) (int64, bool) { return protowire.DecodeZigZag(n), n <= math.MaxUint32 })
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		return protoInteger(s, spec.Long, func(n uint64) (int64, bool) { return int64(n), n <= math.MaxUint32 })
	case protoreflect.Int64Kind, protoreflect.Sfixed64Kind:
		return protoInteger(s, spec.Long, func(n uint64) (int64, bool) { return int64(n), true })
	case protoreflect.Sint64Kind:
		return protoInteger(s, spec.Long, func(n uint64) (int64, bool) { return protowire.DecodeZigZag(n), true })
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		s.Kind = spec.Decimal
		s.Precision = 20
		return func(row *datafile.Row, level datafile.Level, v wireValue) error {
			var unscaled datafile.Int128
			binary.BigEndian.PutUint64(unscaled[8:], v.number)
			row.Decimal(s.Column, level, unscaled)
			return nil
		}
	case protoreflect.FloatKind:
		s.Kind = spec.Float
		return func(row *datafile.Row, level datafile.Level, v wireValue) error {
			row.Float(s.Column, level, float64(math.Float32frombits(uint32(v.number))))
			return nil
		}
	case protoreflect.DoubleKind:
		s.Kind = spec.Double
		return func(row *datafile.Row, level datafile.Level, v wireValue) error {
			row.Float(s.Column, level, math.Float64frombits(v.number))
			return nil
		}
	case protoreflect.EnumKind:
		return protoEnum(d.Enum().Values(), s)
	case protoreflect.StringKind:
		s.Kind = spec.String
		return func(row *datafile.Row, level datafile.Level, v wireValue) error {
			return s.writeString(row, level, v.bytes)
		}
	}
	s.Kind = spec.Binary
	return func(row *datafile.Row, level datafile.Level, v wireValue) error {
		row.Bytes(s.Column, level, v.bytes)
		return nil
	}
}

// protoInt32 accepts negative numbers with and without sign extension.
func protoInt32(n uint64) (int64, bool) {
	if int64(n) < math.MinInt32 || int64(n) > math.MaxUint32 {
		return int64(n), false
	}
	return int64(int32(n)), true
}

func protoInteger(s *Shape, kind spec.Kind, convert func(uint64) (n int64, inRange bool)) protoFunc {
	s.Kind = kind
	return func(row *datafile.Row, level datafile.Level, v wireValue) error {
		n, ok := convert(v.number)
		if !ok {
			return fmt.Errorf("%d is out of range for a 32-bit field", n)
		}
		row.Int(s.Column, level, n)
		return nil
	}
}

func protoEnum(values protoreflect.EnumValueDescriptors, s *Shape) protoFunc {
	s.Kind = spec.String
	return func(row *datafile.Row, level datafile.Level, v wireValue) error {
		n, ok := protoInt32(v.number)
		if named := values.ByNumber(protoreflect.EnumNumber(n)); ok && named != nil {
			row.Bytes(s.Column, level, []byte(named.Name()))
		} else {
			row.Bytes(s.Column, level, strconv.AppendInt(nil, n, 10))
		}
		return nil
	}
}

// protoDefault returns a field's declared default as it would be on the wire.
func protoDefault(d protoreflect.FieldDescriptor) (v wireValue) {
	if !d.HasDefault() {
		return v
	}
	switch value := d.Default().Interface().(type) {
	case bool:
		v.number = protowire.EncodeBool(value)
	case int32, int64:
		v.number = uint64(d.Default().Int())
		if d.Kind() == protoreflect.Sint32Kind || d.Kind() == protoreflect.Sint64Kind {
			v.number = protowire.EncodeZigZag(d.Default().Int())
		}
	case uint32, uint64:
		v.number = d.Default().Uint()
	case float32:
		v.number = uint64(math.Float32bits(value))
	case float64:
		v.number = math.Float64bits(value)
	case protoreflect.EnumNumber:
		v.number = uint64(value)
	case string:
		v.bytes = []byte(value)
	case []byte:
		v.bytes = value
	}
	return v
}
