package recordfilter

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"math/big"
	"strconv"
	"strings"
	"time"
)

// document is JSON text that is parsed at most once.
type document struct {
	text   []byte
	tree   any
	parsed bool

	unescaped []byte // the strings that have escapes, once a term has needed them
}

// jsonNull is a field that is present and null.
type jsonNull struct{}

// containsEscaped finds a term that the text has with JSON escapes, such as M\u00fcller.
func (d *document) containsEscaped(term []byte) bool {
	mayBeEscaped := func(r rune) bool { return r < ' ' || r > '~' || strings.ContainsRune("\\/<>&'=+`", r) }
	if bytes.IndexByte(d.text, '\\') < 0 || !bytes.ContainsFunc(term, mayBeEscaped) {
		return false
	}
	if d.unescaped == nil {
		d.unescaped = unescapeStrings(d.text)
	}
	return bytes.Contains(d.unescaped, term)
}

// unescapeStrings decodes the JSON strings that have escapes. It separates them with quotes, which no term contains.
func unescapeStrings(text []byte) []byte {
	out := []byte{}
	start, escaped := -1, false
	for i := 0; i < len(text); i++ {
		switch {
		case text[i] == '\\':
			escaped = true
			i++
		case text[i] != '"':
		case start < 0:
			start, escaped = i, false
		default:
			var s string
			if escaped && json.Unmarshal(text[start:i+1], &s) == nil {
				out = append(append(out, s...), '"')
			}
			start = -1
		}
	}
	return out
}

// field returns nil if the field is missing, or if the text is not JSON.
func (d *document) field(path string) any {
	text := bytes.TrimPrefix(d.text, []byte("\ufeff"))
	if len(text) > maxDecodedValue {
		return scanField(text, path)
	}
	if !d.parsed {
		d.parsed = true
		in := json.NewDecoder(bytes.NewReader(text))
		in.UseNumber()
		_ = in.Decode(&d.tree) // nil has no fields
	}
	return fieldOf(d.tree, path)
}

// Fields returns fields of a value, which it finds as a condition value.PATH does: a string as its text, anything else as JSON, and nil if the
// field is missing. decode may be nil. The error says why the value could not be decoded.
func Fields(paths []string, storedValue []byte, decode Decoder) (texts []*string, undecoded error) {
	value := part{decoder: decode, stored: storedValue}
	texts = make([]*string, len(paths))
	for i, path := range paths {
		field, err := value.field(path)
		undecoded = cmp.Or(undecoded, err)
		switch field := field.(type) {
		case nil:
		case jsonNull:
			texts[i] = new("null")
		case string:
			texts[i] = &field
		default:
			var text strings.Builder
			out := json.NewEncoder(&text)
			out.SetEscapeHTML(false)
			_ = out.Encode(field) // it was decoded from JSON
			texts[i] = new(strings.TrimSpace(text.String()))
		}
	}
	return texts, undecoded
}

