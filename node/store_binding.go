package node

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/backoff"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/tier/timeline"
)

// storeBinding tells the cluster's object store from an empty mount point or a wrong prefix. A partition without tiered records has no
// manifest to miss, so the store holds a marker, and the metadata records that the marker was written.
type storeBinding struct {
	n      *Node
	marked atomic.Bool // by this process; the metadata may not say so yet
}

// bindStore binds the cluster to the node's store, in the background unless it succeeds at once.
func bindStore(ctx context.Context, n *Node) *storeBinding {
	b := &storeBinding{n: n}
	bindEventually(ctx, n, b.bind)
	return b
}

// bindEventually calls bind, and repeats it in the background until it succeeds.
func bindEventually(ctx context.Context, n *Node, bind func(context.Context) error) {
	attempt := func(ctx context.Context, timeout time.Duration) error {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return bind(ctx)
	}
	if attempt(ctx, time.Second) == nil {
		return
	}
	n.running.Go(func() {
		for retries := 0; env.Sleep(n.ending, n.o.Env.Clock, backoff.Delay(100*time.Millisecond, storeProbePause, retries)); retries++ {
			err := attempt(n.ending, storeProbePause)
			if err == nil {
				return
			}
			n.log.Debug("binding to the object store failed, retrying", "error", err) // older controllers reject the command
		}
	})
}

// bind writes the marker and records that. A cluster without tiered topics has nothing to lose, so it may move to another store.
func (b *storeBinding) bind(ctx context.Context) error {
	image := b.n.quorum.Image()
	tiered := func(t *controller.Topic) bool { return isTiered(b.n, image, t) }
	if !b.marked.Load() && (!controller.StoreBound(image) || !slices.ContainsFunc(slices.Collect(image.Topics()), tiered)) {
		if err := b.mark(ctx); err != nil {
			return err
		}
	}
	if controller.StoreBound(image) {
		return nil
	}
	_, err := b.n.quorum.Submit(ctx, controller.BindStore{})
	return err
}

func (b *storeBinding) mark(ctx context.Context) error {
	err := timeline.MarkStore(ctx, b.n.objects.unguarded, b.n.quorum.Image().ClusterID())
	if err == nil {
		b.marked.Store(true)
	}
	return err
}

// check implements carrier.Options.CheckStore.
func (b *storeBinding) check(ctx context.Context) error {
	image := b.n.quorum.Image()
	if !b.marked.Load() && !controller.StoreBound(image) {
		return b.mark(ctx)
	}
	return timeline.CheckStore(ctx, b.n.objects.store, image.ClusterID())
}
