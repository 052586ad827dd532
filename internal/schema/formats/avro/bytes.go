package avro

// If the whole schema is "bytes", Confluent's serializers omit Avro's length prefix. Encode, Decode and Unmarshal use that form. Nothing
// in a value tells it from the prefixed form of other serializers, so the caller must know which one it has, and convert it.

import (
	"bytes"
	"encoding/binary"
)

// IsBytes reports whether the whole schema is "bytes", with or without a logical type.
func (s *Schema) IsBytes() bool { return s.root.kind == "bytes" }

// CutLength returns data without its length prefix, and whether it starts with the length of its remainder.
func CutLength(data []byte) (value []byte, found bool) {
	length, size := binary.Varint(data)
	if size <= 0 || length != int64(len(data)-size) || !bytes.Equal(data[:size], binary.AppendVarint(nil, length)) {
		return data, false
	}
	return data[size:], true
}

// AddLength returns Avro's binary encoding of a value of the type "bytes".
func AddLength(value []byte) []byte {
	return append(binary.AppendVarint(nil, int64(len(value))), value...)
}

// Standard converts the bytes after a schema id to Avro's binary encoding.
func (s *Schema) Standard(data []byte) []byte {
	if !s.IsBytes() {
		return data
	}
	return AddLength(data)
}
