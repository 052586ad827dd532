package proxy

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/streambus/streambus/admin/internal/budget"
)

const maxBytes = 4 << 20 // of a body

// listDepth is where bodies have their lists. Deeper JSON is the keys, values and headers of records, which readBody does not decode.
const listDepth = 2

const jsonSpace = " \t\r\n"

// readBody reads the body of a request into v. An empty one leaves v as it is, and is not an error if it may be empty.
func readBody(r *http.Request, v any, mayBeEmpty bool) error {
	text, err := readText(r)
	if err != nil || mayBeEmpty && len(text) == 0 {
		return err
	}
	if err := reserve(r, len(text), budget.JSONElements(text, listDepth)); err != nil {
		return err
	}
	return decodeStrictly(text, v)
}

// readText returns the body of a request, without a byte order mark.
func readText(r *http.Request) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(r.Body, maxBytes+1))
	switch {
	case err != nil:
		return nil, badRequest("reading the body: %v", err)
	case len(text) > maxBytes:
		return nil, statusError(http.StatusRequestEntityTooLarge, "the body is larger than %d bytes", maxBytes)
	case !utf8.Valid(text):
		return nil, badRequest("malformed JSON: the body is not valid UTF-8")
	}
	return bytes.TrimLeft(bytes.TrimPrefix(text, []byte("\ufeff")), jsonSpace), nil
}

// reserve sets the memory of the request to what a body of that size and number of JSON elements needs once it is decoded.
func reserve(r *http.Request, size, elements int) error {
	if err := budget.Of(r.Context()).Decode(size, elements); err != nil {
		return statusError(http.StatusRequestEntityTooLarge, "%v", err)
	}
	return nil
}

// strictJSON accepts what package json's version 1 does, except unknown fields. Its errors have the position of the value.
var strictJSON = jsonv2.JoinOptions(json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false), jsonv2.RejectUnknownMembers(true))

// decodeStrictly decodes JSON into v, and rejects fields that v lacks. It validates a checkedBody.
func decodeStrictly(text []byte, v any) error {
	decoder := jsontext.NewDecoder(bytes.NewBuffer(text), strictJSON)
	if err := jsonv2.UnmarshalDecode(decoder, v, strictJSON); err != nil {
		return decodingError(err)
	}
	if len(bytes.TrimLeft(text[decoder.InputOffset():], jsonSpace)) > 0 {
		return badRequest("malformed JSON: data follows the top-level value")
	}
	if body, ok := v.(checkedBody); ok {
		return body.check()
	}
	return nil
}

func decodingError(err error) error {
	mismatch, ok := errors.AsType[*jsonv2.SemanticError](err)
	switch {
	case !ok:
		return badRequest("malformed JSON: %.200s", strings.TrimPrefix(err.Error(), "jsontext: "))
	case errors.Is(err, jsonv2.ErrUnknownName):
		return unprocessable("Unrecognized field: %.100s", mismatch.JSONPointer.LastToken())
	}
	subject := "the top-level value"
	if mismatch.JSONPointer != "" {
		subject = "the field " + fieldPath(mismatch.JSONPointer)
	}
	if mismatch.Err != nil {
		return badRequest("malformed JSON: %s is invalid: %.100v", subject, mismatch.Err)
	}
	return badRequest("malformed JSON: %s cannot be %s", subject, kindNames[mismatch.JSONKind])
}

var kindNames = map[jsontext.Kind]string{
	'n': "null", 't': "a boolean", 'f': "a boolean", '"': "a string", '0': "a number", '{': "an object", '[': "an array",
}

// fieldPath writes a pointer as in records[0].partition.
func fieldPath(pointer jsontext.Pointer) string {
	var path string
	for token := range pointer.Tokens() {
		if _, err := strconv.Atoi(token); err == nil {
			path += "[" + token + "]"
		} else {
			path += "." + token
		}
	}
	return strings.TrimPrefix(path, ".")
}

// withoutBody rejects the fields of a body that is sent to an endpoint without one.
func withoutBody(handle handler) handler {
	return func(r *http.Request) (any, error) {
		if r.ContentLength != 0 {
			if err := readBody(r, &struct{}{}, true); err != nil {
				return nil, err
			}
		}
		return handle(r)
	}
}

// checkQuery rejects query parameters that are unknown or repeated.
func checkQuery(r *http.Request, known []string) error {
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return badRequest("malformed query: %.200v", err)
	}
	for name, values := range query {
		if !slices.Contains(known, name) {
			return badRequest("Unrecognized query parameter: %.100s", name)
		}
		if len(values) > 1 {
			return badRequest("the query parameter %s is repeated", name)
		}
	}
	return nil
}

// queryInteger returns 0 for a parameter that is absent or empty.
func queryInteger(r *http.Request, name string) (int64, error) {
	text := r.URL.Query().Get(name)
	if text == "" {
		return 0, nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0, badRequest("the query parameter %s is not an integer: %.40q", name, text)
	}
	return n, nil
}

// queryBool returns false for a parameter that is absent, and true for one without a value.
func queryBool(r *http.Request, name string) (bool, error) {
	query := r.URL.Query()
	text := query.Get(name)
	if text == "" {
		return query.Has(name), nil
	}
	b, err := strconv.ParseBool(text)
	if err != nil {
		return false, badRequest("the query parameter %s is neither true nor false: %.40q", name, text)
	}
	return b, nil
}

// integer is a number of a request. As with Jackson, a client may write it as a string, or with a zero fraction.
type integer[T int32 | uint32 | int64] struct{ value T }

// UnmarshalJSON implements json.Unmarshaler.
func (n *integer[T]) UnmarshalJSON(b []byte) error {
	if string(b) == "null" {
		return nil
	}
	whole, fraction, _ := strings.Cut(strings.Trim(string(b), `" `), ".")
	parsed, err := strconv.ParseInt(whole, 10, 64)
	if err != nil || int64(T(parsed)) != parsed || strings.Trim(fraction, "0") != "" {
		return fmt.Errorf("%.40s is not an integer (%T)", b, n.value)
	}
	n.value = T(parsed)
	return nil
}
