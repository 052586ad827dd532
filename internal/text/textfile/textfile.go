// Package textfile decodes the text that editors and shells write: UTF-8, or what a leading byte order mark says. It never converts a
// single-byte encoding, because that would change passwords. Start with textfile.go.
package textfile

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/transform"
)

// ErrUnknownEncoding is DecodeStrict's error for text that has no byte order mark, and is not UTF-8.
var ErrUnknownEncoding = errors.New("the text is not UTF-8, and has no byte order mark: save it as UTF-8")

// Decode removes a leading byte order mark, and converts UTF-16 and UTF-32 with one to UTF-8. All other bytes are returned unchanged,
// whether they are valid UTF-8 or not.
func Decode(raw []byte) ([]byte, error) { return transformAll(markDecoder(), raw) }

// DecodeStrict is Decode for formats that hold only characters: it also rejects NUL and invalid UTF-8.
func DecodeStrict(raw []byte) ([]byte, error) {
	text, err := Decode(raw)
	switch {
	case err != nil:
		return nil, err
	case bytes.IndexByte(text, 0) >= 0:
		return nil, errNUL
	case utf8.Valid(text):
		return text, nil
	case bytes.HasPrefix(raw, []byte(utf8Mark)):
		return nil, errors.New("the text starts as UTF-8, but is not valid UTF-8: save it as UTF-8")
	}
	return nil, ErrUnknownEncoding
}

// NewReader is Decode for a stream. Lines typed at a terminal arrive at once.
func NewReader(in io.Reader) io.Reader {
	return transform.NewReader(bufio.NewReaderSize(in, 64<<10), markDecoder())
}

// RejectNUL fails at the first NUL of decoded text, with an error that names the likely cause.
func RejectNUL(text io.Reader) io.Reader { return transform.NewReader(text, transformFunc(rejectNUL)) }

var loneCR = strings.NewReplacer("\r\n", "\r\n", "\r", "\n")

// ConvertCR converts each line end that is a CR alone to LF.
func ConvertCR(text string) string { return loneCR.Replace(text) }

// Read reads a file with readFile, and applies Decode and ConvertCR. For a file that is a single password, use only Decode.
func Read(readFile func(string) ([]byte, error), name string) ([]byte, error) {
	raw, err := readFile(name)
	if err != nil {
		return nil, err
	}
	text, err := Decode(raw)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	// Concatenated files, such as a CA bundle, have further byte order marks, behind which a parser would skip a certificate or a section.
	return []byte(strings.ReplaceAll(ConvertCR(string(text)), "\n\ufeff", "\n")), nil
}

// ReadKeyPair is tls.LoadX509KeyPair for files of any editor: crypto/tls skips a certificate behind a byte order mark.
func ReadKeyPair(readFile func(string) ([]byte, error), certFile, keyFile string) (tls.Certificate, error) {
	cert, err := Read(readFile, certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := Read(readFile, keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}
