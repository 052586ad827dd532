package config

import (
	"fmt"
	"slices"
)

// MaxGatewayBrokers is the max of gateway.brokers.
const MaxGatewayBrokers = 256

// markGateways notes which listeners are gateways. given are the addresses of advertised.listeners. A gateway must be among them: an address
// that a node finds by itself is its own, not the cluster's.
func markGateways(c *Config, listeners, given []Listener) error {
	for i := range listeners {
		l, v := &listeners[i], c.Listener(listeners[i].Name)
		switch l.Gateway = v.Bool("gateway"); {
		case !l.Gateway && v.Own("gateway.brokers"):
			return v.Error("gateway.brokers", "the listener is not a gateway")
		case !l.Gateway:
		case !v.Own("gateway"):
			return v.Error("gateway", "it must be set for one listener, as listener.name.NAME.gateway")
		case c.isControllerListener(*l):
			return v.Error("gateway", "a controller listener can't be a gateway")
		case !slices.ContainsFunc(given, func(g Listener) bool { return c.advertises(g, listeners) == i && g.Host != "" && g.Port != 0 }):
			return v.Error("gateway", fmt.Sprintf(
				"a gateway requires a single address for all nodes: add it to advertised.listeners, like %s://kafka.example.com:9092", l.Name))
		}
	}
	return nil
}

// betweenBrokers returns the name of a listener, if brokers can reach each other by it.
func betweenBrokers(c *Config, name string) (string, error) {
	if v := c.Listener(name); v.Bool("gateway") {
		return "", v.Error("gateway", "brokers can't reach each other through a gateway: add another listener, and name it in inter.broker.listener.name")
	}
	return name, nil
}
