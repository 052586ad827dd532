package env

import (
	"errors"
	"io"
)

// Memory is a File that is a piece of memory. It can only be read.
type Memory struct {
	File // nil: whoever writes to it has a bug
	data []byte
}

// InMemory returns a Span of data, which must not be changed any more.
func InMemory(data []byte, pos int64, length int) Span {
	return Span{File: &Memory{data: data}, Pos: pos, Len: length}
}

// Bytes returns a part without copying it.
func (m *Memory) Bytes(pos int64, length int) []byte { return m.data[pos : pos+int64(length)] }

// Name says that there is no file.
func (m *Memory) Name() string { return "memory" }

// ReadAt is as io.ReaderAt says.
func (m *Memory) ReadAt(p []byte, off int64) (int, error) {
	if off < 0 || off > int64(len(m.data)) {
		return 0, errors.Join(errOutside, io.EOF)
	}
	n := copy(p, m.data[off:])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

var errOutside = errors.New("address out of range")

// Fd returns false: there is no descriptor.
func (m *Memory) Fd() (uintptr, bool) { return 0, false }
