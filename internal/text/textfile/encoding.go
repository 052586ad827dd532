package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
	"golang.org/x/text/transform"
)

const utf8Mark = "\ufeff"

// Encoding is UTF-16 or UTF-32 in one byte order.
type Encoding struct {
	Mark string // the byte order mark, which is one code unit long

	name  string
	codec encoding.Encoding
}

// WideEncodings lists UTF-32 first, because its little-endian byte order mark starts with that of UTF-16.
var WideEncodings = []Encoding{
	{"\x00\x00\xfe\xff", "UTF-32", utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM)},
	{"\xff\xfe\x00\x00", "UTF-32", utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM)},
	{"\xfe\xff", "UTF-16", unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)},
	{"\xff\xfe", "UTF-16", unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)},
}

// Decode converts text without a byte order mark to UTF-8.
func (e Encoding) Decode(raw []byte) ([]byte, error) { return transformAll(e.decoder(), raw) }

func transformAll(t transform.Transformer, raw []byte) ([]byte, error) {
	text, _, err := transform.Bytes(t, raw)
	if err != nil {
		return nil, err
	}
	return text, nil
}

// transformFunc is a transform.Transformer that needs no reset.
type transformFunc func(dst, src []byte, atEOF bool) (nDst, nSrc int, err error)

// Transform implements transform.Transformer.
func (f transformFunc) Transform(dst, src []byte, atEOF bool) (int, int, error) {
	return f(dst, src, atEOF)
}

// Reset implements transform.Transformer.
func (transformFunc) Reset() {}

// decoder fails on invalid input, which the library replaces with U+FFFD. Only a U+FFFD of the input encodes to the same bytes again.
func (e Encoding) decoder() transformFunc {
	decoder := e.codec.NewDecoder()
	return func(dst, src []byte, atEOF bool) (int, int, error) {
		nDst, nSrc, err := decoder.Transform(dst, src, atEOF)
		if bytes.Contains(dst[:nDst], []byte(string(utf8.RuneError))) {
			if again, _ := e.codec.NewEncoder().Bytes(dst[:nDst]); !bytes.Equal(again, src[:nSrc]) {
				return 0, 0, fmt.Errorf("the text starts as %[1]s, but is not valid %[1]s: save it as UTF-8", e.name)
			}
		}
		return nDst, nSrc, err
	}
}

// markDecoder applies a leading byte order mark, for one input. unicode.BOMOverride would replace invalid input, mistake UTF-32 for
// UTF-16, and hold back a short line from a terminal until it has three bytes.
func markDecoder() transformFunc {
	var decoder transform.Transformer
	return func(dst, src []byte, atEOF bool) (int, int, error) {
		var mark string
		if decoder == nil {
			if decoder, mark = decoderFor(string(src[:min(len(src), 4)]), atEOF); decoder == nil {
				return 0, 0, transform.ErrShortSrc
			}
		}
		nDst, nSrc, err := decoder.Transform(dst, src[len(mark):], atEOF)
		return nDst, len(mark) + nSrc, err
	}
}

// decoderFor returns nil if start may be the beginning of a byte order mark.
func decoderFor(start string, atEOF bool) (decoder transform.Transformer, mark string) {
	incomplete := func(mark string) bool { return !atEOF && start != mark && strings.HasPrefix(mark, start) }
	for _, e := range WideEncodings {
		if incomplete(e.Mark) {
			return nil, ""
		}
		if strings.HasPrefix(start, e.Mark) {
			return e.decoder(), e.Mark
		}
	}
	switch {
	case incomplete(utf8Mark):
		return nil, ""
	case strings.HasPrefix(start, utf8Mark):
		return transform.Nop, utf8Mark
	}
	return transform.Nop, ""
}

var errNUL = errors.New("the text has a NUL byte, as UTF-16 without a byte order mark does: save it as UTF-8")

func rejectNUL(dst, src []byte, atEOF bool) (int, int, error) {
	text, _, found := bytes.Cut(src, []byte{0})
	nDst, nSrc, err := transform.Nop.Transform(dst, text, atEOF)
	if err == nil && found {
		err = errNUL
	}
	return nDst, nSrc, err
}
