package ui

import (
	"encoding/hex"
	"unicode"
	"unicode/utf8"
)

// readable writes a key or value as text, or in hex if it is none.
func readable(b []byte) string {
	switch {
	case b == nil:
		return "null"
	case isText(b):
		return string(b)
	}
	return "0x" + hex.EncodeToString(b)
}

// start returns the first bytes, and no half letter.
func start(b []byte, most int) []byte {
	if len(b) <= most {
		return b
	}
	end := most
	for end > max(most-utf8.UTFMax, 0) && !utf8.RuneStart(b[end]) {
		end--
	}
	return b[:end]
}

// isText tells whether bytes are UTF-8 that can be seen.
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

// shortened cuts a text where a letter ends.
func shortened(s string, most int) string {
	if len(s) <= most {
		return s
	}
	for most > 0 && !utf8.RuneStart(s[most]) {
		most--
	}
	return s[:most] + " …"
}
