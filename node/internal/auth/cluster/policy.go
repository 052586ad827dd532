// Package cluster derives from a node's configuration how it authenticates on cluster listeners, and what peers may do on its own.
//
// A node is secured if one of its listeners authenticates clients, or it has an authorizer. A secured node accepts forwarded principals only
// from authenticated nodes. It serves metadata to unauthenticated peers only where Kafka would: on a controller listener that the
// configuration names, if User:ANONYMOUS is authorized. docs/security.md has the table. security/nodes performs the handshakes.
package cluster

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/certs"
	"github.com/streambus/streambus/security/nodes"
)

// SecretScope specifies which nodes know this node's cluster secret.
type SecretScope int

// The values of SecretScope.
const (
	NoSecret      SecretScope = iota
	BrokerSecret              // derived from the inter-broker password, which dedicated controllers do not have
	ClusterSecret             // known to all nodes
)

// Options configure a Policy. All are required, except InterBroker on a dedicated controller.
type Options struct {
	Config      *config.Config
	Env         env.Env
	Logger      *slog.Logger
	Secret      SecretScope
	Controller  bool              // the node has the controller role
	Cluster     config.Listener   // its cluster listener
	Listeners   []config.Listener // its client listeners
	InterBroker config.Listener
	// BrokerTLS returns the TLS of the inter-broker listener, or nil while the node starts. BrokerHost returns another broker's host there.
	BrokerTLS  func() *certs.TLS
	BrokerHost func(node int32) string
}

// Policy implements nodes.Policy.
type Policy struct {
	o          Options
	listener   config.Listener // name and protocol of the controller listener
	secured    bool
	optional   bool                 // cluster.secret.optional
	authorizer *security.Authorizer // nil if none is configured
	tls        *certs.TLS           // of the controller listener; nil if nodes do not use it
	names      map[nodes.Transport]*security.PrincipalMapping
}

// addSecret is the remedy in error messages. It makes any configuration safe.
const addSecret = "set cluster.secret.file on all nodes to a file with the same secret (openssl rand -hex 32); " +
	"in a running cluster, do one rolling restart with cluster.secret.optional=true and a second one without it"

// Open reads the settings and key stores. The caller closes the Policy.
func Open(o Options) (*Policy, error) {
	c := o.Config
	listener, err := config.ControllerListener(c)
	if err != nil {
		return nil, err
	}
	p := &Policy{o: o, listener: listener, optional: c.Bool("cluster.secret.optional"), names: map[nodes.Transport]*security.PrincipalMapping{}}
	if c.String("authorizer.class.name") != "" {
		superUsers, _ := security.ParseSuperUsers(c.String("super.users")) // config has validated it
		p.authorizer = &security.Authorizer{SuperUsers: superUsers, AllowIfNoACL: c.Bool("allow.everyone.if.no.acl.found")}
	}
	p.secured = p.authorizer != nil || p.Authenticates(listener) || slices.ContainsFunc(o.Listeners, p.Authenticates)
	for transport, l := range map[nodes.Transport]config.Listener{nodes.ControllerTLS: listener, nodes.BrokerTLS: o.InterBroker} {
		const rules = "ssl.principal.mapping.rules"
		v := c.Listener(l.Name)
		if p.names[transport], err = security.ParsePrincipalMapping(v.String(rules)); err != nil && l.Protocol == "SSL" {
			return nil, v.Error(rules, err.Error())
		}
	}
	if listener.Protocol == "SSL" && (o.Secret != ClusterSecret || p.optional) {
		p.tls, err = certs.Open(certs.Options{Listener: listener.Name, View: c.Listener(listener.Name), Env: o.Env, Logger: o.Logger})
		if err != nil && o.Secret != ClusterSecret {
			return nil, fmt.Errorf("%w. To authenticate nodes without certificates, %s", err, addSecret)
		}
	}
	p.logExposure()
	return p, nil
}

// Close stops watching the key stores. p may be nil.
func (p *Policy) Close() {
	if p != nil && p.tls != nil {
		p.tls.Close()
	}
}

// Authenticates reports whether a listener rejects clients without a credential.
func (p *Policy) Authenticates(l config.Listener) bool {
	return l.SASL() || p.clientAuth(l) == "required"
}

// clientAuth returns ssl.client.auth of a listener whose principals come from certificates, and "none" for any other.
func (p *Policy) clientAuth(l config.Listener) string {
	if l.Protocol != "SSL" {
		return "none"
	}
	return p.o.Config.Listener(l.Name).String("ssl.client.auth")
}

