package state

// SCHEMA records dominate the time to load a registry, so their usual forms bypass encoding/json.

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"unicode/utf8"
)

const (
	textField = `"schema":"`
	// textPlaceholder stands for the text that cutText removed.
	textPlaceholder = "?"
)

// decodePlainKey accepts a SCHEMA key only if encode would return the same bytes, and its subject is ASCII without escapes.
func decodePlainKey(data []byte) (key recordKey, ok bool) {
	data, hasPrefix := bytes.CutPrefix(data, []byte(`{"keytype":"SCHEMA","subject":"`))
	data, hasSuffix := bytes.CutSuffix(data, []byte(`,"magic":1}`))
	subject, digits, _ := bytes.Cut(data, []byte(`","version":`))
	special := func(c byte) bool { return c < ' ' || c > '~' || c == '"' || c == '\\' }
	if !hasPrefix || !hasSuffix || len(subject) == 0 || slices.ContainsFunc(subject, special) {
		return key, false
	}
	version, err := strconv.ParseUint(string(digits), 10, 31)
	if err != nil || digits[0] == '0' {
		return key, false
	}
	return recordKey{Type: schemaKey, Subject: Subject(subject), Version: int32(version), Magic: 1}, true
}

// decodeSchemaValue also returns the fields other than the text, if any of them is unknown.
func decodeSchemaValue(data []byte) (value schemaValue, extra Fields, err error) {
	if text, rest, ok := cutText(data); ok {
		if value, extra, err = unmarshalSchemaValue(rest); value.Text == textPlaceholder {
			value.Text = text
			return value, extra, err
		}
	}
	return unmarshalSchemaValue(data)
}

func unmarshalSchemaValue(data []byte) (value schemaValue, extra Fields, err error) {
	value.ID = -1
	if decodeStrictly(data, &value) != nil {
		err = cmp.Or(json.Unmarshal(data, &value), json.Unmarshal(data, &extra))
		delete(extra, "schema")
	}
	return value, extra, err
}

// cutText takes the schema's text out of a SCHEMA value in one pass. encoding/json needs three.
// Anything unusual, such as a \u escape or a space after the colon, is left to encoding/json.
func cutText(data []byte) (text string, rest []byte, ok bool) {
	start := findText(data)
	if start < 0 {
		return "", nil, false
	}
	unquoted := make([]byte, 0, 4096) // on the stack
	for i := start; i < len(data)-1 && data[i] >= ' '; i++ {
		c := data[i]
		switch c {
		case '"':
			return string(unquoted), slices.Concat(data[:start], []byte(textPlaceholder), data[i:]), utf8.Valid(unquoted)
		case '\\':
			i++
			if c = unescaped[data[i]]; c == 0 {
				return "", nil, false
			}
		}
		unquoted = append(unquoted, c)
	}
	return "", nil, false
}

var unescaped = [256]byte{'"': '"', '\\': '\\', '/': '/', 'n': '\n', 'r': '\r', 't': '\t'}

// findText returns the index after the outermost object's textField, or -1.
func findText(data []byte) int {
	depth := 0
	quoted := false
	for i := 0; i < len(data); i++ {
		switch c := data[i]; {
		case c == '\\':
			i++
		case quoted:
			quoted = c != '"'
		case c == '"' && depth == 1 && bytes.HasPrefix(data[i:], []byte(textField)):
			return i + len(textField)
		case c == '"':
			quoted = true
		case c == '{':
			depth++
		case c == '}':
			depth--
		}
	}
	return -1
}
