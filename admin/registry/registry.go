// Package registry is the built-in schema registry, which is compatible with Confluent's. Package node runs a [Service] on each broker, and
// package admin serves its REST API with [NewHandler]. The package opens no listener and authenticates no request.
//
// The implementation is private: internal/state has the rules, internal/store the replication through the topic _schemas, internal/rest the
// endpoints. The schema languages and the REST client are in the top-level internal/schema.
package registry

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/streambus/streambus/admin/registry/internal/rest"
	"github.com/streambus/streambus/admin/registry/internal/state"
	"github.com/streambus/streambus/admin/registry/internal/store"
	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/schema/formats"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/partition"
)

// Options configure a Service. All fields are required.
type Options struct {
	// Enabled makes the broker keep a replica of the registry. A broker without one still serves the other brokers while it leads _schemas.
	Enabled    bool
	NodeID     int32
	Partitions *partition.Manager
	Controller store.Controller
	// Lease is the partition.Options.Lease of Partitions.
	Lease func() time.Time
	// SyncMetadata returns nil once the controller's image has everything that was committed before the call.
	SyncMetadata func(context.Context) error
	// Dial connects to another broker's Service.ServeBroker.
	Dial func(node int32) (net.Conn, error)
	// ReplicationFactor returns the replication factor with which _schemas is created.
	ReplicationFactor func() int16
	Limits            Limits
	Clock             env.Clock
	Logger            *slog.Logger
	// Retrying reports a failure of the background catch-up.
	Retrying func(operation string, err error, attrs ...any)
}

// Limits restrict new schemas.
type Limits struct {
	TotalBytes  int64 // of all schemas
	SchemaBytes int
	Depth       int // of nested brackets
	References  int // direct and indirect
}

// Service is one broker's part of the registry.
type Service struct {
	leader *store.Leader
	store  *store.Store // nil unless Options.Enabled
}

// New returns a service that works until ctx ends.
func New(ctx context.Context, o Options) *Service {
	s := &Service{leader: store.NewLeader(o.Partitions, o.Clock, o.Lease)}
	if o.Enabled {
		s.store = store.New(ctx, store.Options{
			NodeID: o.NodeID, Controller: o.Controller, SyncMetadata: o.SyncMetadata, Leader: s.leader, Dial: o.Dial,
			ReplicationFactor: o.ReplicationFactor, Clock: o.Clock, Logger: o.Logger, Retrying: o.Retrying,
			Limits: state.Limits{
				TotalBytes: o.Limits.TotalBytes,
				Schema:     formats.Limits{Bytes: o.Limits.SchemaBytes, Depth: o.Limits.Depth, References: o.Limits.References},
			},
		})
	}
	return s
}

// Run keeps the broker's replica current until the context of New ends. It returns at once if the registry is not enabled.
func (s *Service) Run() {
	if s.store != nil {
		s.store.Run()
	}
}

// ServeBroker serves the requests of another broker, which the caller has authenticated, until the connection or ctx ends.
func (s *Service) ServeBroker(ctx context.Context, c net.Conn) { s.leader.Serve(ctx, c) }

// Validator returns the validator for produced records, or nil if the registry is not enabled.
func (s *Service) Validator() topicconfig.Validator {
	if s.store == nil {
		return nil
	}
	return s.store
}

// SkippedRecords returns the number of records in _schemas that the broker's replica could not apply.
func (s *Service) SkippedRecords() int {
	if s.store == nil {
		return 0
	}
	return s.store.Cached().Skipped()
}

// Bytes returns the size that Limits.TotalBytes applies to.
func (s *Service) Bytes() int64 {
	if s.store == nil {
		return 0
	}
	return s.store.Cached().Bytes()
}

// InvalidSchemas lists the first stored schemas that cannot be parsed, as the topics whose ACLs protect them. complete is false while the
// broker is still parsing.
func (s *Service) InvalidSchemas() (list []health.Object, complete bool) {
	if s.store == nil {
		return nil, true
	}
	versions, complete := s.store.InvalidVersions()
	for _, v := range versions {
		list = append(list, health.Object{Kind: health.KindTopic, Name: v.Subject.Topic(), Detail: v.Describe(false)})
	}
	return list, complete
}

// HasSubject reports whether the broker's replica has a schema in a subject that accepts selects. topic is the one whose ACLs apply to it.
func (s *Service) HasSubject(guid string, accepts func(subject, topic string) bool) bool {
	parsed, ok := state.ParseGUID(guid)
	if !ok || s.store == nil {
		return false
	}
	for v := range s.store.Cached().VersionsOf(parsed) {
		if accepts(string(v.Subject), v.Subject.Topic()) {
			return true
		}
	}
	return false
}

// HandlerOptions are the node's parts of the REST API.
type HandlerOptions = rest.Options

// HandlerOptions binds o to the service, which must be enabled.
func (s *Service) HandlerOptions(o HandlerOptions) *HandlerOptions {
	o.Store = s.store
	return &o
}

// Rights reports whether a client may perform an operation on a resource or, if the name is empty, on any resource of that type.
type Rights = rest.Rights

// HTTPServer is the HTTP server's part of the REST API: authentication and request budgets.
type HTTPServer = rest.Server

// NewHandler returns the REST API. o must come from Service.HandlerOptions.
func NewHandler(o *HandlerOptions, server HTTPServer) http.Handler { return rest.New(*o, server) }
