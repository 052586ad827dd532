package fleet

import (
	"slices"
	"testing"
)

func TestConsumerVerifiesBatches(t *testing.T) {
	batch := appendBatch(nil, 1, 0, 3, 0)
	corrupt := slices.Clone(batch)
	corrupt[100]++
	for name, tc := range map[string]struct {
		data  []byte
		valid bool
	}{
		"complete":  {batch, true},
		"truncated": {slices.Concat(batch, batch[:100]), true},
		"repeated":  {slices.Concat(batch, batch), false},
		"corrupt":   {corrupt, false},
	} {
		c := consumer{offsets: map[int32]int64{}}
		err := c.read(0, tc.data)
		if (err == nil) != tc.valid || tc.valid && (c.offsets[0] != 3 || len(c.latencies) != 1) {
			t.Errorf("%s: offset %d, %d latencies, error %v", name, c.offsets[0], len(c.latencies), err)
		}
	}
}
