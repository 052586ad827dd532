package decode

import (
	"bytes"
	"encoding/json"
	"fmt"
	"iter"
	"math"
	"strconv"

	"github.com/streambus/streambus/iceberg/internal/datafile"
	"github.com/streambus/streambus/iceberg/internal/spec"
)

// PlainJSON is one valid JSON value in UTF-8, without white space between its tokens.
type PlainJSON []byte

// ParsePlainJSON validates and normalizes JSON in any Unicode encoding. The result is valid until the buffer's next use.
// encoding/json limits the nesting to 10,000 levels.
func ParsePlainJSON(buffer *bytes.Buffer, data []byte) (PlainJSON, error) {
	text, err := jsonToUTF8(data)
	if err == nil {
		buffer.Reset()
		err = json.Compact(buffer, text)
	}
	if err != nil {
		return nil, fmt.Errorf("invalid JSON: %w", err)
	}
	return buffer.Bytes(), nil
}

// InferredType is the type of the column that holds a JSON value exactly.
type InferredType string

// The inferred types. Their values are stored in tables.
const (
	InferredNull    InferredType = "null" // needs no column
	InferredNone    InferredType = ""     // no column type holds the value
	InferredBoolean InferredType = "boolean"
	InferredLong    InferredType = "long"
	InferredDouble  InferredType = "double"
	InferredString  InferredType = "string"
	InferredJSON    InferredType = "json" // an object or array, as text
)

// Kind returns the Iceberg type, or 0 if the type has no column.
func (t InferredType) Kind() spec.Kind {
	switch t {
	case InferredBoolean:
		return spec.Boolean
	case InferredLong:
		return spec.Long
	case InferredDouble:
		return spec.Double
	case InferredString, InferredJSON:
		return spec.String
	}
	return 0
}

// Member is a member of a PlainJSON object, whose bytes it may alias.
type Member struct {
	Name []byte
	Type InferredType
	Raw  []byte // the JSON of the name and the value, with their colon

	integer int64
	float   float64
	text    []byte
}

// IsObject reports whether the value has members.
func (j PlainJSON) IsObject() bool { return j[0] == '{' }

// Members iterates over the members of an object, including those with duplicate names.
func (j PlainJSON) Members() iter.Seq[Member] {
	return func(yield func(Member) bool) {
		for r := (jsonReader{data: j, pos: 1}); r.more(); {
			start := r.pos
			name, err := unquote(r.raw())
			m := Member{Name: name, text: r.raw()}
			m.Raw = j[start:r.pos]
			if err == nil {
				m.Type = m.parse()
			}
			if !yield(m) {
				return
			}
		}
	}
}

func (m *Member) parse() InferredType {
	var err error
	switch m.text[0] {
	case 'n':
		return InferredNull
	case 't', 'f':
		m.integer, _ = parseBoolean(m.text)
		return InferredBoolean
	case '{', '[':
		return InferredJSON
	case '"':
		if m.text, err = unquote(m.text); err == nil {
			return InferredString
		}
	default:
		if !bytes.ContainsAny(m.text, ".eE") {
			if m.integer, err = strconv.ParseInt(string(m.text), 10, 64); err == nil {
				return InferredLong
			}
		} else if m.float, err = strconv.ParseFloat(string(m.text), 64); err == nil && keepsDigits(m.float, m.text) {
			return InferredDouble
		}
	}
	return InferredNone
}

// keepsDigits reports whether a double, printed again, has all significant digits of the number from which it was parsed.
func keepsDigits(v float64, number []byte) bool {
	const (
		safeDigits = 15
		maxDigits  = 40
		minNormal  = 0x1p-1022
	)
	if len(number) <= safeDigits && math.Abs(v) >= minNormal {
		return true
	}
	digits := significantDigits(number)
	if len(digits) == 0 || len(digits) > maxDigits {
		return len(digits) == 0
	}
	for _, precision := range []int{-1, len(digits) - 1} { // the shortest form, and that of printf
		if bytes.Equal(digits, significantDigits(strconv.AppendFloat(nil, v, 'e', precision, 64))) {
			return true
		}
	}
	return false
}

func significantDigits(number []byte) []byte {
	if i := bytes.IndexAny(number, "eE"); i >= 0 {
		number = number[:i]
	}
	return bytes.Trim(bytes.Replace(number, []byte("."), nil, 1), "-0")
}

// AsDouble returns an integer as a double, if that is exact. Many serializers print the double 10.0 as 10.
func (m Member) AsDouble() (_ Member, ok bool) {
	const maxExact = 1 << 53
	ok = m.Type == InferredLong && -maxExact <= m.integer && m.integer <= maxExact
	m.Type = InferredDouble
	m.float = float64(m.integer)
	return m, ok
}

// Write writes the value to a top-level column of its type.
func (m *Member) Write(row *datafile.Row, column *datafile.Node) {
	switch m.Type {
	case InferredBoolean, InferredLong:
		row.Int(column, 0, m.integer)
	case InferredDouble:
		row.Float(column, 0, m.float)
	case InferredString, InferredJSON:
		row.Bytes(column, 0, m.text)
	default:
		row.Null(column, 0)
	}
}
