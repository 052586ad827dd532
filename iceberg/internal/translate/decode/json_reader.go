package decode

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
)

// jsonReader splits a text that json.Valid has accepted, so it does not check the syntax.
type jsonReader struct {
	data []byte
	pos  int
}

// peek returns the first byte of the next key, value or closing bracket.
func (r *jsonReader) peek() byte {
	for ; ; r.pos++ {
		if b := r.data[r.pos]; b > ' ' && b != ',' && b != ':' {
			return b
		}
	}
}

// more reports whether an array or object continues, and otherwise consumes its end.
func (r *jsonReader) more() bool {
	if b := r.peek(); b != ']' && b != '}' {
		return true
	}
	r.pos++
	return false
}

// raw returns the text of the next key or value.
func (r *jsonReader) raw() []byte {
	first := r.peek()
	start := r.pos
	r.pos++
	switch first {
	case '{', '[':
		for r.more() {
			r.raw() // json.Valid has bounded the depth
		}
	case '"':
		for ; r.data[r.pos] != '"'; r.pos++ {
			if r.data[r.pos] == '\\' {
				r.pos++
			}
		}
		r.pos++
	default:
		for r.pos < len(r.data) && !endsLiteral(r.data[r.pos]) {
			r.pos++
		}
	}
	return r.data[start:r.pos]
}

func endsLiteral(b byte) bool { return b <= ' ' || b == ',' || b == ']' || b == '}' }

// unquote decodes a JSON string that has a valid syntax and is UTF-8.
func unquote(quoted []byte) ([]byte, error) {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return quoted[1 : len(quoted)-1], nil
	}
	text, err := jsontext.AppendUnquote(nil, quoted)
	if err != nil {
		return nil, errors.New("a string has an unpaired surrogate")
	}
	return text, nil
}
