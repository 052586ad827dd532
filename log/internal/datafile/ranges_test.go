package datafile

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestRangesMinus(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 1))
	for range 1000 {
		var a, b, want Ranges
		for off := range int64(24) {
			inA, inB := rng.IntN(3) > 0, rng.IntN(2) > 0
			for ranges, has := range map[*Ranges]bool{&a: inA, &b: inB, &want: inA && !inB} {
				if has {
					ranges.Add(off, off+1)
				}
			}
		}
		if got := a.Minus(b); !slices.Equal(got, want) {
			t.Fatalf("%v minus %v is %v, want %v", a, b, got, want)
		}
	}
}
