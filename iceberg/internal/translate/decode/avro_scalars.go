package decode

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"math/big"
	"strings"
	"time"
	"uuid"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/internal/schema/client"
)

const (
	maxPrecision  = 38
	maxFixedBytes = 1024 // readers allocate a fixed's length even for a null
	secondsPerDay = 24 * 60 * 60

	// connectPrecision is what Kafka Connect's Avro converter declares for a decimal of unknown precision.
	connectPrecision = 64
	maxConnectScale  = 18 // leaves 20 digits before the point
)

func avroPrimitive(t *client.AvroType, s *Shape) avroFunc {
	switch t.Kind {
	case "null":
		s.Kind = spec.String
		return func(_ *avroReader, row *datafile.Row, level datafile.Level) { row.Null(s.Column, level) }
	case "boolean":
		s.Kind = spec.Boolean
		return func(r *avroReader, row *datafile.Row, level datafile.Level) { row.Int(s.Column, level, r.boolean()) }
	case "int":
		return avroInteger(t, s, spec.Int, math.MinInt32, math.MaxInt32, 1)
	case "long":
		return avroInteger(t, s, spec.Long, math.MinInt64, math.MaxInt64, 1)
	case "float", "double":
		s.Kind = spec.Double
		if t.Kind == "float" {
			s.Kind = spec.Float
		}
		return func(r *avroReader, row *datafile.Row, level datafile.Level) { row.Float(s.Column, level, r.float(t)) }
	case "string":
		s.Kind = spec.String
		return func(r *avroReader, row *datafile.Row, level datafile.Level) {
			r.fail(s.writeString(row, level, r.bytes(t)))
		}
	case "enum":
		s.Kind = spec.String
		return func(r *avroReader, row *datafile.Row, level datafile.Level) {
			if i, ok := r.index(len(t.Symbols), "enum index"); ok {
				row.Bytes(s.Column, level, []byte(t.Symbols[i]))
			}
		}
	}
	switch {
	case t.Size == 16 && t.Logical == "uuid":
		s.Kind = spec.UUID
	case t.Size > 0 && t.Size <= maxFixedBytes:
		s.Kind = spec.Fixed
		s.Length = t.Size
	default:
		s.Kind = spec.Binary
	}
	return func(r *avroReader, row *datafile.Row, level datafile.Level) { row.Bytes(s.Column, level, r.bytes(t)) }
}

// avroLogical returns nil if the underlying type applies, as Avro requires for unknown and invalid logical types.
func avroLogical(t *client.AvroType, s *Shape) avroFunc {
	timestamp := spec.TimestampTZ
	if strings.HasPrefix(t.Logical, "local-") {
		timestamp = spec.Timestamp
	}
	switch t.Kind + " " + t.Logical {
	case "int date":
		return avroInteger(t, s, spec.Date, math.MinInt32, math.MaxInt32, 1)
	case "int time-millis":
		return avroInteger(t, s, spec.Time, 0, secondsPerDay*1e3-1, 1000)
	case "long time-micros":
		return avroInteger(t, s, spec.Time, 0, secondsPerDay*1e6-1, 1)
	case "long timestamp-millis", "long local-timestamp-millis":
		return avroInteger(t, s, timestamp, math.MinInt64/1000, math.MaxInt64/1000, 1000)
	case "long timestamp-micros", "long local-timestamp-micros":
		return avroInteger(t, s, timestamp, math.MinInt64, math.MaxInt64, 1)
	case "long timestamp-nanos", "long local-timestamp-nanos":
		s.Kind = timestamp
		return func(r *avroReader, row *datafile.Row, level datafile.Level) {
			row.Int(s.Column, level, time.Unix(0, r.long()).UnixMicro())
		}
	case "string uuid":
		return avroUUID(t, s)
	case "bytes decimal", "fixed decimal":
		if isValidDecimal(t) && fitsIcebergDecimal(t) {
			return avroDecimal(t, s)
		}
	}
	return nil
}

func isValidDecimal(t *client.AvroType) bool {
	return isDecimal(t) && (t.Kind == "bytes" || t.Kind == "fixed") && t.Precision > 0 && t.Scale >= 0 && t.Scale <= t.Precision
}

func fitsIcebergDecimal(t *client.AvroType) bool {
	return t.Precision <= maxPrecision || t.Precision == connectPrecision && t.Scale <= maxConnectScale
}

func avroInteger(t *client.AvroType, s *Shape, kind spec.Kind, lowest, highest, factor int64) avroFunc {
	s.Kind = kind
	what := cmp.Or(t.Logical, t.Kind)
	return func(r *avroReader, row *datafile.Row, level datafile.Level) {
		row.Int(s.Column, level, r.between(lowest, highest, what)*factor)
	}
}

func avroUUID(t *client.AvroType, s *Shape) avroFunc {
	s.Kind = spec.UUID
	return func(r *avroReader, row *datafile.Row, level datafile.Level) {
		var id uuid.UUID
		b := r.bytes(t)
		if len(b) == 36 && id.UnmarshalText(b) == nil { // Avro allows only the form with hyphens
			row.Bytes(s.Column, level, id[:])
			return
		}
		r.fail(fmt.Errorf("invalid UUID %.40q", b))
	}
}

func avroDecimal(t *client.AvroType, s *Shape) avroFunc {
	s.Kind = spec.Decimal
	s.Precision = min(t.Precision, maxPrecision)
	s.Scale = t.Scale
	// Read as unsigned numbers, the values with too many digits form one range: from 10^precision to 2^128 - 10^precision.
	var first, last datafile.Int128
	limit := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(s.Precision)), nil)
	limit.FillBytes(first[:])
	limit.Sub(new(big.Int).Lsh(big.NewInt(1), 128), limit).FillBytes(last[:])
	return func(r *avroReader, row *datafile.Row, level datafile.Level) {
		v, ok := datafile.ParseInt128(r.bytes(t))
		if !ok || bytes.Compare(v[:], first[:]) >= 0 && bytes.Compare(v[:], last[:]) <= 0 {
			r.fail(fmt.Errorf("the decimal is empty or has more than %d digits", s.Precision))
		}
		row.Decimal(s.Column, level, v)
	}
}
