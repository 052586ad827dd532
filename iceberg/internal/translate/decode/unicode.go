package decode

import (
	"bytes"
	"errors"
	"unicode/utf8"

	"github.com/streambus/streambus/internal/text/textfile"
)

var errWideEncoding = errors.New("invalid UTF-16 or UTF-32")

// Text returns text in UTF-8 without a byte order mark. It recognizes UTF-16 and UTF-32 by that mark. The result may alias data.
func Text(data []byte) ([]byte, error) {
	if utf8.Valid(data) {
		return bytes.TrimPrefix(data, []byte("\uFEFF")), nil
	}
	text, err := textfile.Decode(data)
	switch {
	case err != nil:
		return nil, errWideEncoding
	case !utf8.Valid(text):
		return nil, errUTF8
	}
	return text, nil
}

// jsonToUTF8 is Text for JSON, which needs no byte order mark: it starts with an ASCII character, and has no NUL.
func jsonToUTF8(data []byte) ([]byte, error) {
	if len(data) >= 2 && (data[0] == 0 || data[1] == 0) {
		for _, e := range textfile.WideEncodings {
			if first, _ := e.Decode(data[:min(len(e.Mark), len(data))]); len(first) == 1 && first[0] >= '\t' {
				return Text(append([]byte(e.Mark), data...))
			}
		}
	}
	return Text(data)
}
