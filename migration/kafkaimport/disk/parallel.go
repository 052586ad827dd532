package disk

import (
	"context"

	"golang.org/x/sync/errgroup"
)

// workers is how many logs are loaded at a time, and how many segments of each. They wait for small reads of a cold disk.
const workers = 12

// inParallel calls do for 0 to n-1. After an error it begins no further calls, waits for the running ones, and returns that error.
func inParallel(n int, do func(i int) error) error {
	group, failed := errgroup.WithContext(context.Background())
	group.SetLimit(workers)
	for i := 0; i < n && failed.Err() == nil; i++ {
		group.Go(func() error {
			if failed.Err() != nil { // while this call waited for a worker
				return nil
			}
			return do(i)
		})
	}
	return group.Wait()
}
