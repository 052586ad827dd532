package kafkatools

import (
	"encoding/binary"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// recordFormat prints records as Kafka's DefaultMessageFormatter does.
type recordFormat struct {
	nothing                                           bool
	timestamp, partition, offset, headers, key, value bool
	delivery, epoch                                   bool // the tool knows neither
	columnEnd, lineEnd, headerEnd, null               string
	commits                                           commitFormat // if not nil, it replaces all other fields
	readKey, readValue, readHeader                    deserializer
}

// deserializer appends a value as Java prints it.
type deserializer func(dst, value []byte) ([]byte, error)

// deserializers are the Kafka deserializer classes with deterministic text output.
var deserializers = map[string]deserializer{
	"StringDeserializer": func(dst, v []byte) ([]byte, error) { return append(dst, v...), nil },
	"LongDeserializer": fixed(8, func(dst, v []byte) []byte {
		return strconv.AppendInt(dst, int64(binary.BigEndian.Uint64(v)), 10)
	}),
	"IntegerDeserializer": fixed(4, func(dst, v []byte) []byte {
		return strconv.AppendInt(dst, int64(int32(binary.BigEndian.Uint32(v))), 10)
	}),
	"ShortDeserializer": fixed(2, func(dst, v []byte) []byte {
		return strconv.AppendInt(dst, int64(int16(binary.BigEndian.Uint16(v))), 10)
	}),
	"DoubleDeserializer": fixed(8, func(dst, v []byte) []byte {
		return appendDouble(dst, math.Float64frombits(binary.BigEndian.Uint64(v)), 64)
	}),
	"FloatDeserializer": fixed(4, func(dst, v []byte) []byte {
		return appendDouble(dst, float64(math.Float32frombits(binary.BigEndian.Uint32(v))), 32)
	}),
	"BooleanDeserializer": fixed(1, func(dst, v []byte) []byte {
		return strconv.AppendBool(dst, v[0] == 1)
	}),
}

// fixed reads values of a certain length.
func fixed(size int, text func(dst, v []byte) []byte) deserializer {
	return func(dst, v []byte) ([]byte, error) {
		if len(v) != size {
			return dst, javaError{"org.apache.kafka.common.errors.SerializationException", "Size of data received is not " + strconv.Itoa(size)}
		}
		return text(dst, v), nil
	}
}

// appendDouble writes a number with a point, and very large and small ones with an exponent, as Java does.
func appendDouble(dst []byte, x float64, bits int) []byte {
	if size := math.Abs(x); x != 0 && !math.IsInf(x, 0) && !math.IsNaN(x) && (size < 1e-3 || size >= 1e7) {
		mantissa, exponent, _ := strings.Cut(strconv.FormatFloat(x, 'e', -1, bits), "e")
		if !strings.Contains(mantissa, ".") {
			mantissa += ".0"
		}
		n, _ := strconv.Atoi(exponent)
		return strconv.AppendInt(append(append(dst, mantissa...), 'E'), int64(n), 10)
	}
	text := strconv.FormatFloat(x, 'f', -1, bits)
	switch {
	case math.IsInf(x, 0):
		text = strings.NewReplacer("+", "", "Inf", "Infinity").Replace(text)
	case !math.IsNaN(x) && !strings.Contains(text, "."):
		text += ".0"
	}
	return append(dst, text...)
}

// newRecordPrinter parses the formatter options.
func newRecordPrinter(c *call) (*recordPrinter, error) {
	s, err := c.settings([]string{"formatter-config"}, []string{"property", "formatter-property"})
	if err != nil {
		return nil, err
	}
	s.override("key.deserializer", "key-deserializer")
	s.override("value.deserializer", "value-deserializer")
	class, err := c.one("formatter", "DefaultMessageFormatter")
	if err != nil {
		return nil, err
	}
	class = simpleName(class)
	if format := commitFormats[class]; format != nil {
		return &recordPrinter{c: c, format: recordFormat{commits: format}, skipOnError: c.has("skip-message-on-error")}, s.finish()
	}
	if !slices.Contains([]string{"DefaultMessageFormatter", "NoOpMessageFormatter"}, class) {
		return nil, usagef("--formatter %s is not supported: Java classes can't be loaded", class)
	}
	f := recordFormat{
		nothing:   class == "NoOpMessageFormatter",
		timestamp: s.flag("print.timestamp", false), partition: s.flag("print.partition", false), offset: s.flag("print.offset", false), headers: s.flag("print.headers", false),
		delivery: s.flag("print.delivery", false), epoch: s.flag("print.epoch", false), key: s.flag("print.key", false), value: s.flag("print.value", true),
		columnEnd: s.raw("key.separator", "\t"), lineEnd: s.raw("line.separator", "\n"), headerEnd: s.raw("headers.separator", ","), null: s.raw("null.literal", "null"),
	}
	for name, read := range map[string]*deserializer{"key.deserializer": &f.readKey, "value.deserializer": &f.readValue, "headers.deserializer": &f.readHeader} {
		class := s.text(name, "StringDeserializer")
		if *read = deserializers[simpleName(class)]; *read == nil {
			return nil, usagef("%s=%s is not supported: Java classes can't be loaded", name, class)
		}
	}
	return &recordPrinter{c: c, format: f, skipOnError: c.has("skip-message-on-error")}, s.finish()
}

// append appends a record, with columnEnd between the columns and lineEnd after the last.
func (f *recordFormat) append(dst []byte, r *kgo.Record) (_ []byte, err error) {
	if f.nothing {
		return dst, nil
	}
	if f.commits != nil {
		return f.commits.append(dst, r)
	}
	columns := 0
	column := func(wanted bool, text func()) {
		if !wanted || err != nil {
			return
		}
		if columns++; columns > 1 {
			dst = append(dst, f.columnEnd...)
		}
		text()
	}
	data := func(v []byte, read deserializer) {
		if v == nil {
			dst = append(dst, f.null...)
			return
		}
		dst, err = read(dst, v)
	}
	column(f.timestamp, func() {
		if kind, ok := timestampTypes[r.Attrs.TimestampType()]; ok {
			dst = strconv.AppendInt(append(dst, kind+":"...), r.Timestamp.UnixMilli(), 10)
		} else {
			dst = append(dst, "NO_TIMESTAMP"...)
		}
	})
	column(f.partition, func() { dst = strconv.AppendInt(append(dst, "Partition:"...), int64(r.Partition), 10) })
	column(f.offset, func() { dst = strconv.AppendInt(append(dst, "Offset:"...), r.Offset, 10) })
	column(f.delivery, func() { dst = append(dst, "Delivery:NOT_PRESENT"...) })
	column(f.epoch, func() { dst = append(dst, "Epoch:NOT_PRESENT"...) })
	column(f.headers, func() {
		if len(r.Headers) == 0 {
			dst = append(dst, "NO_HEADERS"...)
		}
		for i, h := range r.Headers {
			if i > 0 {
				dst = append(dst, f.headerEnd...)
			}
			dst = append(dst, h.Key+":"...)
			if data(h.Value, f.readHeader); err != nil {
				return
			}
		}
	})
	column(f.key, func() { data(r.Key, f.readKey) })
	column(f.value, func() { data(r.Value, f.readValue) })
	if columns > 0 {
		dst = append(dst, f.lineEnd...)
	}
	return dst, err
}

var timestampTypes = map[int8]string{0: "CreateTime", 1: "LogAppendTime"}
