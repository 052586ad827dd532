package node

import (
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin"
	"github.com/streambus/streambus/admin/schemas"
	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/node/internal/adminauth"
)

// httpListeners are the admin listener, and that for the calls of the REST Proxy. Each is nil if there is none.
type httpListeners struct {
	admin, restProxy net.Listener
	sessions         atomic.Pointer[adminauth.Sessions] // nil until the admin listener is served
}

// open binds the listeners, and doesn't accept connections yet.
func (h *httpListeners) open(n *Node) (err error) {
	if n.settings.admin != "" {
		if h.admin, err = listenBelow(n, n.settings.budget.descriptors.Admin, "admin", n.settings.admin); err != nil {
			return listenError("the admin listener", "admin.listener (--admin-listen; empty: none)", err)
		}
	}
	if n.settings.restProxy == "" {
		return nil
	}
	if h.admin == nil {
		return errors.New("rest.listener needs an admin listener: set admin.listener")
	}
	if h.restProxy, err = listenBelow(n, n.settings.budget.descriptors.Clients, "rest", n.settings.restProxy); err != nil {
		return listenError("the REST Proxy listener", "rest.listener (empty: none)", err)
	}
	return nil
}

// close is for listeners that nobody serves.
func (h *httpListeners) close() error {
	if sessions := h.sessions.Load(); sessions != nil {
		sessions.Close()
	}
	var errs []error
	for _, l := range []net.Listener{h.admin, h.restProxy} {
		if l != nil {
			errs = append(errs, l.Close())
		}
	}
	return errors.Join(errs...)
}

func (h *httpListeners) serve(n *Node) error {
	if h.admin == nil {
		return nil
	}
	if !n.settings.broker { // a broker has done this with its Kafka listeners
		if err := n.entrances.prepare(n, true); err != nil {
			return err
		}
		if err := n.entrances.openHTTP(n); err != nil {
			return err
		}
	}
	access := &httpAccess{
		config: n.o.Config, settings: &n.settings, quorum: n.quorum, listeners: n.entrances.options, audit: n.entrances.audit,
		ownUsers: slices.ContainsFunc(config.HTTPListeners(n.o.Config), config.Listener.SASL),
	}
	sessions := adminauth.NewSessions(adminauth.SessionOptions{
		NodeID: n.settings.nodeID, ClusterID: n.quorum.Image().ClusterID(), Now: n.o.Env.Clock.Now, DialNode: adminDialer{n}.dialNode,
	})
	h.sessions.Store(sessions)
	authenticators, err := n.entrances.httpAuthenticators(n, access, sessions)
	if err != nil {
		return err
	}
	auth := authenticators[config.AdminHTTP]
	o := admin.Options{
		Logger: n.log, Metrics: n.metrics.Handler(), Alive: n.alive, Ready: n.serving, API: newAdminAPI(n),
		Login: auth.User, LogIn: auth.LogIn, LogOut: sessions.ExpiredCookie, EndSession: sessions.End, Sessions: sessions,
		KnownHost: access.knownHost, Refused: n.metrics.AdminRefused, Schemas: schemaRegistry(n.o.Config),
		MayProfile: func(r *http.Request) error {
			if !access.required() {
				return nil
			}
			return access.authorize(auth, r, kmsg.ACLOperationAlter) // profiles show the memory of the process
		},
	}
	if n.o.Config.String("admin.metrics.authentication") == "required" {
		o.MayScrape = func(r *http.Request) error { return access.authorize(auth, r, kmsg.ACLOperationDescribe) }
	}
	if h.restProxy != nil {
		o.RESTProxy = true
		o.RESTLogin = authenticators[config.RESTHTTP].User
	}
	n.admin = admin.New(o)
	n.running.Go(func() { n.admin.Serve(withHTTPS(h.admin, n.entrances.tls[config.AdminHTTP])) })
	n.log.Info("listening", "listener", broker.AdminListener, "address", h.admin.Addr().String())
	if h.restProxy != nil {
		n.running.Go(func() { n.admin.ServeRESTProxy(withHTTPS(h.restProxy, n.entrances.tls[config.RESTHTTP])) })
		n.log.Info("listening", "listener", "REST", "address", h.restProxy.Addr().String())
	}
	if access.moreOpenThanClients() {
		n.log.Warn("admin.listener or rest.listener requires authentication, because it is reachable remotely and no client listener " +
			"is. Create the first user on this machine: streambus user add NAME")
	}
	return nil
}

// schemaRegistry returns nil if the configuration names none.
func schemaRegistry(c *config.Config) *schemas.Registry {
	o := schemas.Options{URLs: c.List("schema.registry.url")}
	if len(o.URLs) == 0 {
		return nil
	}
	o.User, o.Password, _ = strings.Cut(c.Secret("schema.registry.basic.auth.user.info").Reveal(), ":")
	return schemas.New(o)
}
