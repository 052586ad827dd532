package log

import (
	"errors"
	"io/fs"
	"maps"
	"slices"
	"sync"

	"github.com/streambus/streambus/log/internal/diskio"
	"github.com/streambus/streambus/log/internal/iosched"
)

// failedChecks tracks the tables of the index and the linked files that the scrubber could neither check nor repair. No job replaces those,
// and the next pass may be a week away. So each is checked again until that succeeds or the file is gone, and counts as corrupt meanwhile.
type failedChecks struct {
	mu        sync.Mutex
	confirmed map[string]bool // by name; false until the second failure
}

func (c *failedChecks) names() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.confirmed)), func(name string) bool { return !c.confirmed[name] })
}

// add reports whether the file is new.
func (c *failedChecks) add(name string, confirmed bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.confirmed == nil {
		c.confirmed = map[string]bool{}
	}
	was, known := c.confirmed[name]
	c.confirmed[name] = was || confirmed
	return !known
}

func (c *failedChecks) remove(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.confirmed, name)
}

// watchFailed repeats a failed check at doubling intervals. name is relative to the data directory.
func (s *scrubber) watchFailed(name string, check func(*iosched.Worker) error) {
	failed := &s.e.failedChecks
	if !failed.add(name, false) {
		return
	}
	s.e.wg.Go(func() {
		defer failed.remove(name)
		worker := s.e.background.unhurried.NewWorker()
		for delay := confirmDelay; s.wait(delay); delay = min(2*delay, unreadableRetryDelay) {
			worker.Resume()
			err := check(worker)
			if err == nil || errors.Is(err, fs.ErrNotExist) || errors.Is(err, diskio.ErrUnlinked) {
				return
			}
			failed.add(name, true)
		}
	})
}
