// Package admin is the HTTP server of a node: probes, metrics, profiles, and the admin API over gRPC, gRPC-Web, Connect and JSON. It makes no
// authorization decisions. Package node starts it and supplies the health and authentication functions.
//
// Read this file first, then guard.go and browsers.go, which authenticate requests and check their origin. rpc/ implements the API, rest/ maps it to URLs,
// and api/ defines its messages. ui/ is the console, schemas/ decodes records, and proxy/ is the REST proxy. nodes.go serves requests from other nodes.
//
// Private subpackages:
//   - internal/budget limits connections, requests, time and memory, and shares them fairly among principals.
//   - internal/fetches charges the records that are fetched for HTTP clients before they are decoded.
//   - internal/icebergrest is the read-only Iceberg REST catalog.
//   - internal/readcursor encodes the position of a Read stream.
//   - internal/recordsearch merges the partitions of a topic for Search.
//   - internal/plans records which of the console's plans have been applied.
//   - internal/profiles serves the runtime's profiles.
//   - internal/amplification is a test that fills the fields of every HTTP route, and checks memory and CPU.
//
// Beside the HTTP server are operations (what the API and the commands do on a cluster), cli (the terminal's input and output), bench (the
// load driver), registry (the schema registry), telemetry (metrics, log lines and traces), bundle (the archive of a support bundle),
// recordfilter (the search language) and internal/delivery (the producer and the consumer of all of them).
package admin

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"time"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"

	"github.com/streambus/streambus/admin/internal/budget"
	"github.com/streambus/streambus/admin/internal/fetches"
	"github.com/streambus/streambus/admin/internal/icebergrest"
	"github.com/streambus/streambus/admin/internal/plans"
	"github.com/streambus/streambus/admin/internal/profiles"
	"github.com/streambus/streambus/admin/proxy"
	"github.com/streambus/streambus/admin/registry"
	"github.com/streambus/streambus/admin/rest"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/admin/schemas"
	"github.com/streambus/streambus/admin/ui"
	"github.com/streambus/streambus/security"
)

// Options has the functions and handlers that a Server calls.
type Options struct {
	Logger *slog.Logger
	// Metrics serves GET /metrics in Prometheus' text format.
	Metrics http.Handler
	// Alive returns nil while the process is healthy. /healthz responds with its error.
	Alive func() error
	// Ready returns nil while the node serves clients. /readyz responds with its error.
	Ready func() error
	// CaughtUp is the additional condition of /readyz?caught-up. It may be nil.
	CaughtUp func() error
	// CheckRestart returns nil if the node has caught up and is safe to stop. It serves /restartz, and may be nil.
	CheckRestart func(ctx context.Context, ignore []string) error
	// MayProfile authorizes a request for the process's profiles. ErrNoLogin challenges the client to authenticate. If it is nil, all
	// requests are allowed.
	MayProfile func(*http.Request) error
	// MayScrape is MayProfile for /metrics, while MetricsNeedLogin returns true. If the latter is nil, /metrics is open.
	MayScrape        func(*http.Request) error
	MetricsNeedLogin func() bool
	// API implements the admin API. If it is nil, the API is not served.
	API *rpc.Server
	// Login authenticates a request. It fails with ErrNoLogin, an ErrRefused, security.ErrProviderUnavailable, or an error that explains
	// why authentication failed.
	Login func(*http.Request) (rpc.User, error)
	// LogIn verifies a user's password, and returns a session cookie that Login accepts. LogOut returns the cookie that clears it. If LogIn
	// is nil, the console has no password form.
	LogIn  func(r *http.Request, user, password string) (*http.Cookie, error)
	LogOut func(*http.Request) *http.Cookie
	// EndSession invalidates the cookie of a request before LogOut removes it from the browser. It may be nil.
	EndSession func(*http.Request) error
	// SingleSignOn is the console's OpenID Connect login, or nil.
	SingleSignOn ui.SingleSignOn
	// Sessions serves other nodes' requests for /sessions/ID. It may be nil.
	Sessions http.Handler
	// RESTLogin is Login for the REST proxy's listener. nil: Login is used.
	RESTLogin func(*http.Request) (rpc.User, error)
	// KnownHost reports whether a name other than localhost is allowed in the Host header.
	KnownHost func(name string) bool
	// AllowedOrigins are the origins whose pages may call the API, but not the console.
	AllowedOrigins []string
	// Refused is called for each request that is rejected because of its "host" or "origin".
	Refused func(reason string)
	// Schemas is an external registry for the console and the REST proxy. nil: they use the built-in one, if it is enabled.
	Schemas *schemas.Registry
	// PrefixedBytes becomes the field of that name in the client of either registry.
	PrefixedBytes []string
	// RESTProxy enables Confluent's REST Proxy API on a separate listener (ServeRESTProxy).
	RESTProxy bool
	// SchemaRegistry enables the built-in registry, under /schema-registry and on a listener of its own (ServeSchemaRegistry).
	SchemaRegistry *registry.HandlerOptions
	// RegistryLogin is Login for that listener. It is required with SchemaRegistry.
	RegistryLogin func(*http.Request) (rpc.User, error)
	// Iceberg enables the Iceberg REST catalog under /iceberg. It requires API.
	Iceberg *IcebergOptions
	// IssueIcebergToken exchanges a password for a bearer token, and IcebergTokenUser is Login for such a token, which only the catalog
	// accepts. Their errors are those of Login. If they are nil, the catalog issues no tokens.
	IssueIcebergToken func(r *http.Request, user, password string) (token string, lifetime time.Duration, err error)
	IcebergTokenUser  func(r *http.Request, token string) (rpc.User, error)
}

