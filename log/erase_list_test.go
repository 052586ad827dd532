package log

import (
	"encoding/binary"
	"slices"
	"testing"
)

func FuzzErasureList(f *testing.F) {
	f.Add([]byte{64, 96, 8, 0x80, 1})
	f.Fuzz(func(t *testing.T, ranges []byte) {
		b := append(new(erasureList).encode(1)[:erasedHeaderLen], ranges...)
		l, err := decodeErasureList(binary.BigEndian.AppendUint32(b, erasureChecksum(1, b)), 1)
		if err != nil {
			return
		}
		again, err := decodeErasureList(l.encode(1), 1)
		if err != nil || !slices.Equal(again.ranges, l.ranges) || !slices.Equal(l.ranges.union(nil), l.ranges) {
			t.Errorf("%v became %v: %v", l, again, err)
		}
	})
}
