package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/quorum"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/tier/timeline"
)

// warehouseBinding is storeBinding for the Iceberg warehouse: it keeps new tables out of an empty mount point. Each URL and timeline is
// bound separately, because new tables may go to a new warehouse.
type warehouseBinding struct {
	quorum *quorum.Quorum
	store  *objstore.Store // unguarded
	marker string
}

func newWarehouseBinding(q *quorum.Quorum, store *objstore.Store) warehouseBinding {
	image := q.Image()
	return warehouseBinding{q, store, "iceberg-" + timeline.Root(image.ClusterID(), image.Timeline().ID) + ".marker"}
}

// bind writes the marker and records that, unless the metadata already does.
func (b warehouseBinding) bind(ctx context.Context) error {
	command := controller.BindWarehouse{Marker: b.store.String() + "/" + b.marker}
	if command.Applied(b.quorum.LatestImage()) {
		return nil
	}
	_, err := b.store.Put(ctx, b.marker, strings.NewReader("\n"), objstore.Absent)
	if err == nil || errors.Is(err, objstore.ErrConflict) {
		_, err = b.quorum.Submit(ctx, command)
	}
	return err
}

func (b warehouseBinding) check(ctx context.Context) error {
	if err := b.bind(ctx); err != nil {
		return err
	}
	_, err := b.store.Get(ctx, b.marker, 0, -1, io.Discard)
	if errors.Is(err, objstore.ErrNotFound) {
		return fmt.Errorf("%s/%s is missing: check that the warehouse is mounted and shared or, if it was emptied on purpose, create that object", b.store, b.marker)
	}
	return err
}
