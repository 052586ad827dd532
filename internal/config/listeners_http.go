package config

import (
	"slices"
	"strings"
)

// Names of the HTTP listeners, as in listener.name.NAME.PROPERTY.
const (
	AdminHTTP    = "admin"
	RESTHTTP     = "rest"
	RegistryHTTP = "registry"
)

// httpAddressKeys are the properties that enable the HTTP listeners.
var httpAddressKeys = map[string]string{AdminHTTP: "admin.listener", RESTHTTP: "rest.listener", RegistryHTTP: "schema.registry.listener"}

// HTTPListeners returns the names and protocols of the enabled HTTP listeners. One has TLS if it has a key store of its own, and SASL if it has
// mechanisms of its own. The mechanisms of a Kafka listener with the same name don't count.
func HTTPListeners(c *Config) []Listener {
	kafka, _ := c.allListeners() // Load reports the error
	var enabled []Listener
	for _, name := range []string{AdminHTTP, RESTHTTP, RegistryHTTP} {
		if c.String(httpAddressKeys[name]) == "" {
			continue
		}
		v := c.Listener(name)
		l := Listener{Name: name, Protocol: "PLAINTEXT"}
		if v.Own("ssl.keystore.location") || v.Own("ssl.keystore.key") {
			l.Protocol = "SSL"
		}
		if v.Own("sasl.enabled.mechanisms") && !slices.ContainsFunc(kafka, func(k Listener) bool { return strings.EqualFold(k.Name, name) }) {
			l.Protocol = "SASL_" + l.Protocol
		}
		enabled = append(enabled, l)
	}
	return enabled
}
