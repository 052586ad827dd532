package log

import (
	"math"
	"sync"
)

// minRunsToCache is the number of runs from which the size of a log is maintained incrementally.
const minRunsToCache = 16

// sizeCache holds the sum of all runs of each large log, so that size queries need not scan them.
type sizeCache struct {
	mu    sync.Mutex
	bytes map[tp]int64
}

// apply is called during a change of the index, while index.changes is odd.
func (c *sizeCache) apply(growth map[tp]int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, n := range growth {
		if size, ok := c.bytes[id]; ok && size+n > 0 {
			c.bytes[id] = size + n
		} else {
			delete(c.bytes, id)
		}
	}
}

// size returns the bytes in the runs of a log that have offsets from start up to bound. It assumes that few runs are outside that range.
func (x *index) size(id tp, start, bound offset) (int64, error) {
	if start >= bound {
		return 0, nil
	}
	version := x.changes.Load()
	unchanged := func() bool { return version%2 == 0 && x.changes.Load() == version }
	var inside, outside, runs int64
	count := func(r *run) (bool, error) {
		runs++
		if r.last < start || r.base >= bound {
			outside += r.bytes
		} else {
			inside += r.bytes
		}
		return true, nil
	}
	x.sizes.mu.Lock()
	total, cached := x.sizes.bytes[id]
	x.sizes.mu.Unlock()
	if cached {
		if err := x.runs(id, 0, start, count); err != nil {
			return 0, err
		}
		if err := x.runs(id, bound, math.MaxInt64, count); err != nil || unchanged() {
			return total - outside, err
		}
		inside = 0
	}
	err := x.runs(id, 0, math.MaxInt64, count)
	x.sizes.mu.Lock()
	defer x.sizes.mu.Unlock()
	if err == nil && runs >= minRunsToCache && unchanged() {
		x.sizes.bytes[id] = inside + outside
	}
	return inside, err
}
