package config

import (
	"encoding/binary"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// Text decodes the contents of a file that people edit: UTF-8, with or without a byte order mark, UTF-16 with one, and
// Latin-1. A reason is returned for anything else, as the end of a sentence about the file.
func Text(raw string) (text, reason string) {
	const advice = "; save it as UTF-8"
	switch {
	case strings.HasPrefix(raw, "\xef\xbb\xbf"):
		text = raw[3:]
	case strings.HasPrefix(raw, "\xff\xfe"):
		text = decodeUTF16(raw[2:], binary.LittleEndian)
	case strings.HasPrefix(raw, "\xfe\xff"):
		text = decodeUTF16(raw[2:], binary.BigEndian)
	default:
		text = raw
	}
	if strings.ContainsRune(text, 0) {
		return "", "is not text, or is UTF-16 or UTF-32 without a byte order mark" + advice
	}
	if utf8.ValidString(text) {
		return text, ""
	}
	if text != raw {
		return "", "does not match the encoding of its byte order mark" + advice
	}
	var latin1 strings.Builder
	for i := range len(raw) {
		if b := raw[i]; b >= 0x80 && b < 0xa0 {
			return "", "is neither UTF-8 nor Latin-1" + advice
		}
		latin1.WriteRune(rune(raw[i]))
	}
	return latin1.String(), ""
}

// decodeUTF16 returns text that is not valid UTF-8 where raw is not valid UTF-16.
func decodeUTF16(raw string, order binary.ByteOrder) string {
	if len(raw)%2 != 0 {
		return "\xff"
	}
	units := make([]uint16, len(raw)/2)
	for i := range units {
		units[i] = order.Uint16([]byte(raw[2*i : 2*i+2]))
	}
	var text strings.Builder
	for i := 0; i < len(units); i++ {
		r := rune(units[i])
		if utf16.IsSurrogate(r) {
			if i+1 == len(units) {
				return "\xff"
			}
			i++
			if r = utf16.DecodeRune(r, rune(units[i])); r == utf8.RuneError {
				return "\xff"
			}
		}
		text.WriteRune(r)
	}
	return text.String()
}