// requiresSecret reports whether every node that connects to this one has the secret.
func (p *Policy) requiresSecret() bool {
	return p.o.Secret == ClusterSecret || p.o.Secret == BrokerSecret && p.o.Controller
}

// hasCredential reports whether the node has a secret, or certificates for the controller listener.
func (p *Policy) hasCredential() bool {
	return p.o.Secret != NoSecret || p.clientAuth(p.listener) != "none"
}

// forwardsOverBrokerTLS reports whether the inter-broker listener's certificates stand in for a missing credential.
func (p *Policy) forwardsOverBrokerTLS() bool {
	return (p.optional || !p.hasCredential()) && p.clientAuth(p.o.InterBroker) != "none"
}

// declaredOpen reports whether the cluster listener is an entry of listeners that does not authenticate.
func (p *Policy) declaredOpen() bool {
	return p.o.Controller && p.o.Cluster.Name == p.listener.Name && !p.Authenticates(p.listener) && !p.requiresSecret()
}

// servesAnonymous reports whether a secured controller can serve metadata to unauthenticated nodes. Voters have no ACLs before they have
// elected a leader, so among them only super.users counts.
func (p *Policy) servesAnonymous(otherVoters bool) bool {
	a := p.authorizer
	return p.declaredOpen() && (a == nil || a.SuperUsers[security.Anonymous] || a.AllowIfNoACL && !otherVoters)
}

func (p *Policy) logExposure() {
	log := p.o.Logger.With("listener", p.o.Cluster.Addr())
	switch {
	case p.optional:
		log.Warn("the cluster listener accepts unauthenticated nodes: remove cluster.secret.optional once all nodes have a credential")
	case p.o.Secret == ClusterSecret && p.listener.TLS():
		log.Info("nodes authenticate and encrypt with the cluster secret; the controller listener's certificates apply to tools")
	case p.o.Cluster.Loopback():
	case p.secured && p.servesAnonymous(false), !p.secured && !p.requiresSecret():
		log.Warn("any program that reaches the cluster listener can act as a node: set cluster.secret.file on all nodes")
	}
}

// CheckCluster returns an error if the node can't work safely together with other nodes.
func (p *Policy) CheckCluster(otherVoters bool) error {
	switch {
	case !p.secured || p.hasCredential():
	case p.listener.SASL():
		return fmt.Errorf("listener %s is %s, and its JAAS configuration has no username and password for nodes: %s", p.listener.Name, p.listener.Protocol, addSecret)
	case p.o.Controller && !p.servesAnonymous(otherVoters) && p.forwardsOverBrokerTLS():
		return fmt.Errorf("this node has no way to authenticate the other nodes, because the certificates of listener %s may also be clients': "+
			"make listener %s SSL with ssl.client.auth=required and list the nodes in super.users, or %s", p.o.InterBroker.Name, p.listener.Name, addSecret)
	case p.o.Controller && !p.servesAnonymous(otherVoters):
		return errors.New("this node authenticates or authorizes clients, but has no way to authenticate the other nodes: " + addSecret)
	case p.forwardsOverBrokerTLS():
	case slices.ContainsFunc(p.o.Listeners, func(l config.Listener) bool { return l.Gateway }):
		return errors.New("a gateway listener forwards principals to other nodes, which accept them only from an authenticated node: " + addSecret)
	default:
		p.o.Logger.Warn("the admin API, console and REST proxy can't reach other brokers, because nodes don't authenticate: " + addSecret)
	}
	return nil
}

// CheckCredentialRequired returns an error unless other nodes need a secret or a certificate to connect to this one.
func (p *Policy) CheckCredentialRequired() error {
	switch {
	case p.optional:
		return errors.New("cluster.secret.optional=true admits nodes without a credential")
	case !p.requiresSecret() && p.clientAuth(p.listener) != "required":
		return errors.New("the cluster listener requires no secret or certificate")
	}
	return nil
}

// Transports implements nodes.Policy.
func (p *Policy) Transports(forward bool) (transports []nodes.Transport) {
	if p.o.Secret != NoSecret {
		transports = append(transports, nodes.SharedSecret)
	}
	if forward && p.ServerTLS(nodes.BrokerTLS) != nil {
		transports = append(transports, nodes.BrokerTLS)
	}
	if p.tls != nil {
		transports = append(transports, nodes.ControllerTLS)
	}
	if p.optional || p.listener.Protocol == "PLAINTEXT" && !p.requiresSecret() {
		transports = append(transports, nodes.Plaintext)
	}
	return transports
}

