package nodes

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/streambus/streambus/security"
)

// Transport is how a connection between two cluster listeners is secured.
type Transport int

// Transports.
const (
	Plaintext     Transport = iota
	SharedSecret            // Channel
	ControllerTLS           // TLS with the settings of the controller listener
	BrokerTLS               // TLS with the settings of the inter-broker listener, for forwarded clients only
)

// protocols are the ALPN names that select a transport. A TLS handshake without one of them selects SharedSecret.
var protocols = map[Transport]string{ControllerTLS: "streambus-controller", BrokerTLS: "streambus-broker"}

// TransportOf returns the transport that a node requests with a TLS handshake.
func TransportOf(hello *tls.ClientHelloInfo) Transport {
	for transport, name := range protocols {
		if slices.Contains(hello.SupportedProtos, name) {
			return transport
		}
	}
	return SharedSecret
}

// Access is the set of things that a peer may do on the cluster listener.
type Access uint8

// Kinds of access.
const (
	// CallbackAccess allows liveness probes, and raft once the active controller has confirmed that it opened the connection.
	CallbackAccess Access = 1 << iota
	// MetadataAccess allows reading and changing the metadata, as on Kafka's controller listener.
	MetadataAccess
	// ForwardAccess allows requests in the name of any principal.
	ForwardAccess

	NoAccess   Access = 0
	FullAccess        = MetadataAccess | ForwardAccess
)

// Peer is the other end of an accepted connection.
type Peer struct {
	Transport   Transport
	Address     netip.Addr
	Certificate *x509.Certificate // verified; nil if the peer has presented none
}

// Authenticated reports whether the peer has proved the secret or presented a trusted certificate.
func (p Peer) Authenticated() bool { return p.Transport == SharedSecret || p.Certificate != nil }

// Policy decides how a node connects to other nodes, and what they may do on its cluster listener.
type Policy interface {
	// Transports returns the transports to try for an outgoing connection, in order. forward: it is for a forwarded client.
	Transports(forward bool) []Transport
	// ServerTLS returns the configuration of ControllerTLS or BrokerTLS, or nil if this node does not accept the transport.
	ServerTLS(t Transport) *tls.Config
	// ClientTLS returns the configuration of such a transport, which Transports has returned.
	ClientTLS(t Transport, to Target) *tls.Config
	// Authorize returns a peer's access and, unless that is FullAccess, the reason. rules is nil until the metadata is loaded.
	Authorize(p Peer, rules *security.Rules) (access Access, reason string)
}

// Target is the destination of an outgoing connection.
type Target struct {
	Host    string
	Forward bool  // the connection is for a forwarded client
	Node    int32 // valid if Forward is set
}

// Gate authenticates the connections of a cluster listener in both directions. The zero Gate speaks plaintext and trusts every peer.
type Gate struct {
	Channel *Channel // nil: the node has no secret
	Policy  Policy   // nil: Channel alone decides
}

// Accept performs the handshake that the peer begins. The caller sets deadlines, and calls Authorize next.
func (g Gate) Accept(conn net.Conn) (net.Conn, Peer, error) {
	var peer Peer
	if address, err := netip.ParseAddrPort(conn.RemoteAddr().String()); err == nil {
		peer.Address = address.Addr().Unmap().WithZone("")
	}
	if !g.acceptsTLS() {
		return conn, peer, nil
	}
	conn, isTLS, err := peekTLS(conn)
	if err != nil || !isTLS {
		return conn, peer, err
	}
	t := tls.Server(conn, &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		peer.Transport = TransportOf(hello)
		return g.serverTLS(peer.Transport)
	}})
	if err := t.Handshake(); err != nil {
		return nil, peer, fmt.Errorf("a TLS handshake failed: %w", err)
	}
	if peer.Transport == SharedSecret {
		return t, peer, g.Channel.verifyCaller(t)
	}
	if chains := t.ConnectionState().VerifiedChains; len(chains) > 0 {
		peer.Certificate = chains[0][0]
	}
	return t, peer, nil
}

func (g Gate) acceptsTLS() bool {
	return g.Channel != nil || g.Policy != nil && (g.Policy.ServerTLS(ControllerTLS) != nil || g.Policy.ServerTLS(BrokerTLS) != nil)
}

func (g Gate) serverTLS(t Transport) (*tls.Config, error) {
	if t == SharedSecret {
		if g.Channel == nil {
			return nil, errors.New("this node has no cluster.secret.file")
		}
		return g.Channel.config, nil
	}
	if g.Policy != nil {
		if c := g.Policy.ServerTLS(t); c != nil {
			return withProtocol(c, t), nil
		}
	}
	return nil, errNoCertificates
}

var errNoCertificates = errors.New("only one of the two nodes uses certificates on the cluster listener")

func withProtocol(c *tls.Config, t Transport) *tls.Config {
	c = c.Clone()
	c.NextProtos = []string{protocols[t]}
	c.SessionTicketsDisabled = true
	return c
}

// Authorize is Policy.Authorize.
func (g Gate) Authorize(p Peer, rules *security.Rules) (access Access, reason string) {
	switch {
	case g.Policy != nil:
		return g.Policy.Authorize(p, rules)
	case p.Transport == SharedSecret || g.Channel == nil || g.Channel.optional:
		return FullAccess, ""
	}
	return NoAccess, ErrPlain.Error()
}

func (g Gate) transports(forward bool) []Transport {
	switch {
	case g.Policy != nil:
		return g.Policy.Transports(forward)
	case g.Channel == nil:
		return []Transport{Plaintext}
	case g.Channel.optional:
		return []Transport{SharedSecret, Plaintext}
	}
	return []Transport{SharedSecret}
}

// ErrHandshake wraps the errors of Connect that are not those of dial.
var ErrHandshake = errors.New("handshake between nodes failed")

// Connect returns a connection over the first transport whose handshake succeeds. It calls dial for each attempt. A peer with a different
// secret is not tried again, unless the secret is optional.
func (g Gate) Connect(to Target, dial func() (net.Conn, error)) (net.Conn, error) {
	failure := errors.New("this node has no cluster.secret.file")
	for _, transport := range g.transports(to.Forward) {
		conn, err := dial()
		if err != nil {
			return nil, err
		}
		secured, err := g.handshake(conn, transport, to)
		if err == nil {
			return secured, nil
		}
		_ = conn.Close()
		if failure = err; errors.Is(err, ErrSecret) && !g.Channel.optional {
			break
		}
	}
	return nil, fmt.Errorf("%w: %w", ErrHandshake, failure)
}

func (g Gate) handshake(conn net.Conn, transport Transport, to Target) (net.Conn, error) {
	switch transport {
	case Plaintext:
		return conn, nil
	case SharedSecret:
		return g.Channel.Call(conn)
	}
	t := tls.Client(conn, withProtocol(g.Policy.ClientTLS(transport, to), transport))
	if err := t.Handshake(); err != nil {
		return nil, err
	}
	if t.ConnectionState().NegotiatedProtocol != protocols[transport] {
		return nil, errNoCertificates // an earlier release has taken this node for one of Kafka's tools
	}
	return t, nil
}
