// Package jsontree parses and prints JSON while keeping the order of keys and the digits of numbers. Both are part of the identity of
// an Avro or JSON schema, and encoding/json's maps lose them. A value is nil, bool, string, json.Number, []any or Object.
package jsontree

import (
	"encoding/json"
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
	if depth(text) > maxDepth {
		return nil, limit.Errorf("more than %d levels of nesting", maxDepth)
	}
	if data := []byte(text); !json.Valid(data) {
		err := json.Unmarshal(data, new(json.RawMessage))
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
			return nil, fmt.Errorf("invalid JSON at byte %d: %w", syntax.Offset, err)
		}
		return nil, fmt.Errorf("invalid JSON: %w", err)
	}
	p := parser{text: text}
	value := p.value()
	return value, p.err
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

func depth(text string) (deepest int) {
	for i, level := 0, 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			i = closingQuote(text, i)
		case '[', '{':
			level++
			deepest = max(deepest, level)
		case ']', '}':
			level--
		}
	}
	return deepest
}

// parser walks text that is known to be valid JSON.
type parser struct {
	text string
	pos  int
	err  error
}

// peek skips white space and separators.
func (p *parser) peek() byte {
	for ; ; p.pos++ {
		if c := p.text[p.pos]; c > ' ' && c != ',' && c != ':' {
			return c
		}
	}
}

func (p *parser) value() any {
	switch p.peek() {
	case '"':
		return p.string()
	case '{':
		return p.object()
	case '[':
		list := []any{}
		for p.pos++; p.peek() != ']'; {
			list = append(list, p.value())
		}
		p.pos++
		return list
	}
	word := p.text[p.pos:]
	if end := strings.IndexAny(word, ",]} \t\r\n"); end >= 0 {
		word = word[:end]
	}
	p.pos += len(word)
	switch word {
	case "null":
		return nil
	case "true", "false":
		return word == "true"
	}
	exponent := 0
	if e := strings.IndexAny(word, "eE"); e >= 0 {
		exponent, _ = strconv.Atoi(word[e+1:]) // saturates on overflow
	}
	if len(word) > maxDigits || exponent > maxDigits || exponent < -maxDigits {
		p.err = limit.Errorf("the number %.20s has more than %d digits", word, maxDigits)
	}
	return json.Number(word)
}

func (p *parser) string() string {
	quoted := p.text[p.pos : closingQuote(p.text, p.pos)+1]
	p.pos += len(quoted)
	if !strings.Contains(quoted, `\`) {
		return quoted[1 : len(quoted)-1]
	}
	var s string
	if err := json.Unmarshal([]byte(quoted), &s); err != nil {
		p.err = err
	}
	return s
}

func (p *parser) object() Object {
	object := Object{}
	positions := map[string]int{}
	for p.pos++; p.peek() != '}'; {
		key := p.string()
		value := p.value()
		if i, repeated := positions[key]; repeated {
			object[i].Value = value
			continue
		}
		positions[key] = len(object)
		object = append(object, Member{key, value})
	}
	p.pos++
	return object
}
