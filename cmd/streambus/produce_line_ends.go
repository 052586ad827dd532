package main

import "io"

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
