package resources

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
)

// callers collects the results of concurrent calls of Acquire.
type callers struct {
	t        *testing.T
	s        *Semaphore[int]
	releases chan func()
	errs     chan error
}

func newCallers(t *testing.T, limits SemaphoreLimits) *callers {
	return &callers{t: t, s: NewSemaphore[int](limits), releases: make(chan func(), 100), errs: make(chan error, 100)}
}

func (c *callers) start(ctx context.Context, key, n int) {
	for range n {
		go func() {
			if release, err := c.s.Acquire(ctx, key); err != nil {
				c.errs <- err
			} else {
				c.releases <- release
			}
		}()
	}
	synctest.Wait()
}

// expect checks how many callers hold a slot, and how many have failed with err since the last check.
func (c *callers) expect(holding, failed int, err error) {
	c.t.Helper()
	synctest.Wait()
	if len(c.releases) != holding || len(c.errs) != failed {
		c.t.Fatalf("%d callers hold a slot and %d failed, want %d and %d", len(c.releases), len(c.errs), holding, failed)
	}
	for range failed {
		if got := <-c.errs; !errors.Is(got, err) {
			c.t.Fatalf("error %v, want %v", got, err)
		}
	}
}

// drain releases slots until none is held, and checks their number and that nothing has leaked.
func (c *callers) drain(want int) {
	c.t.Helper()
	released := 0
	for ; len(c.releases) > 0; released++ {
		(<-c.releases)()
		synctest.Wait()
	}
	if released != want || len(c.s.slots) != 0 || len(c.s.shares) != 0 {
		c.t.Errorf("%d slots released, want %d; %d slots and %d shares remain", released, want, len(c.s.slots), len(c.s.shares))
	}
}

func TestSemaphoreLimitsEachKeyAndTheTotal(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCallers(t, SemaphoreLimits{Slots: 5, SlotsPerKey: 2})
		for key, holding := range []int{2, 4, 5, 5} {
			c.start(t.Context(), key, 10)
			c.expect(holding, 0, nil)
		}
		c.drain(40)
	})
}

func TestSemaphoreCancellationFreesTheShare(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCallers(t, SemaphoreLimits{Slots: 1, SlotsPerKey: 1})
		c.start(t.Context(), 0, 1)
		ctx, cancel := context.WithCancel(t.Context())
		c.start(ctx, 1, 2)         // one waits in the common queue, and one in the key's
		c.start(t.Context(), 1, 1) // needs the share that the first of them holds
		c.start(ctx, 2, 1)
		cancel()
		c.expect(1, 3, context.Canceled)
		c.drain(2)
	})
}

func TestSemaphoreRejectsOnlyTheKeyWithAFullQueue(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := newCallers(t, SemaphoreLimits{Slots: 4, SlotsPerKey: 1, MaxPendingPerKey: 3})
		c.start(t.Context(), 0, 5)
		c.expect(1, 2, ErrQueueFull)
		c.start(t.Context(), 1, 1)
		c.expect(2, 0, nil)
		(<-c.releases)() // of key 0, whose queue now accepts one more
		c.start(t.Context(), 0, 2)
		c.expect(2, 1, ErrQueueFull)
		c.drain(4)
	})
}

func TestSemaphoreWithoutATotalLimitsOnlyEachKey(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		s := NewSemaphore[int](SemaphoreLimits{SlotsPerKey: 1})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for key := range 1000 {
			if _, err := s.Acquire(ctx, key); err != nil {
				t.Fatalf("key %d got no slot: %v", key, err)
			}
		}
		if _, err := s.Acquire(ctx, 0); err == nil {
			t.Error("a key got a second slot")
		}
	})
}
