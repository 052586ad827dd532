// Package rpc implements the streambus.v1 services with the same functions of package operations that the command line uses. It has no listener:
// package admin serves it as gRPC, gRPC-Web and Connect, and admin/rest as JSON.
//
// Each call reaches the brokers as Kafka requests under the caller's principal (clients.go), so ACLs, quotas and limits are not repeated here.
// Data that has no Kafka request is fetched from other nodes with the same RPCs (nodes.go).
//
// Read rpc.go first for the interceptor. errors.go maps errors to Kafka's, and pages.go paginates. Each service has its own file; record
// streams are in records_*.go, and only translate for admin/internal/delivery.
package rpc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"time"

	"connectrpc.com/connect/v2"
	"github.com/twmb/franz-go/pkg/kmsg"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/internal/delivery"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/admin/operations/doctor"
	"github.com/streambus/streambus/security"
)

// Options are a Server's dependencies on its node.
type Options struct {
	Dial Dial
	// MaxRequestBytes is socket.request.max.bytes, or 0 for its default. A larger record is not sent, because the broker would close a
	// connection that other callers share.
	MaxRequestBytes int
	// Address returns a broker's address on a client listener. Listeners returns the cluster id and the advertised listeners of all
	// brokers.
	Address   func(id int32) (host string, port int32, ok bool)
	Listeners func() (cluster string, list []doctor.Listener)
	NodeID    int32
	// DialListener connects to an advertised address, to check it. Nil selects net.Dialer.
	DialListener func(ctx context.Context, network, address string) (net.Conn, error)
	// Metrics returns all metrics in Prometheus' text format.
	Metrics func() []byte
	// History returns this node's samples from the last day (history.Store.Read). HistoryNames returns the topics or groups for which a
	// metric is recorded.
	History      func(metric, of string, from time.Time, distance time.Duration, points int) []float32
	HistoryNames func(metric string) []string
	// SlowRequests returns this node's recent slow requests, without the node id. AuditLog reads the audit file, newest event first, until
	// take returns false; wanted reports whether a line is worth decoding. AuditLog is nil if the audit log is disabled.
	SlowRequests func() []*v1.SlowRequest
	AuditLog     func(wanted func(line []byte) bool, take func(*v1.AuditEvent) bool) error
	// Rights evaluates the ACLs for a user. It only determines which actions the console offers: brokers authorize each request themselves.
	Rights func(security.Client) Rights
	// Health runs the health checks. HealthRights is like Rights, but denies what this node can't decide.
	Health       healthMonitor
	HealthRights func(security.Client) Rights
	// Topics returns all topics that a user may describe, as this node's broker would, including all changes committed before the call. It
	// returns nil if this node has no broker, and other nodes are then queried.
	Topics func(context.Context, security.Client) operations.Topics
	// Nodes are the brokers that are up, and DialNode connects to the API of one of them (WithNode).
	Nodes    func() []int32
	DialNode func(node int32) (net.Conn, error)
	// InactiveNodes returns the registered brokers that Nodes omits. It may be nil.
	InactiveNodes func() []int32
	// Diagnose returns files about the process of this node, by name: its log, its profiles.
	Diagnose func(ctx context.Context, profile time.Duration) map[string][]byte
	Logger   *slog.Logger
}

// Rights reports whether a user may perform an operation on a resource or, if name is empty, on any resource of that type.
type Rights = func(operation kmsg.ACLOperation, on kmsg.ACLResourceType, name string) bool

// Server implements the RPCs of all services.
type Server struct {
	*connect.Server
	// NewDecoder returns the decoder for the filter of one call. Set it before the first call; if it is nil, filters see the stored bytes.
	NewDecoder func(context.Context) RecordDecoder

	o       Options
	clients *clients
	nodes   *http.Client
	streams *budget.Pool
	ending  context.Context
	end     context.CancelFunc
}

// maxStreams limits the concurrent streams of all principals: each has clients and records of its own.
const maxStreams = 128

// New returns a server. The caller must close it.
func New(o Options) *Server {
	s := &Server{o: o, clients: newClients(o.Dial, o.Topics), nodes: nodeClient(o.DialNode), streams: budget.NewPool(maxStreams)}
	if o.MaxRequestBytes > 0 {
		s.clients.maxRecordBytes = max(1, o.MaxRequestBytes-delivery.RequestOverhead)
	}
	s.ending, s.end = context.WithCancel(context.Background())
	s.Server = connect.NewServer(s.intercept)
	v1.RegisterClusterServiceHandler(s.Server, clusterService{s})
	v1.RegisterHealthServiceHandler(s.Server, healthService{s})
	v1.RegisterProductionServiceHandler(s.Server, healthService{s})
	v1.RegisterBrokerServiceHandler(s.Server, brokerService{})
	v1.RegisterTopicServiceHandler(s.Server, topicService{s})
	v1.RegisterIcebergServiceHandler(s.Server, icebergService{})
	v1.RegisterIcebergTableServiceHandler(s.Server, icebergTableService{})
	v1.RegisterWaitingServiceHandler(s.Server, waitingService{})
	v1.RegisterRecordServiceHandler(s.Server, recordService{s})
	v1.RegisterSearchServiceHandler(s.Server, recordService{s})
	v1.RegisterCursorServiceHandler(s.Server, recordService{s})
	v1.RegisterGroupServiceHandler(s.Server, groupService{s})
	v1.RegisterClientServiceHandler(s.Server, clientService{})
	v1.RegisterConfigServiceHandler(s.Server, configService{s})
	v1.RegisterAccessServiceHandler(s.Server, accessService{s})
	v1.RegisterTransactionServiceHandler(s.Server, transactionService{s})
	v1.RegisterTelemetryServiceHandler(s.Server, telemetryService{s})
	v1.RegisterBundleServiceHandler(s.Server, bundleService{s})
	return s
}