// ServerTLS implements nodes.Policy.
func (p *Policy) ServerTLS(t nodes.Transport) *tls.Config {
	switch {
	case t == nodes.ControllerTLS && p.tls != nil:
		return p.tls.Server()
	case t == nodes.BrokerTLS && p.forwardsOverBrokerTLS() && p.o.BrokerTLS() != nil:
		return p.o.BrokerTLS().Server()
	}
	return nil
}

// ClientTLS implements nodes.Policy.
func (p *Policy) ClientTLS(t nodes.Transport, to nodes.Target) *tls.Config {
	if t == nodes.BrokerTLS {
		return p.o.BrokerTLS().Client(p.o.BrokerHost(to.Node))
	}
	return p.tls.Client(to.Host)
}

// Authorize implements nodes.Policy.
func (p *Policy) Authorize(peer nodes.Peer, rules *security.Rules) (nodes.Access, string) {
	const unauthenticated = "this node serves only authenticated nodes: " + addSecret
	const notForwarded = "a forwarded principal is accepted only from an authenticated node: " + addSecret
	switch {
	case peer.Transport == nodes.SharedSecret:
		return nodes.FullAccess, ""
	case peer.Certificate != nil:
		return p.authorizeCertificate(peer, rules)
	case peer.Transport == nodes.BrokerTLS:
		return nodes.NoAccess, notForwarded
	case p.optional && p.secured:
		return nodes.MetadataAccess, notForwarded
	case p.optional:
		return nodes.FullAccess, ""
	case p.requiresSecret():
		return nodes.NoAccess, nodes.ErrPlain.Error()
	case p.listener.SASL():
		return nodes.NoAccess, unauthenticated
	case p.listener.TLS() && peer.Transport == nodes.Plaintext:
		return nodes.NoAccess, "listener " + p.listener.Name + " requires TLS: give all nodes its ssl.* settings"
	case !p.secured && !p.o.Controller && p.listener.TLS():
		// The controllers may require certificates although this broker's configuration does not. The broker must not
		// let peers bypass them.
		return nodes.CallbackAccess | nodes.ForwardAccess, unauthenticated
	case !p.secured:
		return nodes.FullAccess, ""
	case !p.o.Controller:
		return nodes.CallbackAccess, unauthenticated
	case p.declaredOpen() && p.allowsClusterAction(security.Anonymous, peer, rules):
		return nodes.MetadataAccess, notForwarded
	}
	return nodes.NoAccess, unauthenticated
}

// authorizeCertificate distinguishes nodes from clients, whose certificates often come from the same authority.
func (p *Policy) authorizeCertificate(peer nodes.Peer, rules *security.Rules) (nodes.Access, string) {
	name, err := security.DistinguishedName(peer.Certificate.RawSubject)
	if err == nil {
		name, err = p.names[peer.Transport].Name(name)
	}
	if err != nil {
		return nodes.NoAccess, "the certificate has no principal: " + err.Error()
	}
	principal := security.User(name)
	denied := fmt.Sprintf("%s is not authorized to act as a node: add it to super.users on all nodes", principal)
	switch {
	case peer.Transport == nodes.BrokerTLS:
		// On Kafka's inter-broker listener CLUSTER_ACTION does not allow acting as another principal. A super user gains nothing by that.
		if p.authorizer == nil || p.authorizer.SuperUsers[principal] {
			return nodes.ForwardAccess, "the inter-broker listener's certificates are accepted only for forwarded clients"
		}
	case p.allowsClusterAction(principal, peer, rules):
		return nodes.FullAccess, ""
	case !p.o.Controller:
		return nodes.CallbackAccess, denied // Kafka's brokers need not know the controllers' principals
	}
	return nodes.NoAccess, denied
}

// allowsClusterAction decides as Kafka's controller does: until the ACLs are loaded, only super users are authorized.
func (p *Policy) allowsClusterAction(principal security.Principal, peer nodes.Peer, rules *security.Rules) bool {
	if p.authorizer == nil || p.authorizer.SuperUsers[principal] {
		return true
	}
	return rules != nil && p.authorizer.Subject(rules, principal).Allows(peer.Address, kmsg.ACLOperationClusterAction, kmsg.ACLResourceTypeCluster, "kafka-cluster")
}
