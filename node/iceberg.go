package node

import (
	"context"
	"net"

	"github.com/streambus/streambus/admin"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/iceberg"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/node/internal/ownership"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/security"
)

// warehouse is the store of the Iceberg tables. It is zero without iceberg.warehouse.url.
type warehouse struct {
	tables  *iceberg.Warehouse
	binding *ownership.Binding
}

// startIceberg starts the broker's Iceberg service. The schema registry must have been started.
func (n *Node) startIceberg() *iceberg.Service {
	o := iceberg.Options{
		Env: n.o.Env, Config: n.o.Config, Logger: n.log, NodeID: n.settings.nodeID, Partitions: n.manager, MemoryBytes: n.settings.budget.memory.Iceberg(),
		Image: n.quorum.LatestImage, Submit: n.quorum.Submit, Retrying: n.metrics.Retrying,
		Dial: func(id int32) (net.Conn, error) {
			return resetOnClose(n.quorum.CallBroker(id, extension.IcebergTasks.Name, clusterDialTimeout))
		},
		Warehouse: n.stores.warehouse.tables,
	}
	if o.Warehouse != nil {
		o.Registry = n.http.registry.client(n.o.Config)
		if o.Registry != nil {
			o.Registry.PrefixedBytes = n.o.Config.List(prefixedBytesKey)
		}
		if len(externalRegistry(n.o.Config).URLs) == 0 { // ACLs do not apply to the subjects of another registry
			o.MayUseSchema = n.tableMayUseSchema
		}
	}
	if n.http.admin != nil { // otherwise no metrics are served
		o.OnRound = n.metrics.IcebergRound
	}
	service := iceberg.New(n.ctx, o)
	n.quorum.Watch(service.Apply)
	n.running.Go(service.Wait)
	return service
}

// icebergCatalogOptions returns nil on a node without the built-in catalog.
func (n *Node) icebergCatalogOptions() *admin.IcebergOptions {
	if n.stores.iceberg == nil || n.stores.iceberg.Catalog() == nil {
		return nil
	}
	return &admin.IcebergOptions{
		Catalog: n.stores.iceberg.Catalog(),
		Rights:  func(client security.Client) rpc.Rights { return n.rights(client) },
		Audit:   n.listenerSecurity.audit.Note,
		Failed:  func(err error) { n.metrics.Retrying("iceberg_catalog", err) },
	}
}

// openWarehouse opens, binds and guards the Iceberg warehouse, if one is configured. It runs before the broker
// registers, because an unavailable store delays it.
func (n *Node) openWarehouse(ctx context.Context) error {
	const property = "iceberg.warehouse.url"
	c := n.o.Config
	if err := iceberg.CheckConfig(c); err != nil || c.String(property) == "" {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, storeProbeTimeout)
	defer cancel()
	store, err := n.openProbed(ctx, property, objstore.Options{Env: n.o.Env, Attempts: 3, GroupReadable: true})
	if err != nil {
		return err
	}
	w := &n.stores.warehouse
	w.binding = ownership.NewWarehouseBinding(ownership.BindingOptions{
		Clock: n.o.Env.Clock, Logger: n.log, Store: store, Image: n.quorum.LatestImage, Submit: n.quorum.Submit,
	})
	n.bindEventually(ctx, w.binding)
	guard := n.startGuard(ctx, store, true)
	probe := &ownership.WarehouseProbe{Env: n.o.Env, Store: store}
	w.tables, err = iceberg.NewWarehouse(iceberg.WarehouseOptions{
		Env: n.o.Env, Config: c, Store: store.GuardedDeletions(guard.PermitDeletion), PermitWrite: guard.Permit,
		CheckStore: w.binding.Check, CheckStopped: probe.CheckStopped,
	})
	return err
}
