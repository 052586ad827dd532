package delivery

import (
	"context"
	"sync"
)

// signal is a condition variable whose wait ends with a context. Its owner's mutex guards it.
type signal struct{ changed chan struct{} }

func (s *signal) broadcast() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// wait releases mu until the next broadcast. It returns the context's error if that ends first.
func (s *signal) wait(ctx context.Context, mu *sync.Mutex) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	changed := s.changed
	mu.Unlock()
	defer mu.Lock()
	select {
	case <-changed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// trigger starts the next round of a background loop. Several calls during a round cause only one more.
type trigger chan struct{}

func newTrigger() trigger { return make(trigger, 1) }

func (t trigger) fire() {
	select {
	case t <- struct{}{}:
	default:
	}
}
