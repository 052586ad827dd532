package link

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/concurrency/coalesce"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/migration/link/internal/copying"
)

// minReloadInterval limits the load that clients' errors put on the source.
const minReloadInterval = 100 * time.Millisecond

// reloaded is a value that a node reads from the source for all its clients. A failed load keeps the old value, unless it needs an operator.
type reloaded[T any] struct {
	u     *upstream
	loads coalesce.Group

	last atomic.Pointer[loaded[T]]
	at   monotime.Atomic // when the last load was requested
}

type loaded[T any] struct {
	value   *T
	cluster string // its source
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
	last := r.last.Load()
	if l == nil || last == nil || l.Peer != last.cluster {
		return nil
	}
	if monotime.Of(r.u.s.now()).Sub(r.at.Load()) > metadataInterval {
		r.reload()
	}
	return last.value
}

// reload returns a channel that is closed at the end of a load that begins after the call.
func (r *reloaded[T]) reload() <-chan struct{} {
	r.at.Store(monotime.Of(r.u.s.now()))
	return r.loads.Start()
}

func (r *reloaded[T]) run(load func(*source, context.Context) (*T, error)) {
	_ = r.u.with(func(ctx context.Context, s *source) error { // with reports the error
		value, err := load(s, ctx)
		if err == nil || copying.IsStopped(err) {
			r.last.Store(&loaded[T]{value, s.opened.Peer})
		}
		return err
	})
}
