package rpc

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// filter is a list of conditions that must all hold. Text is looked for in the bytes; only a condition on a field decodes the value.
type filter []condition

type condition struct {
	not bool
	in  string // "", key, value, header or field
	of  string // name of the header, or path of the field
	op  string // of a field: ":" contains, or = < > <= >=
	to  string
}

// maxConditions limits what one record costs.
const maxConditions = 32

// parseFilter reads words such as: paid key:42 header.trace:ab1 value.total>100 -test "two words".
func parseFilter(text string) (filter, error) {
	words, err := splitWords(text)
	if err != nil {
		return nil, err
	}
	if len(words) > maxConditions {
		return nil, invalid("filter: more than %d conditions", maxConditions)
	}
	var f filter
	for _, w := range words {
		c, err := parseCondition(w)
		if err != nil {
			return nil, err
		}
		f = append(f, c)
	}
	return f, nil
}

// splitWords splits at blanks outside of quotes.
func splitWords(text string) (words []string, err error) {
	var word []byte
	quoted, begun := false, false
	for i := range len(text) {
		switch c := text[i]; {
		case c == '"':
			quoted, begun = !quoted, true
		case c == ' ' && !quoted:
			if begun {
				words = append(words, string(word))
			}
			word, begun = word[:0], false
		default:
			word, begun = append(word, c), true
		}
	}
	if quoted {
		return nil, invalid("filter: unterminated quote")
	}
	if begun {
		words = append(words, string(word))
	}
	return words, nil
}

func parseCondition(word string) (condition, error) {
	rest, not := strings.CutPrefix(word, "-")
	c := condition{not: not, op: ":", to: rest}
	for _, in := range []string{"key", "value"} {
		if to, ok := strings.CutPrefix(rest, in+":"); ok {
			c.in, c.to = in, to
		}
	}
	if named, ok := strings.CutPrefix(rest, "header."); ok {
		c.in = "header"
		if c.of, c.to, ok = strings.Cut(named, ":"); !ok {
			return c, invalid("filter: %.60q is not header.NAME:text", word)
		}
	}
	if path, ok := strings.CutPrefix(rest, "value."); ok {
		at := strings.IndexAny(path, ":=<>")
		if at <= 0 {
			return c, invalid("filter: invalid condition %.60q: expected value.FIELD, an operator (: = < > <= >=) and a value", word)
		}
		c.in, c.of, c.op, c.to = "field", path[:at], path[at:at+1], path[at+1:]
		if to, ok := strings.CutPrefix(c.to, "="); ok && (c.op == "<" || c.op == ">") {
			c.op, c.to = c.op+"=", to
		}
	}
	if c.to == "" {
		return c, invalid("filter: %.60q has an empty search term", word)
	}
	return c, nil
}

func (f filter) matches(r *kgo.Record) bool {
	var value any // decoded, if a condition needs it
	decoded := false
	for _, c := range f {
		holds := false
		switch c.in {
		case "key":
			holds = bytes.Contains(r.Key, []byte(c.to))
		case "value":
			holds = bytes.Contains(r.Value, []byte(c.to))
		case "header":
			holds = slices.ContainsFunc(r.Headers, func(h kgo.RecordHeader) bool { return h.Key == c.of && bytes.Contains(h.Value, []byte(c.to)) })
		case "field":
			if len(r.Value) > maxDecodedValue {
				holds = c.compare(scanField(r.Value, c.of))
				break
			}
			if !decoded {
				decoded = true
				in := json.NewDecoder(bytes.NewReader(r.Value))
				in.UseNumber()
				_ = in.Decode(&value) // nil: it has no fields
			}
			holds = c.compare(fieldOf(value, c.of))
		default:
			text := []byte(c.to)
			holds = bytes.Contains(r.Value, text) || bytes.Contains(r.Key, text) ||
				slices.ContainsFunc(r.Headers, func(h kgo.RecordHeader) bool { return bytes.Contains(h.Value, text) })
		}
		if holds == c.not {
			return false
		}
	}
	return true
}

// fieldOf finds a field such as customer.address.0; nil if it is not there.
func fieldOf(v any, path string) any {
	for name := range strings.SplitSeq(path, ".") {
		switch in := v.(type) {
		case map[string]any:
			v = in[name]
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
	return v
}

// maxDecodedValue is the size up to which a value is decoded whole, which can take fifty times that memory.
const maxDecodedValue = 32 << 10

// scanField is fieldOf for JSON text. It decodes only the field, and returns a large object or array as its text.
func scanField(value []byte, path string) (field any) {
	in := json.NewDecoder(bytes.NewReader(value))
	var raw json.RawMessage
	for name := range strings.SplitSeq(path, ".") {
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
	return field
}

// compare compares numbers as numbers, and all else as text.
func (c condition) compare(v any) bool {
	if v == nil {
		return false
	}
	text := fmt.Sprint(v)
	order := cmp.Compare(text, c.to)
	x, err1 := strconv.ParseFloat(text, 64)
	y, err2 := strconv.ParseFloat(c.to, 64)
	if err1 == nil && err2 == nil {
		order = cmp.Compare(x, y)
	}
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
