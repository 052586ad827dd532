package decode

import (
	"bytes"
	"errors"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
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

// unquote decodes a valid JSON string. Unlike encoding/json, it does not replace unpaired surrogates.
func unquote(quoted []byte) ([]byte, error) {
	rest := quoted[1 : len(quoted)-1]
	if bytes.IndexByte(rest, '\\') < 0 {
		return rest, nil
	}
	text := make([]byte, 0, len(rest))
	codeUnit := func() rune {
		n, _ := strconv.ParseUint(string(rest[2:6]), 16, 16)
		rest = rest[6:]
		return rune(n)
	}
	for len(rest) > 0 {
		switch {
		case rest[0] != '\\':
			text = append(text, rest[0])
			rest = rest[1:]
		case rest[1] != 'u':
			text = append(text, "\"\\/\b\f\n\r\t"[strings.IndexByte(`"\/bfnrt`, rest[1])])
			rest = rest[2:]
		default:
			r := codeUnit()
			if utf16.IsSurrogate(r) && bytes.HasPrefix(rest, []byte(`\u`)) {
				if pair := utf16.DecodeRune(r, codeUnit()); pair != utf8.RuneError {
					r = pair
				}
			}
			if utf16.IsSurrogate(r) {
				return nil, errors.New("a string has an unpaired surrogate")
			}
			text = utf8.AppendRune(text, r)
		}
	}
	return text, nil
}
