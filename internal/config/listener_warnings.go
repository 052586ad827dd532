package config

import (
	"fmt"
	"net"
	"slices"
	"strings"
)

func ofTLS(property string) bool { return strings.HasPrefix(property, "ssl.") }

func ofSASL(property string) bool {
	return strings.HasPrefix(property, "sasl.") || property == "connections.max.reauth.ms"
}

// ofHTTPTokens reports whether single sign-on reads a property, even if no listener has SASL.
func ofHTTPTokens(name string) bool {
	listener, _, _ := strings.Cut(strings.TrimPrefix(name, "listener.name."), ".")
	return strings.HasPrefix(baseName(name), "sasl.oauthbearer.") && (!OfListener(name) || httpAddressKeys[listener] != "") ||
		name == "sasl.shared.user.names"
}

// readForListeners tells whether a property can have another value for one listener. The others are the same for all.
func readForListeners(property string) bool {
	return ofTLS(property) || ofSASL(property) && property != "sasl.shared.user.names" ||
		slices.Contains([]string{"gateway", "gateway.brokers", "max.connections", "max.connection.creation.rate", "principal.builder.class"}, property)
}

// withoutListener returns warnings about what is set for a listener that does not exist or never reads it, and about TLS and SASL where no
// listener has them.
func withoutListener(c *Config) []Warning {
	listeners, err := c.allListeners()
	if err != nil {
		return nil // that error is told already
	}
	if l, err := ControllerListener(c); err == nil && !slices.ContainsFunc(listeners, c.isControllerListener) {
		listeners = append(listeners, l) // brokers connect with its settings
	}
	var warnings []Warning
	listeners = append(listeners, HTTPListeners(c)...)
	for name, v := range c.values {
		if v.origin == OriginDefault || c.values["admin.oidc.issuer.url"].text != "" && ofHTTPTokens(name) {
			continue
		}
		text := ""
		if k, ok := ofListener(name); ok {
			text = whyUnread(listeners, name, k, v)
		} else if k, _ = Lookup(name); k.Meaning != Accepted {
			text = whyUnreadByAll(listeners, name)
		}
		if text != "" {
			warnings = append(warnings, Warning{Key: name, Text: fmt.Sprintf("it has no effect: %s (%s)", text, v.source)})
		}
	}
	return warnings
}

// storeTypeWarnings returns warnings about key and trust stores of a type that can't be read, such as a hardware token.
func storeTypeWarnings(c *Config) (warnings []Warning) {
	listeners, _ := c.allListeners()
	for _, l := range append(listeners, HTTPListeners(c)...) {
		view := c.Listener(l.Name)
		for _, property := range []string{"ssl.keystore.type", "ssl.truststore.type"} {
			if !l.TLS() || slices.Contains([]string{"", "JKS", "PKCS12", "PEM"}, strings.ToUpper(view.String(property))) {
				continue
			}
			w := Warning{Key: view.Name(property), Text: "it has no effect: only JKS, PKCS12 and PEM files are supported, and recognized by their content"}
			if !slices.Contains(warnings, w) {
				warnings = append(warnings, w)
			}
		}
	}
	return warnings
}

// loopbackWarnings returns a warning for each loopback listener that advertises another host. Only a proxy on this machine makes that work.
// A gateway is exempt, because it always advertises a proxy.
func loopbackWarnings(c *Config) (warnings []Warning) {
	listeners, err := c.allListeners()
	if err != nil {
		return nil // settle reports it
	}
	for _, l := range listeners {
		if l.Loopback() && !l.Gateway && !reachesLoopback(l.AdvertisedHost, l.Host) {
			warnings = append(warnings, Warning{Key: "listeners", Text: fmt.Sprintf(
				"listener %[1]s is bound to the loopback address %[2]s, but advertises the host %[3]s, so clients need a proxy to reach it: "+
					"to listen on all interfaces, use %[1]s://:%[4]d", l.Name, l.Addr(), l.AdvertisedHost, l.Port)})
		}
	}
	return warnings
}

// reachesLoopback reports whether a connection to host arrives at a listener on the loopback host bound, as far as the names tell.
func reachesLoopback(host, bound string) bool {
	isLocalhost := func(h string) bool {
		return strings.EqualFold(h, "localhost") || h == "127.0.0.1" || net.ParseIP(h).Equal(net.IPv6loopback)
	}
	return host == bound || isLocalhost(host) && isLocalhost(bound)
}

// whyUnread says why no listener reads a value that was set for one; nothing if one does.
func whyUnread(listeners []Listener, name string, k *Key, v value) string {
	own, _, _ := strings.Cut(strings.TrimPrefix(name, "listener.name."), ".")
	i := slices.IndexFunc(listeners, func(l Listener) bool { return strings.EqualFold(l.Name, own) })
	switch {
	case i < 0:
		return "no listener has that name"
	case own != strings.ToLower(own):
		return "the listener name in the prefix must be lowercase"
	case !readForListeners(k.Name):
		return k.Name + " cannot be set per listener"
	case httpAddressKeys[listeners[i].Name] != "" && !ofTLS(k.Name) && !strings.HasPrefix(k.Name, "sasl."):
		return "HTTP listeners read only ssl.* and sasl.* properties"
	case ofTLS(k.Name) && !listeners[i].TLS():
		return "the listener is " + listeners[i].Protocol + ", which has no TLS"
	case ofSASL(k.Name) && !listeners[i].SASL():
		return "the listener is " + listeners[i].Protocol + ", which has no SASL"
	case k.Meaning == Accepted && v.text != k.defaultValue().text:
		return "the setting is ignored"
	}
	return ""
}

func whyUnreadByAll(listeners []Listener, name string) string {
	switch {
	case ofTLS(name) && !slices.ContainsFunc(listeners, Listener.TLS):
		return "no listener has TLS"
	case ofSASL(name) && !slices.ContainsFunc(listeners, Listener.SASL):
		return "no listener has SASL"
	}
	return ""
}
