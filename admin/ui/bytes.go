package ui

import (
	"encoding/hex"
	"unicode"
	"unicode/utf8"
)

// readable formats a key or value as text, or in hex if it is binary.
func readable(b []byte) string {
	switch {
	case b == nil:
		return "null"
	case isText(b):
		return string(b)
	}
	return "0x" + hex.EncodeToString(b)
}

// truncateUTF8 returns up to maxBytes of b, without splitting a character.
func truncateUTF8(b []byte, maxBytes int) []byte {
	if len(b) <= maxBytes {
		return b
	}
	end := maxBytes
	for end > max(maxBytes-utf8.UTFMax, 0) && !utf8.RuneStart(b[end]) {
		end--
	}
	return b[:end]
}

// isText reports whether b is printable UTF-8.
func isText(b []byte) bool {
	for len(b) > 0 {
		r, n := utf8.DecodeRune(b)
		if r == utf8.RuneError && n == 1 || unicode.IsControl(r) && r != '\n' && r != '\t' && r != '\r' {
			return false
		}
		b = b[n:]
	}
	return true
}

// shortened truncates a long string at a character boundary, and appends an ellipsis.
func shortened(s string, maxBytes int) string {
	if len(s) <= maxBytes {
		return s
	}
	for maxBytes > 0 && !utf8.RuneStart(s[maxBytes]) {
		maxBytes--
	}
	return s[:maxBytes] + " …"
}
