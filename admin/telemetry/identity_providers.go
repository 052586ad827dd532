package telemetry

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/streambus/streambus/internal/health"
)

// WatchIdentityProviders exports the state of the node's LDAP directories and token issuers. states must list each only once.
func (m *Metrics) WatchIdentityProviders(states func() []health.IdentityProvider) {
	m.registry.MustRegister(identityProviders{states})
}

type identityProviders struct {
	states func() []health.IdentityProvider
}

var (
	providerUpDesc = desc("streambus_identity_provider_up",
		"1 if the node can verify logins of an LDAP directory or a token issuer, else 0.", "kind", "provider")
	providerFailingDesc = desc("streambus_identity_provider_failing",
		"1 while requests to an LDAP directory or a token issuer fail.", "kind", "provider", "reason")
)

// Describe implements prometheus.Collector.
func (identityProviders) Describe(ch chan<- *prometheus.Desc) {
	ch <- providerUpDesc
	ch <- providerFailingDesc
}

// Collect implements prometheus.Collector.
func (c identityProviders) Collect(ch chan<- prometheus.Metric) {
	for _, p := range c.states() {
		up := 1.0
		if p.Unavailable {
			up = 0
		}
		ch <- prometheus.MustNewConstMetric(providerUpDesc, prometheus.GaugeValue, up, p.Kind, p.Name)
		if p.Reason != "" {
			ch <- prometheus.MustNewConstMetric(providerFailingDesc, prometheus.GaugeValue, 1, p.Kind, p.Name, p.Reason)
		}
	}
}
