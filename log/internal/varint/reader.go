// Package varint decodes the values of the index and of control records, which are sequences of varints. A missing or malformed field
// reads as zero, so a decoder checks for an error once, at its end. It never panics on bad input, and does no I/O. The decoders of
// packages log and producer each create a Reader over one value.
package varint

import "encoding/binary"

// Reader decodes varints from a slice. Bad is set if one was missing or malformed.
type Reader struct {
	Rest []byte
	Bad  bool
}

// Int reads a signed varint.
func (r *Reader) Int() int64 {
	v, n := binary.Varint(r.Rest)
	if n <= 0 {
		r.Bad = true
		return 0
	}
	r.Rest = r.Rest[n:]
	return v
}

// Uint reads an unsigned varint.
func (r *Reader) Uint() uint64 {
	v, n := binary.Uvarint(r.Rest)
	if n <= 0 {
		r.Bad = true
		return 0
	}
	r.Rest = r.Rest[n:]
	return v
}

// Count reads a number of items. Each of them takes at least one byte, which limits the number.
func (r *Reader) Count() int {
	v, n := binary.Uvarint(r.Rest)
	if n <= 0 || v > uint64(len(r.Rest)) {
		r.Bad = true
		return 0
	}
	r.Rest = r.Rest[n:]
	return int(v)
}

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if len(r.Rest) == 0 {
		r.Bad = true
		return 0
	}
	v := r.Rest[0]
	r.Rest = r.Rest[1:]
	return v
}

// Take returns the next n bytes.
func (r *Reader) Take(n int) (b []byte) {
	if n > len(r.Rest) {
		r.Bad = true
		return nil
	}
	b, r.Rest = r.Rest[:n], r.Rest[n:]
	return b
}

// Flag encodes a boolean as one byte.
func Flag(set bool) byte {
	if set {
		return 1
	}
	return 0
}
