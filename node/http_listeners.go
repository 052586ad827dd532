package node

import (
	"errors"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin"
	"github.com/streambus/streambus/admin/schemas"
	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/internal/config"
	adminauth "github.com/streambus/streambus/node/internal/auth/admin"
	"github.com/streambus/streambus/node/internal/startup"
	"github.com/streambus/streambus/security/certs"
)

// httpListeners are the listeners of the admin API, the REST proxy and the schema registry. Each is nil if it is
// disabled.
type httpListeners struct {
	admin, restProxy net.Listener
	registry         registryParts
	server           *admin.Server                      // nil until the admin listener is served
	access           *httpAccess                        // nil until the admin listener is served
	sessions         atomic.Pointer[adminauth.Sessions] // nil until the admin listener is served
	starting         *startup.Listener                  // the same as admin, if openAdminEarly succeeded
}

// openAdminEarly opens the admin port so that it can report the progress of startup. It ignores errors. They are
// reported by openHTTPListeners and serveHTTPListeners, which run after the data directories are validated and know the
// dynamic configs.
func (n *Node) openAdminEarly() {
	h := &n.http
	if n.settings.admin == "" {
		return
	}
	var keys *certs.TLS
	for _, l := range config.HTTPListeners(n.o.Config) {
		if l.Name == config.AdminHTTP && l.TLS() {
			t, err := certs.Open(certs.Options{Listener: l.Name, View: n.o.Config.Listener(l.Name), Env: n.o.Env, Logger: slog.New(slog.DiscardHandler), SASL: l.SASL()})
			if err != nil {
				return
			}
			t.Close() // stops watching the files; the keys stay usable
			keys = t
		}
	}
	if port, err := n.listenWithCeiling(n.settings.budget.descriptors.Admin, "admin", n.settings.admin); err == nil {
		h.starting = startup.Serve(port, func(l net.Listener) net.Listener { return withHTTPS(l, keys) }, "opening the data directories")
		h.admin = h.starting
	}
}

func (h *httpListeners) setPhase(phase string) {
	if h.starting != nil {
		h.starting.SetPhase(phase)
	}
}

// reportWait reports a long wait for the quorum on the admin port. It undoes finishStart, because probes must not queue
// for as long as the quorum is unavailable.
func (h *httpListeners) reportWait(phase string) {
	if h.starting != nil {
		h.starting.SetPhase(phase)
		h.starting.Resume()
	}
}

// finishStart stops the progress responses. Later requests queue until the admin server accepts them.
func (h *httpListeners) finishStart() {
	if h.starting != nil {
		h.starting.Finish()
	}
}

// openHTTPListeners binds the HTTP listeners. It does not accept connections yet.
func (n *Node) openHTTPListeners() (err error) {
	h := &n.http
	if n.settings.admin != "" && h.admin == nil {
		if h.admin, err = n.listenWithCeiling(n.settings.budget.descriptors.Admin, "admin", n.settings.admin); err != nil {
			return listenError("the admin listener", "admin.listener (--admin-listen; empty: none)", err)
		}
	}
	if n.settings.schemaRegistry != "" && n.settings.broker {
		if h.admin == nil {
			return errors.New("schema.registry.listener needs an admin listener: set admin.listener")
		}
		if h.registry.listener, err = n.listenWithCeiling(n.settings.budget.descriptors.Clients, config.RegistryHTTP, n.settings.schemaRegistry); err != nil {
			return listenError("the schema registry listener", "schema.registry.listener (empty: none)", err)
		}
	} else if n.settings.schemaRegistry != "" {
		n.log.Info("schema.registry.listener is not opened, because this node is not a broker")
	}
	if n.settings.restProxy == "" {
		return nil
	}
	if h.admin == nil {
		return errors.New("rest.listener needs an admin listener: set admin.listener")
	}
	if h.restProxy, err = n.listenWithCeiling(n.settings.budget.descriptors.Clients, "rest", n.settings.restProxy); err != nil {
		return listenError("the REST Proxy listener", "rest.listener (empty: none)", err)
	}
	return nil
}

// close closes the sessions and the listeners, including those that were bound but never served.
func (h *httpListeners) close() error {
	if sessions := h.sessions.Load(); sessions != nil {
		sessions.Close()
	}
	var errs []error
	for _, l := range []net.Listener{h.admin, h.restProxy, h.registry.listener} {
		if l != nil {
			errs = append(errs, l.Close())
		}
	}
	return errors.Join(errs...)
}

