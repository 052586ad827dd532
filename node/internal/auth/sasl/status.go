package sasl

import (
	"cmp"
	"crypto/tls"
	"errors"
	"net"
	"slices"

	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/node/internal/auth/ldap"
	"github.com/streambus/streambus/security/audit"
	"github.com/streambus/streambus/security/jwks"
)

// maxCauseBytes limits a cause, which may quote a server's response.
const maxCauseBytes = 1024

// MonitorProviders starts to probe the builders' directories until they are closed, and returns the function that reports the state of
// every directory and token issuer. Call it once, when all listeners are open. A builder may be nil.
func MonitorProviders(builders ...*Builder) func() []health.IdentityProvider {
	var sources []func() health.IdentityProvider
	for _, b := range builders {
		if b != nil {
			sources = append(sources, b.monitor()...)
		}
	}
	return func() []health.IdentityProvider {
		all := make([]health.IdentityProvider, len(sources))
		for i, state := range sources {
			all[i] = state()
		}
		return worstByName(all)
	}
}

func (b *Builder) monitor() (sources []func() health.IdentityProvider) {
	for _, d := range b.directories {
		go d.Probe()
		sources = append(sources, func() health.IdentityProvider {
			s := d.Status()
			return providerState("ldap", s.Name, s.Unavailable, s.Err)
		})
	}
	for _, i := range b.issuers {
		sources = append(sources, func() health.IdentityProvider { return b.issuerState(i.Status()) })
	}
	for _, p := range b.providers {
		sources = append(sources, func() health.IdentityProvider { return b.issuerState(p.Status()) })
	}
	return sources
}

var errNoKeys = errors.New("the issuer has no signing key")

func (b *Builder) issuerState(s jwks.Status) health.IdentityProvider {
	if s.Keys == 0 {
		s.Err = cmp.Or(s.Err, errNoKeys)
	}
	p := providerState("issuer", s.URL, s.Keys == 0, s.Err)
	p.Rule = b.rules.describe(s.URL)
	return p
}

func providerState(kind, name string, unavailable bool, err error) health.IdentityProvider {
	p := health.IdentityProvider{Kind: kind, Name: name, Unavailable: unavailable}
	if err != nil {
		p.Cause = audit.Truncate(err.Error(), maxCauseBytes)
		p.Reason = reasonOf(err)
	}
	return p
}

// reasonOf returns the value of the metrics' label reason.
func reasonOf(err error) string {
	var network net.Error
	var operation *net.OpError
	var certificate *tls.CertificateVerificationError
	switch {
	case errors.As(err, &network) && network.Timeout():
		return "timeout"
	case errors.Is(err, ldap.ErrTLS), errors.As(err, &certificate):
		return "tls"
	case errors.As(err, &operation):
		return "connection"
	case errors.Is(err, ldap.ErrServiceBind):
		return "bind"
	}
	return "response"
}

// worstByName sorts the providers, and keeps the worst state of each. Listeners with different settings have separate clients of one provider.
func worstByName(all []health.IdentityProvider) []health.IdentityProvider {
	rank := func(p health.IdentityProvider) int {
		switch {
		case p.Unavailable:
			return 0
		case p.Cause != "":
			return 1
		}
		return 2
	}
	slices.SortFunc(all, func(a, b health.IdentityProvider) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name), cmp.Compare(rank(a), rank(b)))
	})
	return slices.CompactFunc(all, func(a, b health.IdentityProvider) bool { return a.Kind == b.Kind && a.Name == b.Name })
}
