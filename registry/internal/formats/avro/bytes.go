package avro

// If the whole schema is "bytes", Confluent's serializers omit Avro's length prefix, and so does Encode. Other serializers and StreamBus up
// to 0.7 write it. Nothing marks either form, so a value counts as prefixed if it starts with the exact length of its remainder.

import (
	"bytes"
	"encoding/binary"
)

// IsBytes reports whether the whole schema is "bytes", with or without a logical type.
func (s *Schema) IsBytes() bool { return s.root.kind == "bytes" }

// CutLength returns data without its length prefix, and whether it has one.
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
	value, _ := CutLength(data)
	if len(value) == 0 && s.Root().Logical == "decimal" { // a decimal is never empty, so a single zero byte is the number 0
		value = data
	}
	return AddLength(value)
}
