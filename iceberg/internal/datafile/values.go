package datafile

import (
	"encoding/binary"
	"math"
)

// Int128 is an unscaled decimal in big-endian two's complement.
type Int128 [16]byte

// ParseInt128 reads big-endian two's complement of any length. It reports false if b is empty or out of range.
func ParseInt128(b []byte) (v Int128, ok bool) {
	b = trimSign(b)
	if len(b) == 0 || len(b) > len(v) {
		return v, false
	}
	v = int128Of(int64(int8(b[0])))
	copy(v[len(v)-len(b):], b)
	return v, true
}

func int128Of(n int64) (v Int128) {
	binary.BigEndian.PutUint64(v[:], uint64(n>>63))
	binary.BigEndian.PutUint64(v[8:], uint64(n))
	return v
}

// trimSign removes the leading bytes that only repeat the sign.
func trimSign(b []byte) []byte {
	for len(b) > 1 && int8(b[0]) == int8(b[1])>>7 {
		b = b[1:]
	}
	return b
}

// The following functions write and read PLAIN values. The width of the value selects the physical type.

func appendInt(b []byte, width int, v int64) []byte {
	switch width {
	case 1:
		return append(b, byte(v))
	case 4:
		return binary.LittleEndian.AppendUint32(b, uint32(v))
	}
	return binary.LittleEndian.AppendUint64(b, uint64(v))
}

func readInt(b []byte) int64 {
	if len(b) == 4 {
		return int64(int32(binary.LittleEndian.Uint32(b)))
	}
	return int64(binary.LittleEndian.Uint64(b))
}

func appendFloat(b []byte, width int, v float64) []byte {
	if width == 4 {
		return binary.LittleEndian.AppendUint32(b, math.Float32bits(float32(v)))
	}
	return binary.LittleEndian.AppendUint64(b, math.Float64bits(v))
}

func readFloat(b []byte) float64 {
	if len(b) == 4 {
		return float64(math.Float32frombits(binary.LittleEndian.Uint32(b)))
	}
	return math.Float64frombits(binary.LittleEndian.Uint64(b))
}

func appendDecimal(b []byte, width int, v Int128) []byte {
	if width <= 8 {
		return appendInt(b, width, int64(binary.BigEndian.Uint64(v[8:])))
	}
	return append(b, v[len(v)-width:]...)
}

func readDecimal(b []byte) Int128 {
	if len(b) <= 8 {
		return int128Of(readInt(b))
	}
	v, _ := ParseInt128(b)
	return v
}

// cutValue splits off the first value, without its length prefix. It reports false if b ends too early.
func cutValue(b []byte, width int) (value, rest []byte, ok bool) {
	if width == 0 {
		if len(b) < 4 {
			return nil, nil, false
		}
		width = int(binary.LittleEndian.Uint32(b))
		b = b[4:]
	}
	if uint(width) > uint(len(b)) {
		return nil, nil, false
	}
	return b[:width], b[width:], true
}
