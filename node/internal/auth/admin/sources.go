package admin

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/node/internal/auth/ldap"
	"github.com/streambus/streambus/node/internal/auth/oidc"
	"github.com/streambus/streambus/security"
)

// Sources are the listeners from which an HTTP listener takes its users.
type Sources struct {
	// Own is the HTTP listener itself, and View its configuration. If it has SASL mechanisms, only those are used.
	Own  *broker.ListenerOptions
	View config.View
	// Clients are the node's Kafka listeners for clients.
	Clients []*broker.ListenerOptions
	// InterBroker is the listener reserved for brokers, or nil. Its users are not accepted.
	InterBroker *broker.ListenerOptions
	// ControllerTLS reports that the general ssl.* properties may be meant for the certificates of nodes.
	ControllerTLS bool
	// Scram are the cluster's SCRAM mechanisms. They are accepted even if no listener offers them, unless InterBroker uses SCRAM.
	Scram []broker.LoginMechanism
	// BrokersMayUseScram replaces InterBroker on a dedicated controller, and is nil on other nodes.
	BrokersMayUseScram func() bool
	// Tokens is the only verifier of bearer tokens from the console's issuer. It may be nil.
	Tokens *oidc.Verifier
	// NoPasswords rejects all passwords, and the sessions that other nodes have begun with one.
	NoPasswords bool
}

// The mechanisms of sessions that are not SASL mechanisms. Nodes of releases without groups do not offer them, and so
// reject these sessions.
const (
	oidcMechanism = "OIDC"
	ldapMechanism = "LDAP"
)

func isScram(m broker.LoginMechanism) bool {
	_, ok := security.ScramMechanismNamed(m.Name)
	return ok
}

// mechanisms returns the accepted mechanisms. A SCRAM mechanism appears once, since its users are the same on all listeners.
func (s *Sources) mechanisms() []broker.LoginMechanism {
	if len(s.Own.Login) > 0 {
		return s.Own.Login
	}
	var all []broker.LoginMechanism
	if !s.scramReserved() {
		all = slices.Clone(s.Scram)
	}
	for _, l := range s.Clients {
		for _, m := range l.Login {
			if !isScram(m) || !hasMechanism(all, m.Name) {
				all = append(all, m)
			}
		}
	}
	return all
}

// scramReserved reports whether SCRAM users may be meant for the inter-broker listener only.
func (s *Sources) scramReserved() bool {
	if s.BrokersMayUseScram != nil {
		return s.BrokersMayUseScram()
	}
	return s.InterBroker != nil && slices.ContainsFunc(s.InterBroker.Login, isScram)
}

func hasMechanism(list []broker.LoginMechanism, name string) bool {
	return slices.ContainsFunc(list, func(m broker.LoginMechanism) bool { return m.Name == name })
}

func (s *Sources) offers(mechanism string) bool {
	switch {
	case mechanism == oidcMechanism:
		return s.Tokens != nil
	case s.NoPasswords:
		return false
	case mechanism == ldapMechanism:
		return s.anyDirectory() != nil
	}
	return hasMechanism(s.mechanisms(), mechanism)
}

// hasScramUser reports whether a name is that of an accepted SCRAM user or delegation token.
func (s *Sources) hasScramUser(name string) bool {
	return !s.NoPasswords && slices.ContainsFunc(s.mechanisms(), func(m broker.LoginMechanism) bool {
		scram, ok := m.Begin().(*security.Scram)
		return ok && scram.Knows(name)
	})
}

// anyDirectory returns the LDAP directory of an accepted mechanism, or nil.
func (s *Sources) anyDirectory() *ldap.Directory {
	for _, m := range s.mechanisms() {
		if m.Name != security.PlainMechanism {
			continue
		}
		if plain, ok := m.Begin().(interface{ Directory() *ldap.Directory }); ok && plain.Directory() != nil {
			return plain.Directory()
		}
	}
	return nil
}

// verifiedLogin is a login and the mechanism that accepted it.
type verifiedLogin struct {
	login     *security.Login
	mechanism string
}

const wrongPassword = "wrong user or password"