// ErrNoLogin means that a request is unauthenticated.
var ErrNoLogin = errors.New("authentication required: log in as a Kafka user")

// ErrRefused is the reason why a request is forbidden, even if it is authenticated.
type ErrRefused string

func (e ErrRefused) Error() string { return string(e) }

// Limits of HTTP requests. There is no overall response timeout, because collecting a profile takes a long time.
const (
	maxHeaderBytes = 16 << 10
	headerTimeout  = 5 * time.Second
	idleTimeout    = time.Minute
	maxFrameBytes  = 16 << 10 // of HTTP/2: a connection allocates a frame's buffer before any authentication
)

// limits are documented in docs/limits.md.
var limits = budget.Limits{
	Connections:            2048,
	Requests:               1024,
	MemoryBytes:            64 << 20,
	MemoryWait:             10 * time.Second,
	Workers:                16,
	ResponseBytes:          32 << 20,
	StallTimeout:           5 * time.Second,
	MessageBytes:           rest.MostBytes,
	Timeout:                time.Minute,
	UnauthenticatedBytes:   16 << 10,
	UnauthenticatedTimeout: 10 * time.Second,
	CheckInterval:          500 * time.Millisecond,
}

// Server is the admin listener.
type Server struct {
	http      *http.Server
	api       *rpc.Server
	proxy     *proxy.Server // nil: not served
	proxyHTTP *http.Server
	nodes     *handoffListener // connections of other nodes
	nodesHTTP *http.Server
	log       *slog.Logger
	limiter   *budget.Limiter

	registryHTTP *http.Server // nil: not served
}

