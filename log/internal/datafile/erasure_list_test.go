package datafile

import (
	"encoding/binary"
	"slices"
	"testing"
)

func FuzzErasureList(f *testing.F) {
	f.Add([]byte{64, 96, 8, 0x80, 1})
	f.Fuzz(func(t *testing.T, ranges []byte) {
		b := append(new(ErasureList).Encode(1)[:erasedHeaderLen], ranges...)
		l, err := decodeErasureList(binary.BigEndian.AppendUint32(b, erasureChecksum(1, b)), 1)
		if err != nil {
			return
		}
		again, err := decodeErasureList(l.Encode(1), 1)
		if err != nil || !slices.Equal(again.Ranges, l.Ranges) || !slices.Equal(l.Ranges.Union(nil), l.Ranges) {
			t.Errorf("%v became %v: %v", l, again, err)
		}
	})
}
