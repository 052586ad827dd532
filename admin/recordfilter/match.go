package recordfilter

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// Decoder returns the key or value of a record as JSON, or nothing if it has no schema. It may return several renderings: text is searched
// in all, and a field is taken from the first that has it.
type Decoder func(key bool) ([][]byte, error)

// header is the underlying type of a client's record header.
type header = struct {
	Key   string
	Value []byte
}

// minStoredTerm is the length from which a term is also searched in the stored bytes of decoded data, which finds text in binary fields.
// A shorter term would match encoded numbers by chance.
const minStoredTerm = 4

var (
	errBinary      = errors.New("the value is binary and has no schema id, so its fields cannot be compared")
	errBinaryKey   = errors.New("the key is binary and has no schema id, so its fields cannot be compared")
	errNumberedKey = errors.New("the key has no schema id, so its fields have numbers instead of names")
)

// ErrNumberedFields accompanies a Decoder's rendering of Protobuf without a schema. Only a condition on a named field reports it.
var ErrNumberedFields = errors.New("the value has no schema id, so its fields have numbers instead of names")

// Match reports whether a record satisfies the filter. decode may be nil. A part that cannot be decoded is compared as stored; if the
// result depends on that part, it is returned with the error.
func Match[H ~header](f Filter, storedKey, storedValue []byte, headers []H, decode Decoder) (bool, error) {
	key := part{decoder: decode, stored: storedKey, isKey: true}
	value := part{decoder: decode, stored: storedValue}
	matched := len(f) == 0
	var undecoded error
	for _, alternative := range f {
		holds, err := matchAll(alternative, headers, &key, &value)
		if holds && err == nil {
			return true, nil
		}
		matched = matched || holds
		undecoded = cmp.Or(undecoded, err)
	}
	return matched, undecoded
}

func matchAll[H ~header](conditions []condition, headers []H, key, value *part) (bool, error) {
	matched := true
	var undecoded error
	for _, c := range conditions {
		holds, err := evaluate(c, headers, key, value)
		if holds == c.not {
			if err == nil {
				return false, nil
			}
			matched = false
		}
		undecoded = cmp.Or(undecoded, err)
	}
	return matched, undecoded
}

// evaluate ignores the condition's negation.
func evaluate[H ~header](c condition, headers []H, key, value *part) (bool, error) {
	term := []byte(c.to)
	switch c.in {
	case "key":
		return key.contains(term)
	case "value":
		return value.contains(term)
	case "header":
		return slices.ContainsFunc(headers, func(h H) bool { return header(h).Key == c.of && bytes.Contains(header(h).Value, term) }), nil
	case "whole key", "key field":
		return evaluateKey(c, headers, key, value)
	case "field":
		field, err := value.field(c.of)
		return c.compare(field), err
	}
	inValue, valueErr := value.contains(term)
	if inValue || slices.ContainsFunc(headers, func(h H) bool { return bytes.Contains(header(h).Value, term) }) {
		return true, nil
	}
	inKey, keyErr := key.contains(term)
	if inKey {
		return true, nil
	}
	return false, cmp.Or(valueErr, keyErr)
}

// part is a key or value that is decoded when a condition first needs it.
type part struct {
	isKey   bool
	stored  []byte
	decoder Decoder // nil after its call
	decoded []document
	plain   document // of stored
	err     error

	numbered bool // see ErrNumberedFields
}

func (p *part) decode() {
	if p.decoder == nil {
		return
	}
	var texts [][]byte
	texts, p.err = p.decoder(p.isKey)
	p.decoder = nil
	if errors.Is(p.err, ErrNumberedFields) {
		p.numbered = true
		p.err = nil
	}
	for _, text := range texts {
		p.decoded = append(p.decoded, document{text: text})
	}
}

func (p *part) contains(term []byte) (bool, error) {
	p.decode()
	if (len(p.decoded) == 0 || len(term) >= minStoredTerm) && bytes.Contains(p.stored, term) {
		return true, nil
	}
	if containsHex(p.stored, term) {
		return true, nil
	}
	for i := range p.decoded {
		if d := &p.decoded[i]; bytes.Contains(d.text, term) || d.containsEscaped(term) {
			return true, nil
		}
	}
	p.plain.text = p.stored
	return len(p.decoded) == 0 && p.plain.containsEscaped(term), p.err
}

// containsHex matches a term such as 0x00ff, the form in which binary data is shown.
func containsHex(data, term []byte) bool {
	digits, ok := bytes.CutPrefix(term, []byte("0x"))
	if !ok {
		return false
	}
	raw, err := hex.AppendDecode(nil, digits)
	return err == nil && len(raw) > 0 && bytes.Contains(data, raw) && isBinary(data)
}

func (p *part) field(path string) (any, error) {
	p.decode()
	for i := range p.decoded {
		if field := p.decoded[i].field(path); field != nil {
			return field, nil
		}
	}
	if p.numbered && strings.Trim(path, "0123456789.") != "" {
		return nil, p.choose(errNumberedKey, ErrNumberedFields)
	}
	if len(p.decoded) > 0 || p.err != nil {
		return nil, p.err
	}
	p.plain.text = p.stored
	field := p.plain.field(path)
	if field == nil && p.plain.tree == nil && isBinary(p.stored) {
		return nil, p.choose(errBinaryKey, errBinary)
	}
	return field, nil
}

func (p *part) choose(ofKey, ofValue error) error {
	if p.isKey {
		return ofKey
	}
	return ofValue
}

func isBinary(data []byte) bool {
	return !utf8.Valid(data) || slices.ContainsFunc(data, func(c byte) bool { return c < ' ' && c != '\t' && c != '\n' && c != '\r' })
}

// Incomplete describes a search in which Match returned count errors.
func Incomplete(count int64, first string) string {
	return fmt.Sprintf("the result may be incomplete: %d of the records could not be decoded, and only their stored bytes were searched (%s)", count, first)
}