// New makes a server; Serve starts it.
func New(o Options) *Server {
	registry := newRegistryHandler(&o)
	if o.Schemas == nil && registry != nil {
		o.Schemas = schemas.NewBuiltIn(registry)
	}
	if o.Schemas != nil && len(o.PrefixedBytes) > 0 {
		o.Schemas.Client().PrefixedBytes = o.PrefixedBytes
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /metrics", metricsHandler(&o))
	addProbes(mux, &o)
	mux.HandleFunc("GET "+profiles.Prefix, withAuthorization(&o, profiles.ChangesState, o.MayProfile, profiles.Serve))
	var ledger *plans.Ledger
	if o.API != nil {
		ledger = plans.New(o.API.NodeClient())
		o.API.NewDecoder = func(ctx context.Context) rpc.RecordDecoder {
			return ui.WithSchemalessFormats(o.Schemas.NewDecoder(ctx))
		}
		calls := http.NewServeMux()
		calls.Handle("/v1/", rest.New(o.API.Server))
		connecthttp.Mount(calls, o.API.Server, callOptions...)
		guarded := newGuard(&o, o.Login, calls)
		guarded.changesState = collectsBundle
		g := allowOrigins(o.AllowedOrigins, guarded)
		mux.Handle("/v1/", g)
		for spec := range o.API.Specs() {
			mux.Handle(spec.Procedure, withGRPCWeb(g, spec.StreamType == connect.StreamTypeBidi))
		}
		console := ui.New(ui.Options{Server: o.API.Server, Address: o.API.AnyAddress, LogIn: o.LogIn, LogOut: o.LogOut, EndSession: o.EndSession, Plans: ledger,
			Schemas: o.Schemas, Registry: registry, InactiveNodes: o.API.InactiveNodes, SingleSignOn: o.SingleSignOn, IcebergCatalog: o.Iceberg != nil, Rights: o.API.Rights})
		mux.Handle(icebergrest.Prefix+"/", newIcebergHandler(&o))
		mux.Handle("/", newGuard(&o, o.Login, console))
	}
	s := &Server{log: o.Logger, api: o.API, http: newHTTP(o, withoutProxyBuffering(mux)), nodes: newHandoffListener()}
	s.limiter = budget.NewLimiter(limits)
	base := fetches.WithBudget(context.Background())
	protect := func(h *http.Server) {
		h.BaseContext = func(net.Listener) context.Context { return base }
		s.limiter.Protect(h)
	}
	protect(s.http)
	if o.API != nil {
		s.nodesHTTP = newHTTP(o, interNodeHandler(o.API, o.Sessions, ledger))
	}
	if o.RESTProxy {
		s.proxy = proxy.New(o.API)
		s.proxy.Schemas = o.Schemas
		if o.RESTLogin == nil {
			o.RESTLogin = o.Login
		}
		g := newConfluentGuard(&o, o.RESTLogin, s.proxy)
		g.changesState = usesConsumer
		s.proxyHTTP = newHTTP(o, g)
		protect(s.proxyHTTP)
	}
	if registry != nil {
		mux.Handle(registryPrefix+"/", newConfluentGuard(&o, o.Login, http.StripPrefix(registryPrefix, registry)))
		s.registryHTTP = newHTTP(o, newConfluentGuard(&o, o.RegistryLogin, registry))
		protect(s.registryHTTP)
	}
	return s
}

// LimitUsage returns the used fraction of each limit at which a request is rejected, by the name that docs/limits.md gives it.
func (s *Server) LimitUsage() map[string]float64 {
	usage := map[string]float64{"http_requests": s.limiter.RequestUsage(), "http_wait": s.limiter.WaitUsage()}
	if s.api != nil {
		usage["http_streams"] = s.api.StreamUsage()
	}
	if s.proxy != nil {
		usage["rest_consumers"] = s.proxy.ConsumerUsage()
	}
	return usage
}

func newHTTP(o Options, handler http.Handler) *http.Server {
	protocols := &http.Protocols{}
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true) // for gRPC
	return &http.Server{
		Protocols:         protocols,
		HTTP2:             &http.HTTP2Config{MaxReadFrameSize: maxFrameBytes},
		Handler:           handler,
		MaxHeaderBytes:    maxHeaderBytes,
		ReadHeaderTimeout: headerTimeout,
		IdleTimeout:       idleTimeout,
		ErrorLog:          slog.NewLogLogger(o.Logger.Handler(), slog.LevelDebug),
	}
}

// withoutProxyBuffering makes nginx forward each response as it is written. By default, it holds a stream back until its buffer is full.
func withoutProxyBuffering(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Accel-Buffering", "no")
		next.ServeHTTP(w, r)
	})
}

