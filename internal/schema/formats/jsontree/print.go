package jsontree

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Print returns compact JSON. Strings are escaped as by Jackson, which Java clients use.
func Print(value any) string { return string(appendValue(nil, value)) }

func appendValue(b []byte, value any) []byte {
	switch v := value.(type) {
	case bool:
		return strconv.AppendBool(b, v)
	case json.Number:
		return append(b, v...)
	case string:
		return appendString(b, v)
	case []any:
		b = append(b, '[')
		for i, item := range v {
			if i > 0 {
				b = append(b, ',')
			}
			b = appendValue(b, item)
		}
		return append(b, ']')
	case Object:
		b = append(b, '{')
		for i, m := range v {
			if i > 0 {
				b = append(b, ',')
			}
			b = append(appendString(b, m.Key), ':')
			b = appendValue(b, m.Value)
		}
		return append(b, '}')
	}
	return append(b, "null"...)
}

func appendString(b []byte, s string) []byte {
	b = append(b, '"')
	for _, c := range []byte(s) {
		if c >= ' ' && c != '"' && c != '\\' {
			b = append(b, c)
		} else if i := strings.IndexByte("\"\\\b\f\n\r\t", c); i >= 0 {
			b = append(b, '\\', `"\bfnrt`[i])
		} else {
			b = fmt.Appendf(b, `\u%04X`, c)
		}
	}
	return append(b, '"')
}

// Transform returns a copy in which f has replaced every value, innermost first. f may modify its argument.
func Transform(value any, f func(any) any) any {
	switch v := value.(type) {
	case []any:
		list := make([]any, len(v))
		for i, item := range v {
			list[i] = Transform(item, f)
		}
		return f(list)
	case Object:
		object := make(Object, len(v))
		for i, m := range v {
			object[i] = Member{m.Key, Transform(m.Value, f)}
		}
		return f(object)
	}
	return f(value)
}

// Sorted returns a copy with the keys of all objects sorted.
func Sorted(value any) any {
	return Transform(value, func(v any) any {
		if object, ok := v.(Object); ok {
			slices.SortFunc(object, func(a, b Member) int { return strings.Compare(a.Key, b.Key) })
		}
		return v
	})
}

// Unordered returns a copy with a map[string]any for each Object.
func Unordered(value any) any {
	return Transform(value, func(v any) any {
		object, ok := v.(Object)
		if !ok {
			return v
		}
		members := make(map[string]any, len(object))
		for _, m := range object {
			members[m.Key] = m.Value
		}
		return members
	})
}

// CanonicalNumbers returns a copy in which equal numbers have equal text: their significant digits and an exponent.
func CanonicalNumbers(value any) any {
	return Transform(value, func(v any) any {
		number, ok := v.(json.Number)
		if !ok {
			return v
		}
		mantissa, power, _ := strings.Cut(strings.ToLower(string(number)), "e")
		exponent, _ := strconv.Atoi(power) // zero if there is none
		whole, fraction, _ := strings.Cut(mantissa, ".")
		digits := strings.TrimLeft(whole+fraction, "-0")
		significant := strings.TrimRight(digits, "0")
		if significant == "" {
			return json.Number("0")
		}
		exponent += len(digits) - len(significant) - len(fraction)
		if number[0] == '-' {
			significant = "-" + significant
		}
		return json.Number(significant + "e" + strconv.Itoa(exponent))
	})
}
