package decode

// Kafka Connect marks a logical type with a name, and its converters carry that name into registry schemas. This file has what the
// names mean; connect_avro.go, connect_json.go and connect_protobuf.go find them. A name on an unexpected type is ignored.

import (
	"math"
	"strings"
	"time"

	"github.com/streambus/streambus/iceberg/internal/spec"
)

const (
	connectDecimal       = "org.apache.kafka.connect.data.Decimal"
	variableScaleDecimal = "io.debezium.data.VariableScaleDecimal"

	// Debezium sends these numbers for PostgreSQL's infinite timestamps, whatever the column's unit.
	positiveInfinity = 9223372036825200000
	negativeInfinity = -9223372036832400000
)

// integerTime is a date, time or timestamp that is sent as a count of units.
type integerTime struct {
	kind spec.Kind
	unit time.Duration // not of a date
}

var integerTimes = map[string]integerTime{
	"org.apache.kafka.connect.data.Date":      {kind: spec.Date},
	"org.apache.kafka.connect.data.Time":      {spec.Time, time.Millisecond},
	"org.apache.kafka.connect.data.Timestamp": {spec.TimestampTZ, time.Millisecond},
	"io.debezium.time.Date":                   {kind: spec.Date},
	"io.debezium.time.Time":                   {spec.Time, time.Millisecond},
	"io.debezium.time.MicroTime":              {spec.Time, time.Microsecond},
	"io.debezium.time.NanoTime":               {spec.Time, time.Nanosecond},
	"io.debezium.time.Timestamp":              {spec.Timestamp, time.Millisecond},
	"io.debezium.time.MicroTimestamp":         {spec.Timestamp, time.Microsecond},
	"io.debezium.time.NanoTimestamp":          {spec.Timestamp, time.Nanosecond},
}

// convert returns Iceberg's days or microseconds.
func (t integerTime) convert(n int64) (_ int64, inRange bool) {
	switch {
	case t.kind == spec.Date:
		return n, n == int64(int32(n))
	case n == positiveInfinity || n == negativeInfinity:
	case t.unit == time.Nanosecond:
		n = time.Unix(0, n).UnixMicro()
	case t.unit == time.Millisecond:
		if n < math.MinInt64/1000 || n > math.MaxInt64/1000 {
			return 0, false
		}
		n *= 1000
	}
	return n, t.kind != spec.Time || 0 <= n && n < microsPerDay
}

// textTime is a date, time or timestamp that is sent in the notation of ISO 8601.
type textTime struct {
	kind  spec.Kind
	parse func([]byte) (int64, bool)
}

var textTimes = map[string]textTime{
	"io.debezium.time.IsoDate":        {spec.Date, parseDate},
	"io.debezium.time.IsoTime":        {spec.Time, parseTime},
	"io.debezium.time.ZonedTime":      {spec.Time, parseTime},
	"io.debezium.time.IsoTimestamp":   {spec.Timestamp, parseDateTimeOrInfinity},
	"io.debezium.time.ZonedTimestamp": {spec.TimestampTZ, parseDateTimeOrInfinity},
}

func parseDateTimeOrInfinity(text []byte) (int64, bool) {
	switch {
	case strings.EqualFold(string(text), "infinity"):
		return positiveInfinity, true
	case strings.EqualFold(string(text), "-infinity"):
		return negativeInfinity, true
	}
	return parseDateTime(text)
}
