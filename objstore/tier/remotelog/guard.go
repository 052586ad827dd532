package remotelog

import (
	"context"
	"errors"

	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/timeline"
)

func (c *Carrier) checkStore(ctx context.Context) error {
	if c.o.CheckStore == nil {
		return nil
	}
	err := c.o.CheckStore(ctx)
	c.wrongStore.Store(errors.Is(err, timeline.ErrWrongStore))
	return err
}

// put writes an object, and ensures that it goes to the cluster's store rather than, for example, an empty mount point.
// Replacing a version fails in any other store, but creating an object succeeds anywhere. So put checks the store
// before it creates an object, and again afterwards, because the store may have been unmounted in between.
func (c *Carrier) put(ctx context.Context, name string, content objstore.Content, replaces objstore.Version) (objstore.Version, error) {
	if replaces != objstore.Absent && replaces != objstore.Any {
		return c.o.Store.Put(ctx, name, content, replaces)
	}
	if err := c.checkStore(ctx); err != nil {
		return objstore.Absent, err
	}
	version, err := c.o.Store.Put(ctx, name, content, replaces)
	if err != nil && !errors.Is(err, objstore.ErrConflict) {
		return version, err
	}
	if err := c.checkStore(ctx); err != nil {
		return objstore.Absent, err
	}
	return version, err
}

// confirmAbsent returns nil if the store is the cluster's own and has no manifest for the log.
func (l *Lead) confirmAbsent() error {
	if l.c.o.CheckStore == nil {
		return nil
	}
	if err := l.c.checkStore(l.ctx); err != nil {
		return err
	}
	data, _, err := l.c.get(l.ctx, l.id, tier.ManifestName) // the store may have been mounted since the first read
	if err == nil && data != nil {
		return errors.New("the manifest appeared while it was being read")
	}
	return err
}
