package quorum

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/streambus/streambus/controller"
)

// maxBacklog is the max number of separate changes that are queued for slow watchers. Further changes are merged into
// the last one.
const maxBacklog = 256

// feed calls the watchers with each new metadata image, in order, from one goroutine. Other goroutines can wait until
// the watchers have seen an image.
type feed struct {
	mu      sync.Mutex
	wake    sync.Cond
	ready   bool
	closed  bool
	pending []change
	// current is the newest image that the watchers have seen. Every request reads it, without mu.
	current     atomic.Pointer[controller.Image]
	watchers    []watcher
	newWatchers []watcher
	delivered   chan struct{} // closed and replaced whenever current changes
	done        chan struct{}
}

type watcher func(*controller.Image, controller.Changes)

type change struct {
	image   *controller.Image
	changes controller.Changes
}

func newFeed() *feed {
	f := &feed{delivered: make(chan struct{}), done: make(chan struct{})}
	f.current.Store(controller.NewImage())
	f.wake.L = &f.mu
	go f.run()
	return f
}

func (f *feed) publish(img *controller.Image, c controller.Changes) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if n := len(f.pending); n >= maxBacklog {
		last := &f.pending[n-1]
		*last = change{img, merge(last.changes, c)}
	} else {
		f.pending = append(f.pending, change{img, c})
	}
	f.wake.Signal()
}

func merge(a, b controller.Changes) controller.Changes {
	return controller.Changes{
		All:      a.All || b.All,
		Topics:   append(slices.Clip(a.Topics), b.Topics...),
		Brokers:  append(slices.Clip(a.Brokers), b.Brokers...),
		Configs:  append(slices.Clip(a.Configs), b.Configs...),
		Features: a.Features || b.Features,
	}
}

func (f *feed) watch(w watcher) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.newWatchers = append(f.newWatchers, w)
	f.wake.Signal()
}

// open starts the deliveries, once the node has caught up. Each watcher gets all changes until then as one initial
// image. A watcher thus never sees an outdated image, which would look as if everything newer had been deleted.
func (f *feed) open() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ready = true
	if n := len(f.pending); n > 0 {
		f.current.Store(f.pending[n-1].image)
		f.pending = nil
		f.wakeWaiters()
	}
	f.wake.Signal()
}

func (f *feed) close() {
	f.mu.Lock()
	f.closed = true
	f.wake.Signal()
	f.mu.Unlock()
	<-f.done
}

func (f *feed) run() {
	defer close(f.done)
	f.mu.Lock()
	defer f.mu.Unlock()
	for {
		for !f.closed && len(f.pending) == 0 && !(f.ready && len(f.newWatchers) > 0) {
			f.wake.Wait()
		}
		if f.closed {
			return
		}
		f.step()
	}
}

// step delivers one change, or the current image to new watchers. It is called, and returns, with the lock held.
func (f *feed) step() {
	if f.ready && len(f.newWatchers) > 0 {
		joining, img := f.newWatchers, f.image()
		f.newWatchers = nil
		f.watchers = append(f.watchers, joining...)
		f.call(joining, img, controller.Changes{All: true})
		f.wakeWaiters()
		return
	}
	next := f.pending[0]
	f.pending[0] = change{} // the array would keep the images of a whole backlog
	f.pending = f.pending[1:]
	if f.ready {
		f.call(f.watchers, next.image, next.changes)
	}
	f.current.Store(next.image)
	f.wakeWaiters()
}

func (f *feed) wakeWaiters() {
	close(f.delivered)
	f.delivered = make(chan struct{})
}

func (f *feed) call(watchers []watcher, img *controller.Image, c controller.Changes) {
	f.mu.Unlock()
	defer f.mu.Lock()
	for _, w := range watchers {
		w(img, c)
	}
}

func (f *feed) image() *controller.Image { return f.current.Load() }

// wait returns when all watchers have seen the batch with the given index.
func (f *feed) wait(ctx context.Context, index uint64) error {
	return f.await(ctx, func(img *controller.Image, seenByAll bool) bool { return seenByAll && img.LastIndex() >= index })
}

// await returns when condition accepts the current image. seenByAll is false while a new watcher has not received an image.
func (f *feed) await(ctx context.Context, condition func(img *controller.Image, seenByAll bool) bool) error {
	for {
		f.mu.Lock()
		img, seenByAll, delivered, closed := f.image(), len(f.newWatchers) == 0, f.delivered, f.closed
		f.mu.Unlock()
		if condition(img, seenByAll) {
			return nil
		}
		if closed {
			return errClosed
		}
		select {
		case <-delivered:
		case <-ctx.Done():
			return ctx.Err()
		case <-f.done:
			return errClosed
		}
	}
}
