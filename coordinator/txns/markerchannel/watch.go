package markerchannel

import (
	"context"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

// watch cancels a request to an unresponsive node once the metadata shows that its role has moved, so that the request
// can be sent to the new leader or coordinator. It is not needed for a node whose process has died, because that closes
// the connection.
type watch struct {
	ctx    context.Context // canceled when the response is no longer needed
	cancel func()
	needed func() bool
	clock  env.Clock

	mu      sync.Mutex
	timer   env.Timer
	stopped bool
}

// watchInterval is how often a watch checks the metadata.
const watchInterval = time.Second

// watch calls needed immediately and then periodically, until it returns false or stop is called.
func (c *Courier) watch(needed func() bool) *watch {
	w := &watch{needed: needed, clock: c.Clock}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.check()
	return w
}

func (w *watch) check() {
	if !w.needed() {
		w.cancel()
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.stopped {
		w.timer = w.clock.AfterFunc(watchInterval, w.check)
	}
}

func (w *watch) stop() {
	w.cancel()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopped = true
	if w.timer != nil {
		w.timer.Stop()
	}
}
