// Package textfile decodes the text that editors and shells write: UTF-8 with or without a byte order mark, and UTF-16. Every reader of a
// user's text file calls it. It never converts a single-byte encoding, because that would change passwords. Start with textfile.go.
package textfile

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"strings"
)

// Decode removes a byte order mark, and converts UTF-16 with one to UTF-8. Other input is returned unchanged.
func Decode(raw []byte) ([]byte, error) { return io.ReadAll(NewReader(bytes.NewReader(raw), false)) }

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
	// Concatenated files, such as a CA bundle, have further byte order marks.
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
