package node

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	clusterauth "github.com/streambus/streambus/node/internal/auth/cluster"
	"github.com/streambus/streambus/node/internal/auth/sasl"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
	"github.com/streambus/streambus/security/certs"
	"github.com/streambus/streambus/security/kerberos"
)

// listenerTLS holds the keys and certificates of the TLS listeners, by listener name.
type listenerTLS map[string]*certs.TLS

// listenerSecurity holds the encryption and authentication settings of all listeners.
type listenerSecurity struct {
	options      map[string]*broker.ListenerOptions // the Kafka listeners, by name
	http         map[string]*broker.ListenerOptions // the HTTP listeners, by name
	tls          listenerTLS
	saslBuilder  *sasl.Builder
	nodePassword *clusterauth.Password // may be nil
	replays      kerberos.ReplayCache
	audit        *audit.Log       // nil without audit.file
	tools        *controllerTools // nil unless this node is a controller
}

// openListenerSecurity loads the key stores and SASL mechanisms of a broker's listeners. It needs the metadata, because
// dynamic configs may override them.
func (n *Node) openListenerSecurity(context.Context) error {
	setDynamicConfig(n.o.Config, n.quorum.Image(), n.settings.nodeID)
	if err := config.CheckStoredDynamic(n.o.Config); err != nil {
		return err
	}
	if err := n.listenerSecurity.prepare(n, true); err != nil {
		return err
	}
	for _, l := range n.settings.listeners {
		if err := n.listenerSecurity.open(n, l); err != nil {
			return err
		}
	}
	for _, name := range n.o.Config.List("cluster.secret.listeners") {
		o := n.listenerSecurity.options[strings.ToUpper(name)]
		if o == nil {
			return fmt.Errorf("cluster.secret.listeners: %s is not a broker listener in listeners", name)
		}
		o.ClientsOnly = false
	}
	return n.listenerSecurity.openHTTP(n)
}

func (n *Node) newSASLBuilder() (*sasl.Builder, error) {
	return sasl.New(sasl.Options{
		Config: n.o.Config, Env: n.o.Env, Logger: n.log, Listeners: append(config.HTTPListeners(n.o.Config), n.settings.listeners...),
		Replays: &n.listenerSecurity.replays,
		Image:   func() *controller.Image { return n.quorum.Image() }, // the quorum may not be open yet
	})
}

// prepare opens the components that all listeners share: the SASL builder and the audit log.
func (e *listenerSecurity) prepare(n *Node, withAudit bool) (err error) {
	e.options, e.tls = map[string]*broker.ListenerOptions{}, listenerTLS{}
	e.nodePassword = n.secret.password
	if e.saslBuilder, err = n.newSASLBuilder(); err != nil {
		return err
	}
	if file := n.o.Config.String("audit.file"); file != "" && withAudit {
		e.audit, err = audit.Open(backgroundEnv(n.o.Env, n.space), file, n.log)
		if err != nil {
			return fmt.Errorf("audit.file: %w", err)
		}
	}
	return nil
}

func (e *listenerSecurity) open(n *Node, l config.Listener) (err error) {
	e.options[l.Name], err = e.build(n, l)
	return err
}

// build opens the TLS stores and SASL mechanisms of a Kafka or HTTP listener.
func (e *listenerSecurity) build(n *Node, l config.Listener) (o *broker.ListenerOptions, err error) {
	o = &broker.ListenerOptions{ClientsOnly: l.Name != n.settings.interBroker}
	v := n.o.Config.Listener(l.Name)
	if l.Gateway {
		o.Gateway = &broker.Gateway{
			Host: l.AdvertisedHost, Port: l.AdvertisedPort, Brokers: int32(v.Int("gateway.brokers")), Dial: n.dialGateway, DialShared: n.dialGatewayShared,
		}
	}
	if l.TLS() {
		o.TLS, err = certs.Open(certs.Options{
			Listener: l.Name, View: v, Env: n.o.Env, Logger: n.log, SASL: l.SASL(), Clients: true,
			BetweenBrokers: l.Name == n.settings.interBroker && n.settings.hasOtherNodes(),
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
		o.Login, err = e.saslBuilder.Mechanisms(l)
	}
	return o, err
}

// check returns an error if the listeners could not work with the configuration next. It validates dynamic config
// changes.
func (e *listenerSecurity) check(next *config.Config) error {
	for name, t := range e.tls {
		if err := t.Check(next.Listener(name)); err != nil {
			return err
		}
	}
	return cmp.Or(e.saslBuilder.Check(next), e.nodePassword.CheckConfig(next))
}

func (e *listenerSecurity) close() {
	e.tools.close()
	e.audit.Close()
	for _, t := range e.tls {
		t.Close()
	}
	e.saslBuilder.Close()
}

// hasOtherNodes reports whether the configuration names other nodes of the cluster.
func (s *settings) hasOtherNodes() bool {
	return len(s.voters) > 1 || len(s.join) > 0 || len(s.servers) > 1
}

// expiryTimes returns the expiry time of each listener's certificate.
func (all listenerTLS) expiryTimes() map[string]time.Time {
	expiry := map[string]time.Time{}
	for name, t := range all {
		expiry[name] = t.Expires()
	}
	return expiry
}

func (all listenerTLS) reload() {
	for _, t := range all {
		_ = t.Reload() // Reload logs the error
	}
}

// interBrokerNet returns the network over which brokers connect to each other. It adds TLS if their listener uses it.
func (all listenerTLS) interBrokerNet(listener string, e env.Env) env.Net {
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

// Dial connects and completes the TLS handshake. The timeout applies to each of these steps separately.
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
