package ownership

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/timeline"
)

const (
	minBindBackoff = 100 * time.Millisecond
	maxBindBackoff = 30 * time.Second
	// descriptorTimeout covers one retry of the active controller's first write.
	descriptorTimeout = 7 * time.Second
)

// BindingOptions configure a Binding. All are required.
type BindingOptions struct {
	Clock  env.Clock
	Logger *slog.Logger
	Store  *objstore.Store // unguarded: a marker may be written before the writer token is settled
	Image  func() *controller.Image
	Submit func(context.Context, controller.Command) (any, error)
}

// Binding distinguishes a cluster's object store from an empty mount point or a wrong prefix, in which the absence of
// objects would look normal. The store holds a marker object, and the metadata records that it was written. The marker
// is written first, so if it is recorded but missing, the store is the wrong one. A Binding is safe for concurrent use.
type Binding struct {
	o      BindingOptions
	marker marker
	// trusted is set once this process has written a marker that is valid without its record.
	trusted atomic.Bool
}

// marker defines how one kind of binding is stored, in the object store and in the metadata.
type marker struct {
	write    func(context.Context) error // succeeds if the object exists already
	verify   func(context.Context) error
	record   controller.Command
	recorded func(*controller.Image) bool
	// movable reports whether the cluster may adopt another store, although the marker is recorded.
	movable func(*controller.Image) bool
	// recordOptional lets Check succeed before the controller has stored the record.
	recordOptional bool
}

// NewStoreBinding returns the binding of the store for tiered storage. A cluster without tiered topics has nothing to lose, so it may move
// to another store.
func NewStoreBinding(o BindingOptions, hasTieredTopics func(*controller.Image) bool) *Binding {
	cluster := o.Image().ClusterID()
	return &Binding{o: o, marker: marker{
		write:          func(ctx context.Context) error { return timeline.MarkStore(ctx, o.Store, cluster) },
		verify:         func(ctx context.Context) error { return timeline.CheckStore(ctx, o.Store, cluster) },
		record:         controller.BindStore{},
		recorded:       controller.StoreBound,
		movable:        func(image *controller.Image) bool { return !hasTieredTopics(image) },
		recordOptional: true,
	}}
}

// NewWarehouseBinding returns the binding of the Iceberg warehouse. Each URL and timeline is bound separately, because new tables may go to
// a new warehouse.
func NewWarehouseBinding(o BindingOptions) *Binding {
	image := o.Image()
	name := "iceberg-" + timeline.Root(image.ClusterID(), image.Timeline().ID) + ".marker"
	record := controller.BindWarehouse{Marker: o.Store.String() + "/" + name}
	return &Binding{o: o, marker: marker{
		write: func(ctx context.Context) error {
			_, err := o.Store.Put(ctx, name, strings.NewReader("\n"), objstore.Absent)
			if errors.Is(err, objstore.ErrConflict) {
				return nil
			}
			return err
		},
		verify: func(ctx context.Context) error {
			_, err := o.Store.Get(ctx, name, 0, -1, io.Discard)
			if errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrNoStore) {
				return fmt.Errorf("%s is missing: check that the warehouse is mounted and shared or, if it was emptied on purpose, create that object", record.Marker)
			}
			return err
		},
		record:   record,
		recorded: record.Applied,
		movable:  func(*controller.Image) bool { return false },
	}}
}

// Bind writes the marker and then records it in the metadata. It does not replace a recorded marker unless the cluster may move.
func (b *Binding) Bind(ctx context.Context) error {
	image := b.o.Image()
	recorded := b.marker.recorded(image)
	if !b.trusted.Load() && (!recorded || b.marker.movable(image)) {
		if err := b.writeMarker(ctx); err != nil {
			return err
		}
	}
	if recorded {
		return nil
	}
	_, err := b.o.Submit(ctx, b.marker.record)
	return err
}

// RetryBind repeats Bind with a backoff until it succeeds or ctx ends.
func (b *Binding) RetryBind(ctx context.Context) {
	for retries := 0; env.Sleep(ctx, b.o.Clock, backoff.Delay(minBindBackoff, maxBindBackoff, retries)); retries++ {
		attempt, cancel := context.WithTimeout(ctx, requestTimeout)
		err := b.Bind(attempt)
		cancel()
		if err == nil {
			return
		}
		b.o.Logger.Debug("binding to the object store failed, retrying", "error", err)
	}
}

// Check returns an error unless the store is the one that the cluster has been using. An unbound cluster adopts the store.
func (b *Binding) Check(ctx context.Context) error {
	if !b.trusted.Load() && !b.marker.recorded(b.o.Image()) {
		if b.marker.recordOptional {
			return b.writeMarker(ctx)
		}
		if err := b.Bind(ctx); err != nil {
			return err
		}
	}
	return b.marker.verify(ctx)
}

func (b *Binding) writeMarker(ctx context.Context) error {
	err := b.marker.write(ctx)
	if err == nil && b.marker.recordOptional {
		b.trusted.Store(true)
	}
	return err
}

// CheckShared returns an error unless an active controller has written the timeline's descriptor to the store. A Binding
// cannot tell whether the nodes share a store, because each may write the marker to its own before the first tiered topic.
func CheckShared(ctx context.Context, clock env.Clock, store *objstore.Store, root string) error {
	for deadline := clock.Now().Add(descriptorTimeout); ; {
		_, err := store.Get(ctx, timeline.Folder+root, 0, -1, io.Discard)
		if !errors.Is(err, objstore.ErrNotFound) {
			return err
		}
		if clock.Now().After(deadline) || !env.Sleep(ctx, clock, retryInterval) {
			return fmt.Errorf("%s lacks the object %s%s, which the active controller writes: all nodes, including controllers, must share one store",
				store, timeline.Folder, root)
		}
	}
}
