package config

import (
	"errors"
	"slices"

	"golang.org/x/text/encoding/charmap"

	"github.com/streambus/streambus/internal/text/textfile"
)

// Text decodes a configuration file. One that is not Unicode is Latin-1, in which Java reads and writes properties files. A reason is
// returned for anything else, as the end of a sentence about the file.
func Text(raw string) (text, reason string) {
	decoded, err := textfile.DecodeStrict([]byte(raw))
	if errors.Is(err, textfile.ErrUnknownEncoding) {
		if slices.ContainsFunc([]byte(raw), func(b byte) bool { return b >= 0x80 && b < 0xa0 }) { // letters in Windows-1252, but not in Latin-1
			return "", "is neither UTF-8 nor Latin-1; save it as UTF-8"
		}
		decoded, err = charmap.ISO8859_1.NewDecoder().Bytes([]byte(raw))
	}
	if err != nil {
		return "", "cannot be read: " + err.Error()
	}
	return string(decoded), ""
}
