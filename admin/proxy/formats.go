package proxy

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"unicode/utf8"
)

// format is how keys and values are embedded in the JSON of a request or a response.
type format string

const (
	binaryFormat format = "binary" // base64
	jsonFormat   format = "json"
)

const formatNames = "binary, json, avro, protobuf, jsonschema"

// Media types. A format's name may stand between typeStart and typeEnd.
const (
	plainType = "application/vnd.kafka.v2+json"
	typeStart = "application/vnd.kafka."
	typeEnd   = ".v2+json"
)

// isJSON reports whether keys and values are embedded as JSON.
func (f format) isJSON() bool { return f == jsonFormat || schemaTypes[f] != "" }

func (f format) known() bool { return f == binaryFormat || f.isJSON() }

func (f format) contentType() string { return typeStart + string(f) + typeEnd }

// namedFormat returns the format in a media type such as application/vnd.kafka.json.v2+json, which may be unknown, or "".
func namedFormat(mediaType string) format {
	name, hasStart := strings.CutPrefix(mediaType, typeStart)
	name, hasEnd := strings.CutSuffix(name, typeEnd)
	if !hasStart || !hasEnd {
		return ""
	}
	return format(name)
}

// isGeneric reports whether a media type or range is compatible with every format.
func isGeneric(mediaType string) bool {
	switch mediaType {
	case "*/*", "application/*", plainType, "application/json", "application/octet-stream", "application/x-www-form-urlencoded":
		return true
	}
	return false
}

// formatOf returns the format of a Content-Type header. A generic type means binary.
func formatOf(contentType string) (format, error) {
	kind, _, err := mime.ParseMediaType(contentType)
	switch {
	case contentType == "" || err == nil && isGeneric(kind):
		return binaryFormat, nil
	case err != nil:
		return "", unsupportedType(err)
	case !namedFormat(kind).known():
		return "", unsupportedType(fmt.Errorf("%.100s is not supported (formats: %s)", kind, formatNames))
	}
	return namedFormat(kind), nil
}

func unsupportedType(err error) error {
	return statusError(http.StatusUnsupportedMediaType, "HTTP 415 Unsupported Media Type: %v", err)
}

// acceptable reports whether the Accept headers of a poll allow records in format f.
//
// A client that lists only other formats is rejected even if it adds generic types. It lists those for error responses, and would
// misread the records: a base64 value is also a valid JSON value.
func (f format) acceptable(headers []string) bool {
	var listed, generic, other bool
	for element := range strings.SplitSeq(strings.Join(headers, ","), ",") {
		if strings.TrimSpace(element) == "" {
			continue
		}
		listed = true
		kind, parameters, err := mime.ParseMediaType(element)
		if err != nil {
			continue
		}
		quality, err := strconv.ParseFloat(parameters["q"], 64)
		wanted := err != nil || quality > 0
		switch named := namedFormat(kind); {
		case named == f:
			return wanted
		case named != "":
			other = other || wanted
		case isGeneric(kind):
			generic = generic || wanted
		}
	}
	return !listed || generic && !other
}

// decode returns the bytes of a key or value in a request, or nil for null. v is valid JSON and valid UTF-8.
func (f format) decode(v json.RawMessage) ([]byte, error) {
	switch {
	case len(v) == 0 || string(v) == "null":
		return nil, nil
	case f == jsonFormat:
		return reserialize(v), nil
	case f.isJSON():
		return v, nil // for the schema's encoder
	}
	var text string
	if err := json.Unmarshal(v, &text); err != nil {
		return nil, errors.New("not a base64 string")
	}
	b, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(text, "=\r\n")) // padding is optional
	if err != nil {
		return nil, fmt.Errorf("not base64: %w", err)
	}
	return b, nil
}

// encode returns a copy of a stored key or value for a response.
func (f format) encode(b []byte) (any, error) {
	switch {
	case b == nil:
		return nil, nil
	case !f.isJSON():
		return base64.StdEncoding.EncodeToString(b), nil
	case !utf8.Valid(b): // json.Valid does not check this, and a client's parser would reject the whole response
		return nil, fmt.Errorf("not valid UTF-8: %.40q", b)
	case !json.Valid(b):
		return nil, fmt.Errorf("not JSON: %.40q", b)
	}
	return json.RawMessage(bytes.Clone(b)), nil
}