// Close ends the calls that are running. Those that have produced records get their acknowledgements first.
func (s *Server) Close() {
	s.end()
	s.nodes.CloseIdleConnections()
	s.clients.close()
}

// User is the identity of a caller.
type User struct {
	security.Client
	LoggedIn bool // false if no authentication was required
	// Credential ends the user's requests and consumers when it becomes invalid. It may be nil.
	Credential security.Credential
}

type (
	userKey     struct{}
	targetKey   struct{}
	producerKey struct{}
)

// WithUser returns a context for the calls of a user. Calls without a user are rejected.
func WithUser(ctx context.Context, u User) context.Context {
	return context.WithValue(ctx, userKey{}, u)
}

// WithRefusal returns a context in which all calls fail with err, because the caller was not authenticated or admitted.
func WithRefusal(ctx context.Context, err error) context.Context {
	return context.WithValue(ctx, userKey{}, err)
}

// target returns the cluster client that acts as the user of a call.
func target(ctx context.Context) operations.Target {
	t, _ := ctx.Value(targetKey{}).(operations.Target)
	return t
}

// producer writes as the user of a call.
func producer(ctx context.Context) *delivery.Producer {
	return ctx.Value(producerKey{}).(*delivery.Producer)
}

// UserOf returns the user of a context, or the error that explains why it has none.
func UserOf(ctx context.Context) (User, error) {
	switch who := ctx.Value(userKey{}).(type) {
	case User:
		return who, nil
	case error:
		return User{}, who
	}
	return User{}, errLogin
}

// Target returns a cluster client that acts as the user of a context, for requests other than RPCs. release must be called when the request
// is complete.
func (s *Server) Target(ctx context.Context) (t operations.Target, release func(), err error) {
	user, err := UserOf(ctx)
	if err != nil {
		return t, nil, err
	}
	return s.clients.target(user.Client)
}

// requiresAuthentication lists the calls for which remote clients must authenticate, even if the Kafka listeners do not require it.
var requiresAuthentication = map[string]bool{
	v1.AccessServiceListUsersProcedure: true, v1.AccessServiceSetPasswordProcedure: true, v1.AccessServiceRemoveUsersProcedure: true,
	v1.BundleServiceCollectBundleProcedure: true,
}

// intercept wraps each call: it acquires the user's client, and converts all errors to Kafka errors.
func (s *Server) intercept(next connect.ServerFunc) connect.ServerFunc {
	return func(ctx context.Context, spec connect.Spec, stream connect.ServerStream) (err error) {
		defer func() {
			if p := recover(); p != nil {
				s.o.Logger.Error("admin API handler panicked; this is a bug", "call", spec.Procedure, "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
				err = recovered(p)
			}
			// A cancelled stream may return nil, which would look like its regular end.
			_, produced := errors.AsType[*delivery.ProduceError](err) // only this error reports whether the records may be stored
			if failure := budget.Of(ctx).Failure(); failure != nil && !produced && (err != nil || spec.StreamType != connect.StreamTypeUnary) {
				err = failure
			}
			if err != nil {
				err = Error(err)
			}
		}()
		if isNode(ctx) {
			return next(ctx, spec, stream)
		}
		user, err := UserOf(ctx)
		if err != nil {
			return err
		}
		if requiresAuthentication[spec.Procedure] && !user.LoggedIn && !user.Address.IsLoopback() {
			return errLogin
		}
		if spec.StreamType != connect.StreamTypeUnary {
			if !s.streams.TryAcquire(user.Principal, 1) {
				return limitError("too many streams are open for %s: close one, or try again later", user.Principal)
			}
			defer s.streams.Release(user.Principal, 1)
			receiving := &receiver{ServerStream: stream, ended: make(chan struct{})}
			if spec.StreamType != connect.StreamTypeServer {
				receiving.request = budget.Of(ctx)
				receiving.request.Yield()
			}
			defer receiving.end(ctx)
			stream = receiving
		}
		stream = limitChecker{stream, budget.Of(ctx)}
		if checksBlanks(spec) {
			stream = blankChecker{stream}
		}
		kafka, release, err := s.clients.acquire(user.Client)
		if err != nil {
			return err
		}
		defer release()
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		defer context.AfterFunc(s.ending, func() { cancel(errStopping) })()
		ctx = context.WithValue(operations.Fresh(ctx), targetKey{}, s.clients.targetOf(user.Client, kafka))
		return next(context.WithValue(ctx, producerKey{}, kafka.producer), spec, stream)
	}
}

// StreamUsage returns the highest fraction of its limit on streams or on client addresses that a principal uses.
func (s *Server) StreamUsage() float64 { return max(s.streams.Usage(), s.clients.inUse.Usage()) }
