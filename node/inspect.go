package node

import (
	"context"
	"net"

	"github.com/streambus/streambus/admin"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/admin/telemetry"
	"github.com/streambus/streambus/admin/telemetry/lag"
	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/iceberg"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/node/internal/auth/sasl"
	"github.com/streambus/streambus/node/internal/datadirs"
	"github.com/streambus/streambus/node/internal/monitor"
	"github.com/streambus/streambus/node/internal/ownership"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/diskless"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/interbroker"
	"github.com/streambus/streambus/security/audit"
	"github.com/streambus/streambus/security/certs"
)

// Components are the parts of a started node that the tests in internal/clustertest observe, or inject faults into. The node owns them. A
// component that the node's configuration omits is nil.
//
// Add a field only for what a test cannot reach through a client, a metric or the metadata.
type Components struct {
	ID  int32
	Env env.Env // Options.Env, with the detection of stalled and full disks

	LogDirs []partition.Dir
	Layout  *datadirs.Set
	// LostRecords and LostDirectories are the data loss that startup has found.
	LostRecords, LostDirectories bool

	Partitions *partition.Manager
	Peers      *interbroker.Pool
	Server     *broker.Server
	Admin      *admin.Server
	Metrics    *telemetry.Metrics
	Monitor    *monitor.Monitor

	Listeners                 []Listener // for Kafka clients, in the configured order
	RESTProxy, SchemaRegistry net.Listener
	TLS                       map[string]*certs.TLS // by listener name
	SASL                      *sasl.Builder
	Audit                     *audit.Log

	Store            *objstore.Store
	UnguardedStore   *objstore.Store // Store without the check of the writer token
	Diskless         *diskless.Service
	Iceberg          *iceberg.Service
	WarehouseBinding *ownership.Binding

	// Alive and Ready implement /healthz and /readyz, but need no admin listener.
	Alive, Ready func() error
	// CatchUp waits for the committed metadata, for at most Options.CatchUpTimeout.
	CatchUp func(context.Context)
	// DialAdmin connects a user of the admin API to a broker.
	DialAdmin rpc.Dial
	// SweepStore runs the periodic sweep of Store at once.
	SweepStore func() error
	// StoreJobs reports the progress of tiered storage and diskless topics.
	StoreJobs jobs.Source
	// NewStoreBinding and NewLagSampler return instances that the node does not use, so the caller decides when they run.
	NewStoreBinding func() *ownership.Binding
	NewLagSampler   func() *lag.Sampler
}

// Listener is a listener for Kafka clients.
type Listener struct {
	net.Listener
	Name    string
	Options *broker.ListenerOptions
}

// Inspect returns the node's components.
func (n *Node) Inspect() Components {
	security, stores := &n.listenerSecurity, &n.stores
	c := Components{
		ID: n.settings.nodeID, Env: n.o.Env,
		LogDirs: n.partitionDirs(), Layout: n.layout, LostRecords: n.lost.records, LostDirectories: n.lost.directories,
		Partitions: n.manager, Peers: n.peers, Server: n.server, Admin: n.http.server, Metrics: n.metrics, Monitor: n.monitor,
		RESTProxy: n.http.restProxy, SchemaRegistry: n.http.registry.listener, TLS: security.tls, SASL: security.saslBuilder, Audit: security.audit,
		Store: stores.store, UnguardedStore: stores.unguarded, Diskless: stores.diskless, Iceberg: stores.iceberg, WarehouseBinding: stores.warehouse.binding,
		Alive: n.checkLiveness, Ready: n.checkReadiness, CatchUp: n.catchUp, DialAdmin: n.dialAdmin,
		SweepStore: n.sweepStore, StoreJobs: n.storeJobs, NewStoreBinding: n.newStoreBinding, NewLagSampler: n.lagSampler,
	}
	for i, l := range n.clients {
		name := n.settings.listeners[i].Name
		c.Listeners = append(c.Listeners, Listener{Listener: l, Name: name, Options: security.options[name]})
	}
	return c
}
