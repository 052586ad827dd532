package ui

import (
	"cmp"
	"net/url"
	"strings"
	"unicode/utf8"
)

// escapedField carries the name and the value of a hidden field that a browser would alter. No form may have a field of this name.
const escapedField = "hiddenPair"

func hidden(name string, values ...string) (fields []field) {
	for _, value := range values {
		fields = append(fields, field{Name: name, Kind: "hidden", Value: value})
	}
	return fields
}

// Escaped returns a hidden field as it is rendered. Browsers normalize line breaks, and replace NUL and invalid UTF-8.
func (f field) Escaped() field {
	if utf8.ValidString(f.Value) && !strings.ContainsAny(f.Value, "\r\n\x00") {
		return f
	}
	return field{Name: escapedField, Value: url.Values{f.Name: {f.Value}}.Encode()}
}

// unescapeFields reverses field.Escaped in submitted forms.
func unescapeFields(forms ...url.Values) error {
	for _, fields := range forms {
		pairs := fields[escapedField]
		fields.Del(escapedField)
		for _, pair := range pairs {
			name, value, _ := strings.Cut(pair, "=")
			name, nameErr := url.QueryUnescape(name)
			value, valueErr := url.QueryUnescape(value)
			if err := cmp.Or(nameErr, valueErr); err != nil {
				return invalid("invalid form data: %w", err)
			}
			fields.Add(name, value)
		}
	}
	return nil
}
