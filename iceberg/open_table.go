package iceberg

import (
	"context"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/table"
)

// openTable is a committer's view of a table. A failed write may have taken effect, so the table is reloaded after one.
type openTable struct {
	*table.Table
	current bool
}

func (t *openTable) load(ctx context.Context, w *table.Warehouse, id table.Identity) (err error) {
	switch {
	case t.Table == nil:
		t.Table, err = w.Load(ctx, id)
	case !t.current:
		err = t.Reload(ctx)
	}
	return t.track(err)
}

func (t *openTable) create(ctx context.Context, w *table.Warehouse, id table.Identity, schema spec.Schema, by spec.Transform) (err error) {
	t.Table, err = w.Create(ctx, id, schema, by)
	return t.track(err)
}

// track records the outcome of an operation, and returns it.
func (t *openTable) track(err error) error {
	t.current = err == nil
	return err
}

func (t *openTable) problem() error {
	if t.Table == nil {
		return nil
	}
	return t.Problem()
}
