package parity

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
)

func randomData(size int) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

func TestRestoresAdjacentPages(t *testing.T) {
	for _, size := range []int{1, PageBytes, 3*PageBytes + 1, 8*PageBytes + 7, groupPages * PageBytes, (groupPages+9)*PageBytes - 1} {
		data := randomData(size)
		parity := Compute(data)
		if restored, err := Restore(data, parity); err != nil || len(restored) > 0 {
			t.Fatalf("%d intact bytes: %v, %v", size, restored, err)
		}
		for first := range countPages(data) {
			corrupt := bytes.Clone(data)
			var want []int
			for n := first; n < min(first+groupStripes, countPages(data)); n++ {
				clear(Page(corrupt, n))
				want = append(want, n)
			}
			restored, err := Restore(corrupt, parity)
			if err != nil || !slices.Equal(restored, want) || !bytes.Equal(corrupt, data) {
				t.Fatalf("%d bytes from page %d: %v, %v", size, first, restored, err)
			}
		}
	}
}

func TestRejectsTwoPagesOfOneStripe(t *testing.T) {
	data := randomData(20 * PageBytes)
	parity := Compute(data)
	data[0] ^= 1
	data[groupStripes*PageBytes] ^= 1
	if _, err := Restore(data, parity); !errors.Is(err, ErrUnrecoverable) {
		t.Fatal(err)
	}
}

func TestRejectsInvalidParity(t *testing.T) {
	data := randomData(100)
	parity := Compute(data)
	for pos := range parity {
		flipped := bytes.Clone(parity)
		flipped[pos] ^= 1
		for _, invalid := range [][]byte{flipped, parity[:pos]} {
			if _, err := Restore(data, invalid); !errors.Is(err, ErrInvalid) {
				t.Fatalf("byte %d: %v", pos, err)
			}
		}
	}
}
