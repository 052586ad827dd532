package iceberg

import (
	"context"
	"errors"

	"github.com/streambus/streambus/iceberg/internal/table"
	"github.com/streambus/streambus/iceberg/internal/table/rest"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/objstore"
)

// WarehouseOptions configure a Warehouse. Fields are required unless their comment allows nil.
type WarehouseOptions struct {
	Env    env.Env
	Config *config.Config
	// Store is the object store that iceberg.warehouse.url names.
	Store *objstore.Store
	// PermitWrite returns nil if the cluster may write to Store. It is called before every write and deletion.
	PermitWrite func(context.Context) error
	// CheckStore returns an error if Store is not the one that the cluster has used at this URL, as with an empty mount point. It is called
	// before a table is created or resumed.
	CheckStore func(context.Context) error
	// CheckStopped returns an error if a cluster still writes to Store on the timeline with a root. If it is nil, no table can be taken over.
	CheckStopped func(ctx context.Context, root string) error
}

// Warehouse is the object store and the catalog that hold a cluster's tables.
type Warehouse struct {
	tables       *table.Warehouse
	permitWrite  func(context.Context) error
	checkStore   func(context.Context) error
	checkStopped func(ctx context.Context, root string) error
}

// NewWarehouse validates the iceberg.* properties and returns the warehouse that they describe. It does no network I/O.
func NewWarehouse(o WarehouseOptions) (*Warehouse, error) {
	if err := CheckConfig(o.Config); err != nil {
		return nil, err
	}
	tables, err := table.NewWarehouse(table.Options{
		Env: o.Env, Store: o.Store.Guarded(o.PermitWrite), URL: o.Config.String("iceberg.warehouse.url"),
		External: externalCatalog(o.Config), DeleteDelay: o.Config.Duration("iceberg.delete.delay.ms"),
	})
	if err != nil {
		return nil, err
	}
	if o.CheckStopped == nil {
		o.CheckStopped = func(context.Context, string) error { return errors.ErrUnsupported }
	}
	return &Warehouse{tables: tables, permitWrite: o.PermitWrite, checkStore: o.CheckStore, checkStopped: o.CheckStopped}, nil
}

// CheckConfig returns an error if an iceberg.* property is set without one that it requires. It also applies to a broker without a warehouse.
func CheckConfig(c *config.Config) error {
	if c.String("iceberg.catalog.url") == "" {
		for _, name := range []string{"ca.file", "credential", "namespace", "scope", "sigv4.credential", "sigv4.region", "sigv4.service", "token", "token.url", "warehouse"} {
			if c.Origin("iceberg.catalog."+name) != config.OriginDefault {
				return errors.New("iceberg.catalog." + name + " requires iceberg.catalog.url")
			}
		}
		return nil
	}
	if c.String("iceberg.warehouse.url") == "" {
		return errors.New("iceberg.catalog.url requires iceberg.warehouse.url")
	}
	return nil
}

// externalCatalog returns nil for the built-in catalog.
func externalCatalog(c *config.Config) *table.ExternalCatalog {
	if c.String("iceberg.catalog.url") == "" {
		return nil
	}
	return &table.ExternalCatalog{
		URL: c.String("iceberg.catalog.url"), Warehouse: c.String("iceberg.catalog.warehouse"), Namespace: c.String("iceberg.catalog.namespace"),
		Token: c.Secret("iceberg.catalog.token").Reveal(), Credential: c.Secret("iceberg.catalog.credential").Reveal(),
		TokenURL: c.String("iceberg.catalog.token.url"), Scope: c.String("iceberg.catalog.scope"), CAFile: c.String("iceberg.catalog.ca.file"),
		SigV4: rest.SigV4{
			Service: c.String("iceberg.catalog.sigv4.service"), Region: c.String("iceberg.catalog.sigv4.region"),
			Credential: c.Secret("iceberg.catalog.sigv4.credential").Reveal(),
		},
	}
}
