package operations

import (
	"fmt"
	"io"
	"os"

	"github.com/streambus/streambus/internal/text/textfile"
)

// ReadText reads all of a text, without its byte order mark and as UTF-8 if that mark names another encoding.
func ReadText(in io.Reader) ([]byte, error) { return io.ReadAll(textfile.NewReader(in)) }

// ReadTextFile is ReadText of a file.
func ReadTextFile(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := ReadText(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return text, nil
}
