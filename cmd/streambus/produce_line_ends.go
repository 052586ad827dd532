package main

import (
	"bufio"
	"errors"
	"io"
	"os"

	"github.com/streambus/streambus/internal/text/textfile"
)

// hasCRLineEnds reports whether input is a regular text file whose only line ends are CR. It may still be one value, such as an HL7 message.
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

// crConverter replaces CR and CRLF with LF.
type crConverter struct {
	io.Reader
	afterCR bool
}

// Read implements io.Reader.
func (c *crConverter) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	out := p[:0]
	for _, b := range p[:n] {
		if b == '\r' {
			out = append(out, '\n')
		} else if b != '\n' || !c.afterCR {
			out = append(out, b)
		}
		c.afterCR = b == '\r'
	}
	return len(out), err
}
