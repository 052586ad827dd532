package node

import (
	"crypto/tls"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	adminauth "github.com/streambus/streambus/node/internal/auth/admin"
	"github.com/streambus/streambus/node/internal/auth/sasl"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
	"github.com/streambus/streambus/security/certs"
)

const enabledMechanisms = "sasl.enabled.mechanisms"

// openHTTP opens the key stores and SASL mechanisms of the HTTP listeners. It must run before the node starts to apply
// dynamic config changes, because they read e without a lock.
func (e *listenerSecurity) openHTTP(n *Node) error {
	if n.settings.admin != "" {
		if err := e.buildHTTP(n); err != nil {
			return err
		}
	}
	e.saslBuilder.LogWarnings()
	return nil
}

func (e *listenerSecurity) buildHTTP(n *Node) (err error) {
	e.http = map[string]*broker.ListenerOptions{}
	for _, l := range config.HTTPListeners(n.o.Config) {
		if v := n.o.Config.Listener(l.Name); l.SASL() && slices.Contains(v.List(enabledMechanisms), "GSSAPI") {
			return v.Error(enabledMechanisms, "GSSAPI is not available over HTTP")
		}
		if e.http[l.Name], err = e.build(n, l); err != nil {
			return err
		}
	}
	return nil
}

// httpAuthenticators returns the authenticators of the HTTP listeners by name.
func (e *listenerSecurity) httpAuthenticators(n *Node, access *httpAccess, sessions *adminauth.Sessions) (map[string]*adminauth.Authenticator, error) {
	sources, err := e.httpSources(n.o.Config, &n.settings)
	if err != nil {
		return nil, err
	}
	if !n.settings.broker {
		sources.BrokersMayUseScram = func() bool { return mayReserveSASL(n.quorum.Image(), n.o.Config.String("inter.broker.listener.name")) }
	}
	all := map[string]*adminauth.Authenticator{}
	for _, l := range config.HTTPListeners(n.o.Config) {
		sources.View = n.o.Config.Listener(l.Name)
		sources.Own = e.http[l.Name]
		sources.NoPasswords = !n.o.Config.Bool("admin.password.login.enable")
		sources.Tokens = nil
		if sasl.AcceptsConsoleTokens(l) {
			if sources.Tokens, err = e.saslBuilder.HTTPTokens(l.Name); err != nil {
				return nil, err
			}
		}
		access.ownUsers = access.ownUsers || sources.Tokens != nil
		o := adminauth.Options{Listener: l.Name, Sources: sources, Required: access.requiresAuthentication, Now: n.o.Env.Clock.Now, Audit: func(event audit.Event) {
			if event.Event == audit.Failed && event.Detail != adminauth.UnverifiedDetail {
				n.metrics.AdminRefused("password")
			}
			e.audit.Note(event)
		}}
		o.Logger = n.log
		if l.Name == config.AdminHTTP {
			o.Sessions = sessions
			o.Signer = &adminauth.CatalogSigner{
				Image: n.quorum.Image, Submit: n.quorum.Submit, Credential: e.saslBuilder.CurrentCredential,
				Failed: func(err error) { n.metrics.Retrying("iceberg_catalog", err) },
			}
			if o.Console, err = e.saslBuilder.ConsoleClient(l, n.http.admin.Addr()); err != nil {
				return nil, err
			}
			if o.Console != nil {
				access.consoleURL, _ = url.Parse(o.Console.Origin) // validated by ConsoleClient
			}
		}
		if !l.SASL() && sources.InterBroker != nil && len(sources.InterBroker.Login) > 0 {
			n.log.Info("HTTP listener accepts only users of client listeners", "listener", l.Name, "excluded", n.settings.interBroker,
				"override", "listener.name."+l.Name+"."+enabledMechanisms)
		}
		all[l.Name] = adminauth.New(o)
	}
	return all, nil
}

// httpSources divides the Kafka listeners into those for clients and the one reserved for brokers. No listener is
// reserved if the node has only one, or if it runs alone and does not name an inter-broker listener.
func (e *listenerSecurity) httpSources(c *config.Config, s *settings) (adminauth.Sources, error) {
	var sources adminauth.Sources
	named := c.IsSet("inter.broker.listener.name") || c.Origin("security.inter.broker.protocol") != config.OriginDefault
	reserved := len(s.listeners) > 1 && (named || s.hasOtherNodes())
	for _, l := range s.listeners {
		switch o := e.options[l.Name]; {
		case o == nil: // a dedicated controller does not open it
		case reserved && l.Name == s.interBroker:
			sources.InterBroker = o
		default:
			sources.Clients = append(sources.Clients, o)
		}
	}
	for _, m := range []security.ScramMechanism{security.ScramSHA512, security.ScramSHA256} {
		sources.Scram = append(sources.Scram, broker.LoginMechanism{Name: m.String(), Begin: e.saslBuilder.Scram(m)})
	}
	controllers, err := config.ControllerListener(c)
	sources.ControllerTLS = controllers.TLS() && c.Listener(controllers.Name).String("ssl.client.auth") != "none"
	return sources, err
}

// mayReserveSASL reports whether a broker may have a SASL listener for brokers only. A registration does not mark the inter-broker listener, so
// it may be any listener unless the broker has one named interBroker.
func mayReserveSASL(image *controller.Image, interBroker string) bool {
	for b := range image.Brokers() {
		candidates := b.Listeners
		if i := slices.IndexFunc(candidates, func(l controller.Listener) bool { return l.Name == interBroker }); i >= 0 {
			candidates = candidates[i : i+1]
		}
		if len(b.Listeners) > 1 && slices.ContainsFunc(candidates, func(l controller.Listener) bool { return strings.HasPrefix(l.Protocol, "SASL_") }) {
			return true
		}
	}
	return false
}

// withHTTPS adds TLS to a listener, unless t is nil.
func withHTTPS(l net.Listener, t *certs.TLS) net.Listener {
	if t == nil {
		return l
	}
	return tls.NewListener(l, &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		c := t.Server().Clone()
		c.NextProtos = []string{"h2", "http/1.1"}
		return c, nil
	}})
}
