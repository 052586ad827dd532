package proxy

import (
	"bytes"
	"math"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// reserialize returns the bytes that Jackson writes after it has parsed text, which must be valid JSON and valid UTF-8. Confluent's proxy and
// Strimzi's bridge store those bytes. A key's partition, and its identity for compaction, then do not depend on the client's JSON encoder.
//
// It departs from Jackson where that loses data: repeated members of an object stay, and so does a number that a double would round.
// The result is at most three times as long as text.
func reserialize(text []byte) []byte {
	out := make([]byte, 0, len(text))
	for len(text) > 0 {
		n := 1
		switch c := text[0]; {
		case c == '"':
			out, n = appendString(out, text)
		case c == '-' || '0' <= c && c <= '9':
			for n < len(text) && strings.IndexByte("0123456789+-.eE", text[n]) >= 0 {
				n++
			}
			out = appendNumber(out, text[:n])
		case c > ' ':
			out = append(out, c)
		}
		text = text[n:]
	}
	return out
}

// The characters with a two-character escape, and the letters of those escapes.
const (
	escapedCharacters = "\"\\\b\f\n\r\t"
	escapeLetters     = `"\bfnrt`
)

// appendString appends the string at the start of text, and returns its length in text.
func appendString(out, text []byte) ([]byte, int) {
	out = append(out, '"')
	i := 1
	for text[i] != '"' {
		if c := text[i]; c != '\\' && c < 0xF0 { // not the start of an escape or of a supplementary character
			out = append(out, c)
			i++
			continue
		}
		r, n := nextCharacter(text[i:])
		out = appendCharacter(out, r)
		i += n
	}
	return append(out, '"'), i + 1
}

// nextCharacter decodes a character or an escape, and returns its length. Each half of an escaped surrogate pair is returned by itself.
func nextCharacter(text []byte) (rune, int) {
	switch {
	case text[0] != '\\':
		return utf8.DecodeRune(text)
	case text[1] == '/':
		return '/', 2
	case text[1] == 'u':
		unit, _ := strconv.ParseUint(string(text[2:6]), 16, 16) // the text is valid
		return rune(unit), 6
	}
	return rune(escapedCharacters[strings.IndexByte(escapeLetters, text[1])]), 2
}

// appendCharacter escapes quotes, backslashes and control characters. Like Jackson 2, it also escapes both halves of a surrogate pair.
func appendCharacter(out []byte, r rune) []byte {
	const hex = "0123456789ABCDEF"
	if r > math.MaxUint16 {
		high, low := utf16.EncodeRune(r)
		return appendCharacter(appendCharacter(out, high), low)
	}
	if i := strings.IndexRune(escapedCharacters, r); i >= 0 {
		return append(out, '\\', escapeLetters[i])
	}
	if r < ' ' || utf16.IsSurrogate(r) {
		return append(out, '\\', 'u', hex[r>>12], hex[r>>8&15], hex[r>>4&15], hex[r&15])
	}
	return utf8.AppendRune(out, r)
}

// maxDoubleDigits is the maximum number of significant digits in the shortest form of a double.
const maxDoubleDigits = 17

// appendNumber keeps an integer of any size, and writes other numbers like Java's Double.toString.
func appendNumber(out, number []byte) []byte {
	if string(number) == "-0" {
		return append(out, '0')
	}
	if !bytes.ContainsAny(number, ".eE") {
		return append(out, number...)
	}
	digits := significantDigits(string(number))
	if len(digits) > maxDoubleDigits {
		return append(out, number...)
	}
	f, err := strconv.ParseFloat(string(number), 64)
	scientific := strconv.FormatFloat(f, 'e', -1, 64)
	if err != nil || significantDigits(scientific) != digits {
		return append(out, number...)
	}
	if size := math.Abs(f); size == 0 || 1e-3 <= size && size < 1e7 {
		return appendWithFraction(out, strconv.FormatFloat(f, 'f', -1, 64))
	}
	mantissa, exponent, _ := strings.Cut(scientific, "e")
	power, _ := strconv.ParseInt(exponent, 10, 64) // FormatFloat wrote it
	return strconv.AppendInt(append(appendWithFraction(out, mantissa), 'E'), power, 10)
}

// significantDigits returns the digits of a number's mantissa, without leading and trailing zeros.
func significantDigits(number string) string {
	if i := strings.IndexAny(number, "eE"); i >= 0 {
		number = number[:i]
	}
	return strings.Replace(strings.Trim(number, "-0."), ".", "", 1)
}

func appendWithFraction(out []byte, decimal string) []byte {
	out = append(out, decimal...)
	if !strings.Contains(decimal, ".") {
		out = append(out, ".0"...)
	}
	return out
}
