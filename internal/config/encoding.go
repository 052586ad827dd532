package config

import (
	"strings"
	"unicode/utf8"

	"github.com/streambus/streambus/internal/text/textfile"
)

// Text decodes the contents of a file that people edit: UTF-8, with or without a byte order mark, UTF-16 with one, and
// Latin-1. A reason is returned for anything else, as the end of a sentence about the file.
func Text(raw string) (text, reason string) {
	const advice = "; save it as UTF-8"
	decoded, err := textfile.Decode([]byte(raw))
	text = string(decoded)
	if strings.ContainsRune(text, 0) {
		return "", "is not text, or is UTF-16 or UTF-32 without a byte order mark" + advice
	}
	if err == nil && utf8.ValidString(text) {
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
