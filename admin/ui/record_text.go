package ui

import (
	"bytes"
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// The produce form shows a record's key, value and headers as plain text if a browser would submit that unchanged. Otherwise it shows them
// with backslash escapes. Either way, an edit changes only the bytes that were edited.

const escapedNull = `\N`

// escapeBytes returns text without CR, NUL or invalid UTF-8. It also escapes the characters in special.
func escapeBytes(b []byte, special string) string {
	if b == nil {
		return escapedNull
	}
	var text strings.Builder
	for len(b) > 0 {
		r, n := utf8.DecodeRune(b)
		plain := (unicode.IsPrint(r) || r == '\n') && r != utf8.RuneError && !strings.ContainsRune(special, r)
		switch {
		case plain && r != '\\':
			text.WriteRune(r)
		case strings.ContainsRune("\\\r\n\t", r):
			text.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		default:
			for _, c := range b[:n] {
				fmt.Fprintf(&text, `\x%02x`, c)
			}
		}
		b = b[n:]
	}
	return text.String()
}

// parseBytes reads the text of a field.
func parseBytes(text string, escaped bool) ([]byte, error) {
	b := []byte{}
	if escaped && text == escapedNull {
		return nil, nil
	}
	for {
		i := strings.IndexByte(text, '\\')
		if !escaped || i < 0 {
			return append(b, text...), nil
		}
		c, multibyte, rest, err := strconv.UnquoteChar(text[i:], 0)
		if err != nil || multibyte {
			return nil, invalid(`invalid escape at %.12s: write \\ for a backslash`, text[i:])
		}
		b = append(append(b, text[:i]...), byte(c))
		text = rest
	}
}

// recordFields returns the values of the produce form that recordToWrite converts back to r.
func recordFields(r *v1.Record) url.Values {
	fields := url.Values{"into": {partitionPrefix + strconv.Itoa(int(r.GetPartition()))}}
	set := func(name, plain, escaped string, lossy bool) {
		fields.Set(name, plain)
		if lossy || !isText([]byte(plain)) || strings.Contains(plain, "\r") {
			fields.Set(name, escaped)
			fields.Add("escaped", name)
		}
	}
	set("key", string(r.Key), escapeBytes(r.Key, "\n"), r.Key != nil && len(r.Key) == 0 || bytes.ContainsRune(r.Key, '\n'))
	set("value", string(r.Value), escapeBytes(r.Value, ""), false)
	if r.Value == nil {
		fields.Set("null", "true")
	}
	var plain, escaped strings.Builder
	for _, h := range r.Headers {
		fmt.Fprintf(&plain, "%s: %s\n", h.Key, h.Value)
		fmt.Fprintf(&escaped, "%s: %s\n", escapeOuterSpaces(escapeBytes(h.Key, ":\n")), escapeOuterSpaces(escapeBytes(h.Value, "\n")))
	}
	parsed, err := parseHeaders(plain.String(), false)
	set("headers", plain.String(), escaped.String(), err != nil || !proto.Equal(&v1.Record{Headers: parsed}, &v1.Record{Headers: r.Headers}))
	return fields
}

func escapeOuterSpaces(text string) string {
	if rest, ok := strings.CutPrefix(text, " "); ok {
		text = `\x20` + rest
	}
	if rest, ok := strings.CutSuffix(text, " "); ok {
		text = rest + `\x20`
	}
	return text
}

func parseHeaders(text string, escaped bool) (headers []*v1.Header, err error) {
	for line := range strings.Lines(text) {
		if strings.TrimSpace(line) == "" {
			continue
		}
		name, value, ok := strings.Cut(line, ":")
		if !ok {
			return nil, invalid("headers: %.60q is not name: value", strings.TrimSpace(line))
		}
		key, keyErr := parseBytes(strings.TrimSpace(name), escaped)
		content, valueErr := parseBytes(strings.TrimSpace(value), escaped)
		if err := cmp.Or(keyErr, valueErr); err != nil {
			return nil, err
		}
		headers = append(headers, &v1.Header{Key: key, Value: content})
	}
	return headers, nil
}

func recordToWrite(posted url.Values) (*v1.Record, error) {
	form := func(name string) (text string, escaped bool) {
		return strings.ReplaceAll(posted.Get(name), "\r\n", "\n"), slices.Contains(posted["escaped"], name) // browsers submit CRLF
	}
	record := &v1.Record{}
	var keyErr, valueErr, headersErr error
	if key, escaped := form("key"); key != "" || escaped {
		record.Key, keyErr = parseBytes(key, escaped)
	}
	if posted.Get("null") == "" {
		record.Value, valueErr = parseBytes(form("value"))
	} else if posted.Get("value") != "" {
		valueErr = invalid("a tombstone has no value: clear either the value or Null value")
	}
	record.Headers, headersErr = parseHeaders(form("headers"))
	if into := strings.TrimSpace(posted.Get("into")); into != "" && into != byKey {
		n, err := strconv.ParseInt(strings.TrimPrefix(into, partitionPrefix), 10, 32)
		if err != nil {
			return nil, invalid("partition: %.40q is not a number", into)
		}
		record.Partition = ptr(int32(n))
	}
	return record, cmp.Or(keyErr, valueErr, headersErr)
}
