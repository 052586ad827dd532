package offsetmap

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"testing"
)

const notCopied = -1

// model has the offset in the copy of each local offset.
type model struct {
	*rand.Rand
	copies  []int64
	end     int64 // of the copy
	m       Map
	readers []int64
}

// copyBatch appends up to 20 offsets, of which a share has no record.
func (c *model) copyBatch(gaps float64) {
	at := c.end
	for range 1 + c.IntN(20) {
		if c.Float64() < gaps {
			c.copies = append(c.copies, notCopied)
		} else {
			c.copies = append(c.copies, c.end)
			c.end++
		}
	}
	c.m = c.m.Append(int64(len(c.copies)), at, c.end-at).Thin(c.readers)
}

// firstUnread returns the offset in the copy that a reader must not pass.
func (c *model) firstUnread(local int64) int64 {
	for _, at := range c.copies[local:] {
		if at != notCopied {
			return at
		}
	}
	return c.end
}

// count makes an offset exact. With compacted, it takes some gaps for records.
func (c *model) count(local int64, compacted bool) {
	_, next, exact := c.m.Locate(local)
	if exact {
		return
	}
	var records int64
	for _, at := range c.copies[local:next.Local] {
		if at != notCopied || (compacted && c.IntN(2) == 0) {
			records++
		}
	}
	c.m = c.m.Insert(local, next, records)
}

func TestNoReaderSkipsARecord(t *testing.T) {
	for seed := range uint64(200) {
		c := &model{Rand: rand.New(rand.NewPCG(seed, 0)), m: Map{{}}}
		for range 400 {
			c.copyBatch(float64(seed%4) / 4)
			local := c.Int64N(int64(len(c.copies)))
			switch c.IntN(12) {
			case 0:
				c.end += c.Int64N(5) // a late write
			case 1:
				c.count(local, true)
			case 2:
				c.readers = []int64{local}
			case 3:
				c.copies = c.copies[:max(local, int64(len(c.copies))-30)]
				c.m = c.m.Truncate(int64(len(c.copies)))
			}
		}
		text, _ := json.Marshal(c.m)
		var decoded Map
		err := json.Unmarshal(text, &decoded)
		if err != nil || !slices.Equal(decoded, c.m) {
			t.Fatalf("seed %d: %v is decoded as %v: %v", seed, c.m, decoded, err)
		}
		for local := range int64(len(c.copies)) + 1 {
			if at, _, _ := c.m.Locate(local); at.Copy > c.firstUnread(local) {
				t.Fatalf("seed %d: offset %d becomes %d, beyond %d", seed, local, at.Copy, c.firstUnread(local))
			}
		}
	}
}

func TestCountingIsExact(t *testing.T) {
	for seed := range uint64(20) {
		c := &model{Rand: rand.New(rand.NewPCG(seed, 0)), m: Map{{}}}
		for range 500 {
			c.copyBatch(float64(seed%4) / 4)
			local := c.Int64N(int64(len(c.copies)))
			c.count(local, false)
			if at, _, exact := c.m.Locate(local); !exact || at.Copy != c.firstUnread(local) {
				t.Fatalf("seed %d: offset %d becomes %d, want %d", seed, local, at.Copy, c.firstUnread(local))
			}
		}
	}
}

func TestSizeIsLogarithmic(t *testing.T) {
	for gaps, limit := range map[float64]int{0: 2, 0.2: 50} {
		c := &model{Rand: rand.New(rand.NewPCG(1, 0)), m: Map{{}}, readers: []int64{1000, 500_000}}
		for range 100_000 {
			c.copyBatch(gaps)
		}
		if len(c.m) > limit {
			t.Errorf("a share of %v gaps needs %d points", gaps, len(c.m))
		}
		for _, local := range c.readers {
			if _, next, exact := c.m.Locate(local); !exact && next.Local-local > 100 {
				t.Errorf("the point after the reader at %d is at %d", local, next.Local)
			}
		}
	}
}