func (n *Node) serveHTTPListeners() error {
	h := &n.http
	if h.admin == nil {
		return nil
	}
	if !n.settings.broker { // a broker has done this together with its Kafka listeners
		if err := n.listenerSecurity.prepare(n, true); err != nil {
			return err
		}
		if err := n.listenerSecurity.openHTTP(n); err != nil {
			return err
		}
	}
	access := &httpAccess{
		config: n.o.Config, settings: &n.settings, quorum: n.quorum, listeners: n.listenerSecurity.options, audit: n.listenerSecurity.audit,
		ownUsers: slices.ContainsFunc(config.HTTPListeners(n.o.Config), config.Listener.SASL), rights: n.rights,
	}
	h.access = access
	sessions := adminauth.NewSessions(adminauth.SessionOptions{
		NodeID: n.settings.nodeID, ClusterID: n.quorum.Image().ClusterID(), Now: n.o.Env.Clock.Now, DialNode: n.dialAdminAPI,
	})
	h.sessions.Store(sessions)
	authenticators, err := n.listenerSecurity.httpAuthenticators(n, access, sessions)
	if err != nil {
		return err
	}
	auth := authenticators[config.AdminHTTP]
	o := admin.Options{
		Logger: n.log, Metrics: n.metrics.Handler(), Alive: n.checkLiveness, Ready: n.checkReadiness, API: n.newAdminAPI(access),
		CaughtUp: n.monitor.CaughtUp, CheckRestart: n.monitor.MayRestart,
		Login: auth.User, SingleSignOn: auth.SingleSignOn(), LogOut: sessions.ExpiredCookie, EndSession: sessions.End, Sessions: sessions,
		AllowedOrigins: n.o.Config.List("admin.allowed.origins"), PrefixedBytes: n.o.Config.List(prefixedBytesKey),
		KnownHost: access.knownHost, Refused: n.metrics.AdminRefused, Schemas: schemaRegistry(n.o.Config), Iceberg: n.icebergCatalogOptions(),
		MetricsNeedLogin: access.metricsRequireAuthentication, MayScrape: access.scrapeAuthorizer(auth, n.log),
		MayProfile: func(r *http.Request) error {
			if !access.requiresAuthentication() {
				return nil
			}
			return access.authorize(auth, r, kmsg.ACLOperationAlter) // profiles expose the process's memory
		},
	}
	if auth.AcceptsPasswords() {
		o.LogIn = auth.LogIn
		o.IssueIcebergToken = auth.CatalogTokenIssuer(n.o.Config.Duration("iceberg.token.lifetime.ms"))
		o.IcebergTokenUser = auth.CatalogUser
	}
	if h.restProxy != nil {
		o.RESTProxy = true
		o.RESTLogin = authenticators[config.RESTHTTP].User
	}
	if h.registry.listener != nil {
		o.SchemaRegistry = n.registryHandlerOptions()
		o.RegistryLogin = authenticators[config.RegistryHTTP].User
	}
	h.server = admin.New(o)
	n.running.Go(func() { h.server.Serve(withHTTPS(h.admin, n.listenerSecurity.tls[config.AdminHTTP])) })
	n.log.Info("listening", "listener", broker.AdminListener, "address", h.admin.Addr().String())
	n.log.Info("web console", "url", access.browserURL(h.admin.Addr().String(), n.listenerSecurity.tls[config.AdminHTTP] != nil))
	if h.restProxy != nil {
		n.running.Go(func() { h.server.ServeRESTProxy(withHTTPS(h.restProxy, n.listenerSecurity.tls[config.RESTHTTP])) })
		n.log.Info("listening", "listener", "REST", "address", h.restProxy.Addr().String())
	}
	if h.registry.listener != nil {
		n.running.Go(func() {
			h.server.ServeSchemaRegistry(withHTTPS(h.registry.listener, n.listenerSecurity.tls[config.RegistryHTTP]))
		})
		n.log.Info("listening", "listener", "REGISTRY", "address", h.registry.listener.Addr().String())
	}
	if access.moreExposedThanKafka() {
		n.log.Warn("admin.listener, rest.listener or schema.registry.listener requires authentication, because it is reachable remotely and no client listener " +
			"is. Create the first user on this machine: streambus user add NAME")
	}
	return nil
}

// schemaRegistry returns the console's client of an external schema registry, or nil if none is configured.
func schemaRegistry(c *config.Config) *schemas.Registry {
	o := externalRegistry(c)
	if len(o.URLs) == 0 {
		return nil
	}
	return schemas.New(o)
}

func externalRegistry(c *config.Config) schemas.Options {
	o := schemas.Options{URLs: c.List("schema.registry.url")}
	o.User, o.Password, _ = strings.Cut(c.Secret("schema.registry.basic.auth.user.info").Reveal(), ":")
	return o
}
