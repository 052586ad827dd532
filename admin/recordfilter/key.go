package recordfilter

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Up to release 0.8, key=42, key==42 and key.id>7 were search terms, which find text such as a URL's query. They still match their own text, with a
// warning. The operator == means the same as =, but records hardly contain it.

// schemaIDBytes is the size of the prefix that a schema registry's serializers write.
const schemaIDBytes = 5

// parseKeyCondition reads key=X, key==X, and key.FIELD with an operator. term has its quotes, and no leading minus sign.
func parseKeyCondition(term string) (c condition, ok bool) {
	at := strings.IndexAny(term, ":=<>")
	if at < 0 || isPhrase(term) {
		return c, false
	}
	c.op, c.quoted = term[at:at+1], term[at+1:]
	if rest, found := strings.CutPrefix(c.quoted, "="); found && c.op != ":" {
		c.op, c.quoted = c.op+"=", rest
	}
	c.to = unquote(c.quoted)
	c.orText = unquote(term)
	c.doubled = c.op == "=="
	if c.doubled {
		c.op = "="
	}
	if term[:at] == "key" {
		c.in = "whole key"
		return c, c.op == "=" && c.quoted != ""
	}
	c.in = "key field"
	c.of, ok = strings.CutPrefix(unquote(term[:at]), "key.")
	return c, ok && c.of != "" && !strings.HasSuffix(c.of, "!") && c.to != ""
}

// evaluateKey is evaluate for the result of parseKeyCondition.
func evaluateKey[H ~header](c condition, headers []H, key, value *part) (holds bool, err error) {
	if c.in == "whole key" {
		holds, err = key.equals(c)
	} else {
		var field any
		field, err = key.field(c.of)
		holds = c.compare(field)
	}
	if holds {
		return true, err
	}
	if !c.doubled && (errors.Is(err, errBinaryKey) || errors.Is(err, errNumberedKey)) { // the term may be meant as text
		if *c.warning == "" {
			*c.warning = fmt.Sprintf("%.60q is searched only as text where %v: quote it if you mean the text", c.orText, err)
		}
		err = nil
	}
	text := []byte(c.orText)
	inHeader := slices.ContainsFunc(headers, func(h H) bool { return bytes.Contains(header(h).Value, text) })
	if !inHeader && !key.containsVerbatim(text) && !value.containsVerbatim(text) {
		return false, err
	}
	if *c.warning == "" {
		*c.warning = fmt.Sprintf("%.60q also matched records that contain it as text: quote it to search only for the text", c.orText)
		if c.op == "=" && !c.doubled {
			*c.warning += fmt.Sprintf(", or write %.60q to find only the key", strings.Replace(c.orText, "=", "==", 1))
		}
	}
	return true, nil
}

// equals compares a whole key as it is shown: as text, in hex if it is binary, or decoded. Numbers are compared as text, because 42 and 042
// are different keys.
func (p *part) equals(c condition) (bool, error) {
	if p.stored == nil {
		return c.quoted == "null", nil
	}
	if string(p.stored) == c.to || string(p.stored) == c.quoted {
		return true, nil
	}
	if digits, ok := strings.CutPrefix(c.to, "0x"); ok && len(digits) == 2*len(p.stored) && isBinary(p.stored) {
		return strings.EqualFold(digits, hex.EncodeToString(p.stored)), nil
	}
	p.decode()
	hasSchema := len(p.decoded) > 0 && len(p.stored) > 0 && p.stored[0] == 0
	if !hasSchema && isSerializedInteger(p.stored, c.quoted) {
		return true, p.err
	}
	for _, d := range p.decoded {
		text := bytes.TrimSpace(d.text)
		var unquoted string
		if string(text) == c.quoted || (bytes.HasPrefix(text, []byte(`"`)) && json.Unmarshal(text, &unquoted) == nil && unquoted == c.to) {
			return true, nil
		}
	}
	return false, p.err
}

// isSerializedInteger reports whether a binary key is what Kafka's IntegerSerializer or LongSerializer writes for a number. A key that is text
// does not count: otherwise 825373492 would find the key "1234".
func isSerializedInteger(key []byte, number string) bool {
	var n int64
	switch len(key) {
	case 4:
		n = int64(int32(binary.BigEndian.Uint32(key)))
	case 8:
		n = int64(binary.BigEndian.Uint64(key))
	default:
		return false
	}
	var digits [20]byte
	return string(strconv.AppendInt(digits[:0], n, 10)) == number && isBinary(key)
}

// containsVerbatim is contains for text that can only occur within a string. All formats store strings as they are, except for JSON's
// escapes, so a search by key decodes no value, and never fails for lack of its schema.
func (p *part) containsVerbatim(text []byte) bool {
	if bytes.Contains(p.stored, text) {
		return true
	}
	payload := document{text: p.stored}
	if len(p.stored) > schemaIDBytes && p.stored[0] == 0 { // a schema id may contain a quote
		payload.text = p.stored[schemaIDBytes:]
	}
	return payload.containsEscaped(text)
}
