// Package jsontree parses and prints JSON while keeping the order of keys and the digits of numbers. Both are part of the identity of
// an Avro or JSON schema, and encoding/json's maps lose them. A value is nil, bool, string, json.Number, []any or Object.
package jsontree

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/streambus/streambus/internal/schema/formats/limit"
)

// maxDigits bounds the length and the exponent of a number, which validators expand to a big.Rat.
const maxDigits = 1000

// Member is a key of an Object and its value.
type Member struct {
	Key   string
	Value any
}

// Object is a JSON object with distinct keys, in the order of the text.
type Object []Member

// Get returns a key's value.
func (o Object) Get(key string) (value any, found bool) {
	for _, m := range o {
		if m.Key == key {
			return m.Value, true
		}
	}
	return nil, false
}

// Lookup returns a key's value if it has type T.
func Lookup[T any](o Object, key string) (T, bool) {
	value, _ := o.Get(key)
	typed, ok := value.(T)
	return typed, ok
}

// StringAt returns the string or number at a path of keys, or "".
func StringAt(o Object, path ...string) string {
	var value any = o
	for _, key := range path {
		parent, _ := value.(Object)
		value, _ = parent.Get(key)
	}
	if number, ok := value.(json.Number); ok {
		return string(number)
	}
	text, _ := value.(string)
	return text
}

// Parse parses one value with at most maxDepth nested arrays and objects. A repeated key keeps its first position and its last value.
func Parse(text string, maxDepth int) (any, error) {
	p := parser{text: text, maxDepth: maxDepth}
	p.in = jsontext.NewDecoder(bytes.NewBufferString(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	value, err := p.value()
	if err == nil && len(bytes.TrimLeft(p.in.UnreadBuffer(), " \t\r\n")) == 0 {
		return value, nil
	}
	if errors.Is(err, limit.ErrExceeded) {
		return nil, err
	}
	// A decoder reads a stream of values, so it has no error for an empty text or a second value.
	if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal([]byte(text), new(json.RawMessage))); ok {
		return nil, fmt.Errorf("invalid JSON at byte %d: %w", syntax.Offset, syntax)
	}
	return nil, fmt.Errorf("invalid JSON: %w", err)
}

// ParseValue parses a record's key or value.
func ParseValue(text []byte) (any, error) {
	const maxDepth = 1000
	tree, err := Parse(string(text), maxDepth)
	if errors.Is(err, limit.ErrExceeded) {
		return nil, fmt.Errorf("the value has more than %d levels of nesting or a number with more than %d digits", maxDepth, maxDigits)
	}
	return tree, err
}

// StripComments replaces // and /* */ comments with a space.
func StripComments(text string) string {
	var out strings.Builder
	copied := 0
	for i := 0; i < len(text); i++ {
		var end string
		switch {
		case text[i] == '"':
			i = closingQuote(text, i)
			continue
		case strings.HasPrefix(text[i:], "//"):
			end = "\n"
		case strings.HasPrefix(text[i:], "/*"):
			end = "*/"
		default:
			continue
		}
		_, rest, closed := strings.Cut(text[i+2:], end)
		if !closed && end == "*/" {
			break // Parse reports it
		}
		out.WriteString(text[copied:i])
		out.WriteByte(' ')
		copied = len(text) - len(rest)
		i = copied - 1
	}
	return out.String() + text[copied:]
}

func closingQuote(text string, opening int) int {
	i := opening + 1
	for ; i < len(text) && text[i] != '"'; i++ {
		if text[i] == '\\' {
			i++
		}
	}
	return i
}

// parser builds a tree whose numbers and plain strings are parts of text.
type parser struct {
	in       *jsontext.Decoder
	text     string
	maxDepth int
}

func (p *parser) value() (any, error) {
	switch p.in.PeekKind() {
	case '"':
		return p.string()
	case '0':
		return p.number()
	}
	token, err := p.in.ReadToken()
	if p.in.StackDepth() > p.maxDepth {
		return nil, limit.Errorf("more than %d levels of nesting", p.maxDepth)
	}
	switch token.Kind() {
	case '{':
		return p.object()
	case '[':
		return p.array()
	case 't', 'f':
		return token.Bool(), nil
	}
	return nil, err
}

// literal returns the text of the next string or number.
func (p *parser) literal() (string, error) {
	raw, err := p.in.ReadValue()
	end := int(p.in.InputOffset())
	return p.text[end-len(raw) : end], err
}

func (p *parser) number() (json.Number, error) {
	digits, err := p.literal()
	exponent := 0
	if e := strings.IndexAny(digits, "eE"); e >= 0 {
		exponent, _ = strconv.Atoi(digits[e+1:]) // saturates on overflow
	}
	if len(digits) > maxDigits || exponent > maxDigits || exponent < -maxDigits {
		err = limit.Errorf("the number %.20s has more than %d digits", digits, maxDigits)
	}
	return json.Number(digits), err
}

func (p *parser) string() (string, error) {
	quoted, err := p.literal()
	if err != nil {
		return "", err
	}
	if !strings.Contains(quoted, `\`) {
		return quoted[1 : len(quoted)-1], nil
	}
	text, _ := jsontext.AppendUnquote(nil, quoted) // invalid Unicode becomes U+FFFD
	return string(text), nil
}

func (p *parser) array() ([]any, error) {
	list := []any{}
	for p.in.PeekKind() != ']' {
		item, err := p.value()
		if err != nil {
			return nil, err
		}
		list = append(list, item)
	}
	_, err := p.in.ReadToken()
	return list, err
}

func (p *parser) object() (Object, error) {
	object := Object{}
	positions := map[string]int{}
	for p.in.PeekKind() != '}' {
		key, err := p.string()
		if err != nil {
			return nil, err
		}
		value, err := p.value()
		if err != nil {
			return nil, err
		}
		if i, repeated := positions[key]; repeated {
			object[i].Value = value
			continue
		}
		positions[key] = len(object)
		object = append(object, Member{key, value})
	}
	_, err := p.in.ReadToken()
	return object, err
}
