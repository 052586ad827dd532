package link

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/coalesce"
	"github.com/streambus/streambus/internal/env"
)

// minReloadInterval limits the load that clients' errors put on the source.
const minReloadInterval = 100 * time.Millisecond

// reloaded is a value that a node reads from the source for all its clients. A failed load keeps the old value, unless it needs an operator.
type reloaded[T any] struct {
	u     *upstream
	loads coalesce.Group

	mu      sync.Mutex
	value   *T
	cluster string    // the source of value
	at      time.Time // when the last load was requested
}

func (r *reloaded[T]) init(u *upstream, load func(*source, context.Context) (*T, error)) {
	r.u = u
	r.loads = coalesce.Group{
		Work:  func() { r.run(load) },
		Go:    func(f func()) { go f() },
		Pause: func() { env.Sleep(context.Background(), u.s.Env.Clock, minReloadInterval) },
	}
}

// get returns the value, or nil. It reloads an old one in the background.
func (r *reloaded[T]) get() *T {
	l := r.u.s.Quorum.Image().Standby()
	r.mu.Lock()
	value, cluster, at := r.value, r.cluster, r.at
	r.mu.Unlock()
	if l == nil || l.Peer != cluster {
		return nil
	}
	if r.u.s.now().Sub(at) > metadataInterval {
		r.reload()
	}
	return value
}

// reload returns a channel that is closed at the end of a load that begins after the call.
func (r *reloaded[T]) reload() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.at = r.u.s.now()
	return r.loads.Start()
}

func (r *reloaded[T]) run(load func(*source, context.Context) (*T, error)) {
	_ = r.u.with(func(ctx context.Context, s *source) error { // with reports the error
		value, err := load(s, ctx)
		if err == nil || errors.As(err, &stoppedError{}) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.value = value
			r.cluster = s.opened.Peer
		}
		return err
	})
}
