package telemetry

import (
	"strconv"
	"strings"
)

// This file writes metrics that have a series for each topic, partition or group. Prometheus' library needs 5 µs of CPU for each series,
// which is 250 ms for 50,000. Writing the text directly takes a twentieth of that.

// family is a metric with many series.
type family struct {
	name, kind, help string
	labels           []string
}

// header appends the lines that come before the series.
func (f *family) header(dst []byte) []byte {
	for _, part := range []string{"# HELP ", f.name, " ", f.help, "\n# TYPE ", f.name, " ", f.kind, "\n"} {
		dst = append(dst, part...)
	}
	return dst
}

var labelEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// appendLabels appends the label set that follows a metric's name.
func appendLabels(dst []byte, names []string, values ...string) []byte {
	for i, value := range values {
		separator := byte(',')
		if i == 0 {
			separator = '{'
		}
		dst = append(append(append(dst, separator), names[i]...), `="`...)
		if strings.ContainsAny(value, "\\\"\n") {
			value = labelEscaper.Replace(value)
		}
		dst = append(append(dst, value...), '"')
	}
	if len(values) > 0 {
		dst = append(dst, '}')
	}
	return append(dst, ' ')
}

// sample appends one series. There is a value for each of the family's labels.
func (f *family) sample(dst []byte, value int64, labels ...string) []byte {
	return append(strconv.AppendInt(appendLabels(append(dst, f.name...), f.labels, labels...), value, 10), '\n')
}

// rows are the labels of series that several metrics have, written once.
type rows struct {
	text []byte
	ends []int
}

func (r *rows) add(names []string, values ...string) {
	r.text = appendLabels(r.text, names, values...)
	r.ends = append(r.ends, len(r.text))
}

// write appends a metric with a value for each row. A row for which ok is false has no series of this metric.
func (r *rows) write(dst []byte, f *family, value func(row int) (v float64, ok bool)) []byte {
	dst = f.header(dst)
	begin := 0
	for i, end := range r.ends {
		if v, ok := value(i); ok {
			dst = append(append(dst, f.name...), r.text[begin:end]...)
			dst = append(appendValue(dst, v), '\n')
		}
		begin = end
	}
	return dst
}

// appendValue appends a number, with a fast path for integers, the common case.
func appendValue(dst []byte, v float64) []byte {
	if whole := int64(v); float64(whole) == v && whole < 1<<53 && whole > -1<<53 {
		return strconv.AppendInt(dst, whole, 10)
	}
	return strconv.AppendFloat(dst, v, 'g', -1, 64)
}

// series are metrics whose cardinality depends on the node's topics, groups or clients.
type series interface {
	families() []*family
	// read collects the values for one scrape.
	read() reading
}

// reading holds the values for one scrape.
type reading interface {
	// countSeries reports the number of series that each topic needs, and under the empty name the number independent of topics.
	countSeries(add func(topic string, series int))
	write(dst []byte, own *selection) []byte
}
