package disk

import (
	"cmp"
	"sync"
	"sync/atomic"
)

// workers is how many logs are loaded at a time, and how many segments of each. They wait for small reads of a cold disk.
const workers = 12

// inParallel calls do for 0 to n-1. After an error it begins no further calls.
func inParallel(n int, do func(i int) error) error {
	var next atomic.Int64
	var running sync.WaitGroup
	errs := make([]error, min(n, workers))
	for w := range errs {
		running.Go(func() {
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				if errs[w] = do(i); errs[w] != nil {
					next.Store(int64(n))
				}
			}
		})
	}
	running.Wait()
	return cmp.Or(errs...)
}
