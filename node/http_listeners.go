package node

import (
	"errors"
	"net"
	"strings"

	"github.com/streambus/streambus/admin"
	"github.com/streambus/streambus/admin/schemas"
	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/config"
)

// httpListeners are the admin listener, and that for the calls of the REST Proxy. Each is nil if there is none.
type httpListeners struct{ admin, restProxy net.Listener }

// open binds the listeners, and doesn't accept connections yet.
func (h *httpListeners) open(n *Node) (err error) {
	if n.settings.admin != "" {
		if h.admin, err = n.o.Env.Net.Listen("tcp", n.settings.admin); err != nil {
			return listenError("the admin listener", "admin.listener (--admin-listen; empty: none)", err)
		}
	}
	if n.settings.restProxy == "" {
		return nil
	}
	if h.admin == nil {
		return errors.New("rest.listener needs an admin listener: set admin.listener")
	}
	if h.restProxy, err = n.o.Env.Net.Listen("tcp", n.settings.restProxy); err != nil {
		return listenError("the listener for the REST Proxy's calls", "rest.listener (empty: none)", err)
	}
	return nil
}

// close is for listeners that nobody serves.
func (h *httpListeners) close() error {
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
	login := newAdminLogin(n)
	l, err := login.secured(h.admin, "admin")
	if err != nil {
		return err
	}
	n.admin = admin.New(admin.Options{
		Logger: n.log, Metrics: n.metrics.Handler(), Alive: n.alive, Ready: n.serving, MayProfile: login.mayProfile,
		API: newAdminAPI(n), Login: login.user, LogIn: login.begin, LogOut: login.endedSession, KnownHost: login.knownHost, RESTProxy: h.restProxy != nil,
		Refused: n.metrics.AdminRefused, Schemas: schemaRegistry(n.o.Config),
	})
	n.running.Go(func() { n.admin.Serve(l) })
	n.log.Info("listening", "listener", broker.AdminListener, "address", h.admin.Addr().String())
	if h.restProxy != nil {
		l, err := login.secured(h.restProxy, "rest")
		if err != nil {
			return err
		}
		n.running.Go(func() { n.admin.ServeRESTProxy(l) })
		n.log.Info("listening", "listener", "REST", "address", h.restProxy.Addr().String())
	}
	if login.moreOpenThanClients() {
		n.log.Warn("other machines reach the admin listener, or rest.listener, and no listener for clients: so a login is asked for. " +
			"Make the first user on this machine: streambus user add NAME")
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