// fieldNames splits a path at its dots. A dot after a backslash is part of a name.
func fieldNames(path string) iter.Seq[string] {
	return func(yield func(string) bool) {
		start := 0
		for i := range len(path) + 1 {
			if i == len(path) || path[i] == '.' && !strings.HasSuffix(path[:i], `\`) {
				if !yield(strings.ReplaceAll(path[start:i], `\.`, ".")) {
					return
				}
				start = i + 1
			}
		}
	}
}

// fieldOf finds a field such as customer.address.0; nil if it is not there.
func fieldOf(v any, path string) any {
	for name := range fieldNames(path) {
		switch in := v.(type) {
		case map[string]any:
			var ok bool
			if v, ok = in[name]; !ok {
				return nil
			}
		case []any:
			i, err := strconv.Atoi(name)
			if err != nil || i < 0 || i >= len(in) {
				return nil
			}
			v = in[i]
		default:
			return nil
		}
	}
	if v == nil {
		return jsonNull{}
	}
	return v
}

// maxDecodedValue is the size up to which a value is decoded whole, which can take fifty times that memory.
const maxDecodedValue = 32 << 10

// scanField is fieldOf for JSON text. It decodes only the field, and returns a large object or array as its text.
func scanField(value []byte, path string) (field any) {
	in := json.NewDecoder(bytes.NewReader(value))
	var raw json.RawMessage
	for name := range fieldNames(path) {
		open, _ := in.Token()
		if open != json.Delim('{') && open != json.Delim('[') {
			return nil
		}
		index, notIndex := strconv.Atoi(name)
		for i := 0; ; i++ {
			if !in.More() {
				return nil
			}
			if open == json.Delim('{') {
				if key, _ := in.Token(); key == name {
					break
				}
			} else if notIndex == nil && i == index {
				break
			}
			if in.Decode(&raw) != nil {
				return nil
			}
		}
	}
	if in.Decode(&raw) != nil {
		return nil
	}
	if len(raw) > maxDecodedValue && raw[0] != '"' {
		return string(raw)
	}
	in = json.NewDecoder(bytes.NewReader(raw))
	in.UseNumber()
	_ = in.Decode(&field) // raw is valid
	if field == nil {
		return jsonNull{}
	}
	return field
}

// compare applies the operator to a field. A missing field satisfies none.
func (c condition) compare(v any) bool {
	if v == nil {
		return false
	}
	if _, null := v.(jsonNull); null {
		return c.to == "null" && (c.op == "=" || c.op == ":")
	}
	text := fmt.Sprint(v)
	if text == "NaN" && c.op != "=" && c.op != ":" {
		return false
	}
	if c.mistakesNumber(v, text) {
		if *c.warning == "" {
			*c.warning = fmt.Sprintf("%.60q is not a number, so it matches no record in which %.60q is one: write a number as in 1000 or 0.5", c.to, c.of)
		}
		return false
	}
	order := compareText(text, c.to)
	switch c.op {
	case "=":
		return order == 0
	case "<":
		return order < 0
	case ">":
		return order > 0
	case "<=":
		return order <= 0
	case ">=":
		return order >= 0
	}
	return strings.Contains(text, c.to)
}

// mistakesNumber reports whether the condition would compare a number as text, by which 2 is greater than 1,000. A string of digits may be an
// ID, so it counts as a number only against digits with commas.
func (c condition) mistakesNumber(field any, text string) bool {
	isNumber := func(s string) bool {
		_, err := strconv.ParseFloat(s, 64)
		return err == nil
	}
	if c.op == ":" || !isNumber(text) || isNumber(c.to) {
		return false
	}
	_, typed := field.(json.Number)
	return (typed && c.op != "=") || isNumber(strings.ReplaceAll(c.to, ",", ""))
}

// minEpochMillis tells epoch milliseconds from the prefix of a date, such as 2026.
const minEpochMillis = 1e11

// compareText compares two integers, numbers or timestamps by value, and anything else as text.
func compareText(field, operand string) int {
	integer, notInteger := strconv.ParseInt(operand, 10, 64)
	if x, err := strconv.ParseInt(field, 10, 64); err == nil && notInteger == nil {
		return cmp.Compare(x, integer) // a float cannot tell large IDs apart
	}
	if x, err := strconv.ParseFloat(field, 64); err == nil {
		if y, err := strconv.ParseFloat(operand, 64); err == nil {
			if x == y {
				return compareDecimals(field, operand)
			}
			return cmp.Compare(x, y)
		}
	} else if x, err := time.Parse(time.RFC3339, field); err == nil {
		if y, err := time.Parse(time.RFC3339, operand); err == nil {
			return x.Compare(y)
		}
		if field == operand+"T00:00:00Z" { // an Avro date
			return 0
		}
		switch {
		case notInteger != nil:
		case integer >= minEpochMillis*1e6:
			return x.Compare(time.Unix(0, integer))
		case integer >= 1e15: // as milliseconds, beyond the year 9999
			return cmp.Compare(x.UnixMicro(), integer)
		case integer >= minEpochMillis:
			return cmp.Compare(x.UnixMilli(), integer)
		}
	}
	return cmp.Compare(field, operand)
}

// maxDecimalDigits bounds the cost of an exact comparison.
const maxDecimalDigits = 100

// compareDecimals orders two numbers that round to the same float. Those with an exponent count as equal.
func compareDecimals(a, b string) int {
	var exact [2]big.Rat
	for i, text := range []string{a, b} {
		if len(text) > maxDecimalDigits || strings.Trim(text, "+-.0123456789") != "" {
			return 0
		}
		if _, ok := exact[i].SetString(text); !ok {
			return 0
		}
	}
	return exact[0].Cmp(&exact[1])
}