// metricsHandler ignores the credentials of a request while /metrics is open.
func metricsHandler(o *Options) http.HandlerFunc {
	open := withAuthorization(o, nil, nil, o.Metrics.ServeHTTP)
	restricted := withAuthorization(o, nil, o.MayScrape, o.Metrics.ServeHTTP)
	return func(w http.ResponseWriter, r *http.Request) {
		if o.MetricsNeedLogin != nil && o.MetricsNeedLogin() {
			restricted(w, r)
		} else {
			open(w, r)
		}
	}
}

// withAuthorization returns the handler of an endpoint for scrapers. changesState and authorize may be nil.
func withAuthorization(o *Options, changesState func(*http.Request) bool, authorize func(*http.Request) error, handler http.HandlerFunc) http.HandlerFunc {
	handler = withWorkSlot(handler)
	g := newGuard(o, nil, nil)
	g.changesState = changesState
	return func(w http.ResponseWriter, r *http.Request) {
		if err := g.checkBrowser(r); err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		if authorize == nil {
			handler(w, r)
			return
		}
		err := authorize(r)
		if err == nil {
			if err := admitCaller(o.Login, r); err != nil {
				http.Error(w, err.Error(), http.StatusTooManyRequests)
				return
			}
			handler(w, r)
			return
		}
		status := http.StatusUnauthorized
		if rejected := ErrRefused(""); errors.As(err, &rejected) {
			status = http.StatusForbidden
		} else if errors.Is(err, security.ErrProviderUnavailable) {
			status = http.StatusServiceUnavailable
			w.Header().Set("Retry-After", retryAfterOutage)
		} else {
			w.Header().Set("WWW-Authenticate", o.challenge(r))
		}
		http.Error(w, err.Error(), status)
	}
}

// withWorkSlot limits the concurrency of an expensive handler that may run without authentication.
func withWorkSlot(handler http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := budget.Of(r.Context()).Work(); err != nil {
			http.Error(w, err.Error(), http.StatusTooManyRequests)
			return
		}
		handler(w, r)
	}
}

// admitCaller charges an authorized request to its user, so that a running profile ends with the credential. Without a user, it keeps the
// budget of an unauthenticated request.
func admitCaller(login func(*http.Request) (rpc.User, error), r *http.Request) error {
	if login != nil {
		if user, err := login(r); err == nil {
			return budget.Of(r.Context()).Admit(user.Principal, user.Credential)
		}
	}
	return nil
}

// Serve handles requests on l, and inter-node calls (ServeNode), until Close.
func (s *Server) Serve(l net.Listener) {
	if s.nodesHTTP != nil {
		go s.serve(s.nodesHTTP, s.nodes)
	}
	s.serve(s.http, l)
}

// ServeRESTProxy serves Confluent's REST Proxy API on l until Close.
func (s *Server) ServeRESTProxy(l net.Listener) { s.serve(s.proxyHTTP, l) }

func (s *Server) serve(h *http.Server, l net.Listener) {
	if err := h.Serve(l); err != nil && !errors.Is(err, http.ErrServerClosed) {
		s.log.Error("admin listener stopped", "address", l.Addr().String(), "error", err)
	}
}

// EndCalls cancels running API calls, including streams, and rejects new ones. Health and metrics are still served.
func (s *Server) EndCalls() {
	if s.proxy != nil {
		s.proxy.Close()
	}
	if s.api != nil {
		s.api.Close()
	}
}

// Close closes the listener and waits for running requests until ctx ends.
func (s *Server) Close(ctx context.Context) error {
	s.EndCalls()
	var errs []error
	for _, h := range []*http.Server{s.nodesHTTP, s.http, s.proxyHTTP, s.registryHTTP} {
		if h != nil && h.Shutdown(ctx) != nil {
			errs = append(errs, h.Close())
		}
	}
	return errors.Join(errs...)
}