// verifyPassword accepts users of PLAIN, LDAP and SCRAM, and the ID and HMAC of a delegation token.
func (s *Sources) verifyPassword(now time.Time, user, password string) (verifiedLogin, error) {
	failure := &security.LoginError{Reason: wrongPassword, ForClient: wrongPassword}
	var unavailable error
	var knownToScram bool
	mechanisms := s.mechanisms()
	if len(mechanisms) == 0 {
		failure.ForClient += ": this listener has no users; set listener.name.admin.sasl.enabled.mechanisms (or listener.name.rest.*)"
	}
	for _, m := range mechanisms {
		if m.Name != security.PlainMechanism && !isScram(m) {
			continue
		}
		var login *security.Login
		if m.Name == security.PlainMechanism {
			var err error
			_, login, err = m.Begin().Step(now, []byte("\x00"+user+"\x00"+password)) // another mechanism may know the user
			if rejected, ok := errors.AsType[*security.LoginError](err); ok && rejected.User != "" {
				failure.User = user
			}
			if errors.Is(err, ldap.ErrRejected) && !knownToScram {
				failure.Reason = err.Error()
			}
			if errors.Is(err, security.ErrProviderUnavailable) {
				unavailable = err
			}
		} else if scram, ok := m.Begin().(*security.Scram); ok && scram.Knows(user) {
			failure.User = user
			knownToScram = true
			login = scram.VerifyPassword(user, config.NewSecret(password))
		}
		if login != nil && login.Check(now) == nil {
			if _, fromDirectory := login.Credential.(renewable); fromDirectory {
				return verifiedLogin{login, ldapMechanism}, nil
			}
			return verifiedLogin{login, m.Name}, nil
		}
	}
	switch {
	case unavailable == nil:
		return verifiedLogin{}, failure
	case failure.User != "": // the name is that of a local user too
		return verifiedLogin{}, fmt.Errorf("%w; %w", unavailable, failure)
	}
	return verifiedLogin{}, unavailable
}

func requestsCertificates(l *broker.ListenerOptions) bool {
	return l != nil && l.TLS != nil && l.TLS.Server().ClientAuth != tls.NoClientCert
}

// verifyCertificate maps a certificate to the principal that it has on the client listeners, so that the same ACLs
// apply. If none of them accepts that certificate, the HTTP listener's own trust store decides, unless it may be
// inherited from settings for other listeners.
func (s *Sources) verifyCertificate(now time.Time, chain []*x509.Certificate, listener string) (*security.Login, error) {
	const rules = "ssl.principal.mapping.rules"
	valid := allOf{s.Own.TLS.Credential(chain)}
	var mappings []*broker.ListenerOptions
	for _, l := range s.Clients {
		if !requestsCertificates(l) || len(l.Login) > 0 {
			continue
		}
		if trusted := l.TLS.Credential(chain); trusted.Check(now) == nil {
			valid = append(valid, trusted)
			mappings = append(mappings, l)
		}
	}
	if len(mappings) == 0 && !s.hasOwnTrust() {
		return nil, fmt.Errorf("no client listener accepts this certificate: use a password or token, or set listener.name.%s.ssl.truststore.location", listener)
	}
	if len(mappings) == 0 || s.View.Own(rules) {
		mappings = []*broker.ListenerOptions{s.Own}
	}
	login := &security.Login{Credential: &valid}
	for i, l := range mappings {
		principal, err := l.PrincipalOf(chain[0])
		if err != nil {
			return nil, err
		}
		if i > 0 && principal != login.Principal {
			return nil, fmt.Errorf("client listeners map this certificate to both %s and %s: set listener.name.%s.%s", login.Principal, principal, listener, rules)
		}
		login.Principal = principal
	}
	return login, nil
}

// hasOwnTrust reports whether the trust store of the HTTP listener is meant for its users: it is set for it, or serves no other listener.
func (s *Sources) hasOwnTrust() bool {
	if s.View.Own("ssl.truststore.location") || s.View.Own("ssl.truststore.certificates") {
		return true
	}
	return !s.ControllerTLS && !requestsCertificates(s.InterBroker) && !slices.ContainsFunc(s.Clients, requestsCertificates)
}

// allOf is valid while all of its credentials are.
type allOf []security.Credential

// Check implements security.Credential.
func (all *allOf) Check(now time.Time) error {
	for _, c := range *all {
		if err := c.Check(now); err != nil {
			return err
		}
	}
	return nil
}
