package decode

import (
	"bytes"
	"encoding/binary"
	"errors"
	"unicode/utf16"
	"unicode/utf8"
)

// wideEncoding is UTF-16 or UTF-32.
type wideEncoding struct {
	bom   string
	order binary.ByteOrder
}

// UTF-32 comes first, because its little-endian byte order mark starts with that of UTF-16.
var wideEncodings = []wideEncoding{
	{"\x00\x00\xfe\xff", binary.BigEndian}, {"\xff\xfe\x00\x00", binary.LittleEndian},
	{"\xfe\xff", binary.BigEndian}, {"\xff\xfe", binary.LittleEndian},
}

var errWideEncoding = errors.New("invalid UTF-16 or UTF-32")

// Text returns text in UTF-8 without a byte order mark. It recognizes UTF-16 and UTF-32 by that mark. The result may alias data.
func Text(data []byte) ([]byte, error) {
	if utf8.Valid(data) {
		return bytes.TrimPrefix(data, []byte("\uFEFF")), nil
	}
	for _, e := range wideEncodings {
		if rest, ok := bytes.CutPrefix(data, []byte(e.bom)); ok {
			return e.toUTF8(rest)
		}
	}
	return nil, errUTF8
}

// jsonToUTF8 is Text for JSON, which needs no byte order mark: it starts with an ASCII character, and has no NUL.
func jsonToUTF8(data []byte) ([]byte, error) {
	if len(data) >= 2 && (data[0] == 0 || data[1] == 0) {
		for _, e := range wideEncodings {
			if len(data) >= len(e.bom) && '\t' <= e.codeUnit(data) && e.codeUnit(data) < utf8.RuneSelf {
				return e.toUTF8(data)
			}
		}
	}
	return Text(data)
}

func (e wideEncoding) codeUnit(data []byte) rune {
	if len(e.bom) == 2 {
		return rune(e.order.Uint16(data))
	}
	return rune(e.order.Uint32(data))
}

// toUTF8 fails on invalid input. The standard decoders would replace it, and so lose it.
func (e wideEncoding) toUTF8(data []byte) ([]byte, error) {
	width := len(e.bom)
	if len(data)%width != 0 {
		return nil, errWideEncoding
	}
	text := make([]byte, 0, len(data)/width)
	for ; len(data) > 0; data = data[width:] {
		r := e.codeUnit(data)
		if width == 2 && utf16.IsSurrogate(r) && len(data) >= 4 {
			if pair := utf16.DecodeRune(r, e.codeUnit(data[2:])); pair != utf8.RuneError {
				r = pair
				data = data[2:]
			}
		}
		if !utf8.ValidRune(r) {
			return nil, errWideEncoding
		}
		text = utf8.AppendRune(text, r)
	}
	return text, nil
}
