package tier

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

// Errors for data that was read from a store. Test for them with errors.Is.
var (
	// ErrCorrupt reports corruption: the bytes differ from those that were written.
	ErrCorrupt = errors.New("corrupt")
	// ErrNewer reports a format version of a later release. Such data is never overwritten.
	ErrNewer = errors.New("written by a newer version")
)

// version is the version of all formats in this package. Decoders reject a higher one.
const version = 1

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// writer appends big-endian integers.
type writer struct{ b []byte }

func begin(magic string, size int) *writer {
	w := &writer{make([]byte, 0, size)}
	w.b = append(w.b, magic...)
	w.u16(version)
	w.u16(0)
	return w
}

func (w *writer) u8(v uint8)          { w.b = append(w.b, v) }
func (w *writer) u16(v uint16)        { w.b = binary.BigEndian.AppendUint16(w.b, v) }
func (w *writer) u32(v uint32)        { w.b = binary.BigEndian.AppendUint32(w.b, v) }
func (w *writer) u64(v uint64)        { w.b = binary.BigEndian.AppendUint64(w.b, v) }
func (w *writer) id(v [16]byte)       { w.b = append(w.b, v[:]...) }
func (w *writer) count(n int)         { w.u32(uint32(n)) }
func (w *writer) checksum()           { w.u32(crc32.Checksum(w.b, castagnoli)) }
func putInt[T ~int64](w *writer, v T) { w.u64(uint64(v)) }

// reader decodes big-endian integers. When its input is exhausted it returns zeros, and its end method returns an
// error.
type reader struct {
	b     []byte
	short bool
}

// open checks the magic, the version and the checksum in the last 4 bytes, and returns a reader for the body. It checks
// the version before the checksum, because a later version may store the checksum elsewhere.
func open(b []byte, magic, what string) (*reader, error) {
	if len(b) < len(magic)+8 || string(b[:len(magic)]) != magic {
		return nil, fmt.Errorf("%w: not a valid %s", ErrCorrupt, what)
	}
	if v := binary.BigEndian.Uint16(b[len(magic):]); v > version {
		return nil, fmt.Errorf("%w: the %s has version %d, but this release supports %d", ErrNewer, what, v, version)
	}
	end := len(b) - 4
	if crc32.Checksum(b[:end], castagnoli) != binary.BigEndian.Uint32(b[end:]) {
		return nil, fmt.Errorf("%w: the CRC of the %s does not match", ErrCorrupt, what)
	}
	return &reader{b: b[len(magic)+4 : end]}, nil
}

func (r *reader) take(n int) []byte {
	if n > len(r.b) {
		r.b, r.short = nil, true
		return make([]byte, n) // at most 16 bytes
	}
	out := r.b[:n]
	r.b = r.b[n:]
	return out
}

func (r *reader) u8() uint8        { return r.take(1)[0] }
func (r *reader) u32() uint32      { return binary.BigEndian.Uint32(r.take(4)) }
func (r *reader) u64() uint64      { return binary.BigEndian.Uint64(r.take(8)) }
func (r *reader) id() [16]byte     { return [16]byte(r.take(16)) }
func getInt[T ~int64](r *reader) T { return T(r.u64()) }

// count reads the length of a table whose entries have that size. If the remaining input cannot hold so many entries,
// it fails the reader and returns 0, so that a corrupt length never causes a large allocation.
func (r *reader) count(size int) int {
	n := int64(r.u32())
	if n*int64(size) > int64(len(r.b)) {
		r.b, r.short = nil, true
		return 0
	}
	return int(n)
}

func (r *reader) end(what string) error {
	if r.short || len(r.b) != 0 {
		return fmt.Errorf("%w: the %s's tables do not match its length", ErrCorrupt, what)
	}
	return nil
}
