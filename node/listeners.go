package node

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	clusterauth "github.com/streambus/streambus/node/internal/auth/cluster"
	"github.com/streambus/streambus/node/internal/auth/sasl"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
	"github.com/streambus/streambus/security/certs"
	"github.com/streambus/streambus/security/kerberos"
)

// listenerTLS are the keys and certificates of the listeners that have TLS, by the listener's name.
type listenerTLS map[string]*certs.TLS

// securityByListener are how the listeners encrypt and know their clients.
type securityByListener struct {
	options      map[string]*broker.ListenerOptions // of the Kafka listeners, by name
	http         map[string]*broker.ListenerOptions // of the HTTP listeners
	tls          listenerTLS
	logins       *sasl.Builder
	nodePassword *clusterauth.Password // may be nil
	replays      kerberos.ReplayCache
	audit        *audit.Log       // nil: there is none
	tools        *controllerTools // nil unless this node is a controller
}

// openListenerSecurity reads them. They may have been changed while the node ran, so it needs the metadata.
func (n *Node) openListenerSecurity(context.Context) error {
	setDynamicConfig(n.o.Config, n.quorum.Image(), n.settings.nodeID)
	if err := config.CheckStoredDynamic(n.o.Config); err != nil {
		return err
	}
	if err := n.securityByListener.prepare(n, true); err != nil {
		return err
	}
	for _, l := range n.settings.listeners {
		if err := n.securityByListener.open(n, l); err != nil {
			return err
		}
	}
	for _, name := range n.o.Config.List("cluster.secret.listeners") {
		o := n.securityByListener.options[strings.ToUpper(name)]
		if o == nil {
			return fmt.Errorf("cluster.secret.listeners: %s is not a broker listener in listeners", name)
		}
		o.ClientsOnly = false
	}
	return n.securityByListener.openHTTP(n)
}

func (n *Node) newLogins() (*sasl.Builder, error) {
	return sasl.New(sasl.Options{
		Config: n.o.Config, Env: n.o.Env, Logger: n.log, Listeners: append(config.HTTPListeners(n.o.Config), n.settings.listeners...),
		Replays: &n.securityByListener.replays,
		Image:   func() *controller.Image { return n.quorum.Image() }, // the quorum may not be open yet
	})
}

// prepare opens what listeners share.
func (e *securityByListener) prepare(n *Node, withAudit bool) (err error) {
	e.options, e.tls = map[string]*broker.ListenerOptions{}, listenerTLS{}
	e.nodePassword = n.secret.password
	if e.logins, err = n.newLogins(); err != nil {
		return err
	}
	if file := n.o.Config.String("audit.file"); file != "" && withAudit {
		if e.audit, err = audit.Open(n.o.Env, file, n.log); err != nil {
			return fmt.Errorf("audit.file: %w", err)
		}
	}
	return nil
}

func (e *securityByListener) open(n *Node, l config.Listener) (err error) {
	e.options[l.Name], err = e.build(n, l)
	return err
}

// build opens the TLS stores and SASL mechanisms of a Kafka or HTTP listener.
func (e *securityByListener) build(n *Node, l config.Listener) (o *broker.ListenerOptions, err error) {
	o = &broker.ListenerOptions{ClientsOnly: l.Name != n.settings.interBroker}
	v := n.o.Config.Listener(l.Name)
	if l.Gateway {
		o.Gateway = &broker.Gateway{Host: l.AdvertisedHost, Port: l.AdvertisedPort, Dial: n.dialGateway}
	}
	if l.TLS() {
		o.TLS, err = certs.Open(certs.Options{
			Listener: l.Name, View: v, Env: n.o.Env, Logger: n.log, SASL: l.SASL(),
			BetweenBrokers: l.Name == n.settings.interBroker && n.settings.hasOthers(),
		})
		if err != nil {
			return nil, err
		}
		e.tls[l.Name] = o.TLS
		const rules = "ssl.principal.mapping.rules"
		if o.Names, err = security.ParsePrincipalMapping(v.String(rules)); err != nil {
			return nil, v.Error(rules, err.Error())
		}
	}
	if l.SASL() {
		o.Login, err = e.logins.Mechanisms(l)
	}
	return o, err
}

// check returns an error if the listeners could not work with another configuration.
func (e *securityByListener) check(next *config.Config) error {
	for name, t := range e.tls {
		if err := t.Check(next.Listener(name)); err != nil {
			return err
		}
	}
	return cmp.Or(e.logins.Check(next), e.nodePassword.CheckConfig(next))
}

func (e *securityByListener) close() {
	e.tools.close()
	e.audit.Close()
	for _, t := range e.tls {
		t.Close()
	}
	e.logins.Close()
}

// hasOthers tells whether the settings name other nodes of the cluster.
func (s *settings) hasOthers() bool {
	return len(s.voters) > 1 || len(s.join) > 0 || len(s.servers) > 1
}

// expire returns when the certificate of each listener ends.
func (all listenerTLS) expire() map[string]time.Time {
	ends := map[string]time.Time{}
	for name, t := range all {
		ends[name] = t.Expires()
	}
	return ends
}

func (all listenerTLS) reload() {
	for _, t := range all {
		_ = t.Reload() // the log has the error
	}
}

// between returns the network over which brokers connect to each other: with TLS if their listener has it.
func (all listenerTLS) between(listener string, e env.Env) env.Net {
	if t := all[listener]; t != nil {
		return tlsNet{e.Net, e.Clock, t}
	}
	return e.Net
}

type tlsNet struct {
	env.Net
	clock env.Clock
	tls   *certs.TLS
}

// Dial returns when both sides trust each other. Both steps have the whole time.
func (d tlsNet) Dial(network, address string, timeout time.Duration) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	nc, err := d.Net.Dial(network, address, timeout)
	if err != nil {
		return nil, err
	}
	c := d.tls.Connect(nc, host)
	limit := d.clock.AfterFunc(timeout, func() { nc.Close() })
	defer limit.Stop()
	if err := c.Handshake(); err != nil {
		nc.Close()
		return nil, err
	}
	return c, nil
}
