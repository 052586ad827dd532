package node

import (
	"context"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/log"
)

const (
	descriptorRetryInterval = 50 * time.Millisecond
	descriptorLogInterval   = 10 * time.Second
	// descriptorStopTimeout limits each wait during a shutdown, which frees descriptors itself.
	descriptorStopTimeout = 2 * time.Second
)

// descriptorWait delays storage operations while the process or the system is at its open file limit. The WAL, the index and the Raft
// store cannot continue after a failed write, so they must not see that error. It lies below the stall detector, which takes the node
// out of service if a write waits for long.
type descriptorWait struct {
	node   *Node
	logged monotime.Atomic
}

// retry is an env.Retry.
func (w *descriptorWait) retry(name string, op func() error) error {
	for left := descriptorStopTimeout; ; {
		err := op()
		if !env.IsNoDescriptor(err) || left <= 0 {
			return err
		}
		n := w.node
		if now := monotime.Of(n.clock.Now()); now.Sub(w.logged.Load()) >= descriptorLogInterval {
			w.logged.Store(now)
			n.log.Warn("storage is waiting for a file descriptor: raise the open file limit", "file", name, "error", err)
		}
		stopping := n.ctx.Err() != nil
		select {
		case <-n.ready:
			w.closeIdleFiles()
		default:
			stopping = stopping || n.o.starting.Err() != nil
		}
		if stopping {
			left -= descriptorRetryInterval
		}
		env.Sleep(context.Background(), n.clock, descriptorRetryInterval)
	}
}

// closeIdleFiles needs no lock, because the engines are all opened before the node is ready.
func (w *descriptorWait) closeIdleFiles() {
	for _, d := range w.node.dirs {
		if d.engine != nil {
			log.CloseIdleFiles(d.engine)
		}
	}
}
