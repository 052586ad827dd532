package operations

import (
	"bufio"
	"bytes"
	"io"

	"github.com/streambus/streambus/internal/text/textfile"
)

// NewLineScanner reads lines that end in LF, CRLF or CR from text that is decoded as by ReadText. A line of more than limit bytes
// fails with bufio.ErrTooLong.
func NewLineScanner(in io.Reader, limit int) *bufio.Scanner {
	return scanLines(textfile.NewReader(in), limit)
}

// scanLines returns a line at its CR, without waiting for the LF that may follow.
func scanLines(in io.Reader, limit int) *bufio.Scanner {
	afterCR := false
	searched := 0 // bytes without a line end, so that a long line is searched once
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, limit)
	lines.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		start := 0
		if afterCR && len(data) > 0 && data[0] == '\n' {
			start = 1
		}
		from := max(start, searched)
		searched = 0
		if i := bytes.IndexAny(data[from:], "\r\n"); i >= 0 {
			afterCR = data[from+i] == '\r'
			return from + i + 1, data[start : from+i], nil
		}
		if atEOF && len(data) > start && lines.Err() == nil { // a line that a read error cut short is not returned
			return len(data), data[start:], nil
		}
		searched = len(data)
		return 0, nil, nil
	})
	return lines
}
