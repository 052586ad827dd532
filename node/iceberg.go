package node

import (
	"context"
	"errors"
	"net"
	"net/http"
	"time"

	"github.com/streambus/streambus/admin"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/node/internal/iceberg"
	"github.com/streambus/streambus/node/internal/iceberg/table"
	"github.com/streambus/streambus/objstore"
	registryclient "github.com/streambus/streambus/registry/client"
	"github.com/streambus/streambus/security"
)

// schemaTimeout limits a request for a schema to an external registry.
const schemaTimeout = 10 * time.Second

// warehouse is the store of the Iceberg tables. It is zero without iceberg.warehouse.url.
type warehouse struct {
	tables  *table.Warehouse
	binding warehouseBinding
	permit  func(context.Context) error
}

// startService starts a broker's part of Iceberg topics. The schema registry must have been started.
func (w *warehouse) startService(n *Node) *iceberg.Service {
	o := iceberg.Options{
		Env: n.o.Env, Config: n.o.Config, Logger: n.log, NodeID: n.settings.nodeID, Partitions: n.manager, MemoryBytes: n.settings.budget.memory.Iceberg(),
		Image: n.quorum.LatestImage, Submit: n.quorum.Submit, Retrying: n.metrics.Retrying,
		Dial: func(id int32) (net.Conn, error) {
			return n.quorum.CallBroker(id, extension.IcebergTasks.Name, callTimeout)
		},
		Warehouse: w.tables, Permit: w.permit, CheckMounted: w.binding.check,
	}
	if o.Warehouse != nil {
		o.Registry = n.http.registry.client(n.o.Config)
	}
	if n.http.admin != nil { // otherwise no metrics are served
		o.OnRound = n.metrics.IcebergRound
	}
	service := iceberg.New(n.ending, o)
	n.quorum.Watch(service.Apply)
	n.running.Go(service.Wait)
	return service
}

// catalogOptions returns nil on a node without the built-in catalog.
func (o *objects) catalogOptions(n *Node) *admin.IcebergOptions {
	if o.iceberg == nil || o.iceberg.Catalog() == nil {
		return nil
	}
	return &admin.IcebergOptions{
		Catalog: o.iceberg.Catalog(),
		Rights:  func(who security.Client) rpc.Rights { return broker.Rights(n.o.Config, n.quorum, who) },
		Audit:   n.securityByListener.audit.Note,
		Failed:  func(err error) { n.metrics.Retrying("iceberg_catalog", err) },
	}
}

// open precedes the broker's registration, because an unavailable store delays it.
func (w *warehouse) open(ctx context.Context, n *Node) error {
	const property = "iceberg.warehouse.url"
	c := n.o.Config
	external, err := externalCatalog(c)
	if err != nil || c.String(property) == "" {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	store, err := openProbed(ctx, n, property, objstore.Options{Env: n.o.Env, Attempts: 3, GroupReadable: true})
	if err != nil {
		return err
	}
	w.binding = newWarehouseBinding(n.quorum, store)
	bindEventually(ctx, n, w.binding.bind)
	w.permit = startGuard(ctx, n, store, true).Permit
	w.tables, err = table.NewWarehouse(table.Options{
		Env: n.o.Env, Store: store.Guarded(w.permit), URL: c.String(property), External: external, DeleteDelay: c.Duration("iceberg.delete.delay.ms"),
	})
	return err
}

// externalCatalog returns nil for the built-in catalog.
func externalCatalog(c *config.Config) (*table.ExternalCatalog, error) {
	if c.String("iceberg.catalog.url") == "" {
		for _, name := range []string{"ca.file", "credential", "namespace", "scope", "token", "token.url", "warehouse"} {
			if c.Origin("iceberg.catalog."+name) != config.OriginDefault {
				return nil, errors.New("iceberg.catalog." + name + " requires iceberg.catalog.url")
			}
		}
		return nil, nil
	}
	if c.String("iceberg.warehouse.url") == "" {
		return nil, errors.New("iceberg.catalog.url requires iceberg.warehouse.url")
	}
	return &table.ExternalCatalog{
		URL: c.String("iceberg.catalog.url"), Warehouse: c.String("iceberg.catalog.warehouse"), Namespace: c.String("iceberg.catalog.namespace"),
		Token: c.Secret("iceberg.catalog.token").Reveal(), Credential: c.Secret("iceberg.catalog.credential").Reveal(),
		TokenURL: c.String("iceberg.catalog.token.url"), Scope: c.String("iceberg.catalog.scope"), CAFile: c.String("iceberg.catalog.ca.file"),
	}, nil
}

// client returns a client of the registry that the console uses too, or nil if there is none.
func (r *registryParts) client(c *config.Config) *registryclient.Client {
	external := externalRegistry(c)
	if len(external.URLs) == 0 {
		return r.service.Client()
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}
	return &registryclient.Client{URLs: external.URLs, User: external.User, Password: external.Password, HTTP: &http.Client{Transport: transport, Timeout: schemaTimeout}}
}
