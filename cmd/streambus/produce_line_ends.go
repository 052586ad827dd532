package main

import (
	"bufio"
	"errors"
	"io"
	"os"

	"github.com/streambus/streambus/internal/textfile"
)

// hasCRLineEnds reports whether input is a regular text file whose only line ends are CR. In any other, a CR may be part of a value.
func hasCRLineEnds(in io.Reader) bool {
	file, ok := in.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return false
	}
	text := bufio.NewReader(textfile.NewReader(io.NewSectionReader(file, 0, info.Size()), false))
	for found := false; ; {
		b, err := text.ReadByte()
		switch {
		case err != nil:
			return found && errors.Is(err, io.EOF)
		case b == '\r':
			found = true
		case b < ' ' && b != '\t':
			return false
		}
	}
}

// crConverter replaces each CR with LF.
type crConverter struct{ io.Reader }

// Read implements io.Reader.
func (c crConverter) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	for i, b := range p[:n] {
		if b == '\r' {
			p[i] = '\n'
		}
	}
	return n, err
}
