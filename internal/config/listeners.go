package config

import (
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Listener is one address that clients, brokers or other nodes connect to.
type Listener struct {
	Name     string // as in Kafka, upper case by habit; unique
	Protocol string // PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL
	Host     string // empty binds all addresses
	Port     int32  // 0 lets the system choose
	// What others are told. AdvertisedPort is 0 where Port is and nothing else was said: it is the bound port then.
	AdvertisedHost string
	AdvertisedPort int32
	Gateway        bool // the advertised address is that of all nodes
}

// Addr is what net.Listen wants.
func (l Listener) Addr() string { return net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port))) }

// Loopback tells whether only programs on this machine reach the listener.
func (l Listener) Loopback() bool { return l.Host == "localhost" || net.ParseIP(l.Host).IsLoopback() }

// TLS tells whether connections are encrypted.
func (l Listener) TLS() bool { return strings.HasSuffix(l.Protocol, "SSL") }

// SASL tells whether clients log in.
func (l Listener) SASL() bool { return strings.HasPrefix(l.Protocol, "SASL_") }

// Listeners returns the listeners for clients and brokers, in the order of the property. Controller listeners are not
// among them: see ClusterListener.
func (c *Config) Listeners() ([]Listener, error) {
	all, err := c.allListeners()
	if err != nil {
		return nil, err
	}
	own := slices.DeleteFunc(all, c.isControllerListener)
	if len(own) == 0 && slices.Contains(c.List("process.roles"), "broker") {
		return nil, c.bad("listeners", "at least one non-controller listener is required")
	}
	return own, nil
}

// ClusterListener returns the listener for other nodes: cluster.listener if it is set, else the first controller
// listener in listeners, else the default of cluster.listener, or the next port if clients are to use that one.
//
// In Kafka a broker without the controller role has no controller listener. Here the quorum must reach it, so it listens on the host
// of its inter-broker listener, at a port that the system chooses. The port may differ after each start.
func (c *Config) ClusterListener() (Listener, error) {
	if c.Origin("cluster.listener") == OriginDefault {
		all, err := c.allListeners()
		if err != nil {
			return Listener{}, err
		}
		if i := slices.IndexFunc(all, c.isControllerListener); i >= 0 {
			return all[i], nil
		}
		if !slices.Contains(c.List("process.roles"), "controller") {
			name, err := c.InterBrokerListener()
			internal := all[max(slices.IndexFunc(all, func(l Listener) bool { return l.Name == name }), 0)]
			return Listener{Name: "CLUSTER", Protocol: "PLAINTEXT", Host: internal.Host, AdvertisedHost: internal.AdvertisedHost}, err
		}
	}
	host, port, err := splitHostPort(c.String("cluster.listener"))
	if err != nil {
		return Listener{}, c.bad("cluster.listener", err.Error())
	}
	if c.Origin("cluster.listener") == OriginDefault {
		all, err := c.allListeners()
		if err != nil {
			return Listener{}, err
		}
		port = free(port, all)
	}
	l := Listener{Name: "CLUSTER", Protocol: "PLAINTEXT", Host: host, Port: port, AdvertisedHost: host, AdvertisedPort: port}
	if c.IsSet("cluster.advertised.listener") {
		l.AdvertisedHost, l.AdvertisedPort, err = splitHostPort(c.String("cluster.advertised.listener"))
		if err != nil {
			return Listener{}, c.bad("cluster.advertised.listener", err.Error())
		}
	} else if wildcard(host) {
		l.AdvertisedHost = c.hostname
	}
	return l, nil
}

// derivedClusterListener returns the effective value of an unset cluster.listener, with the origin of the listeners that decide it.
func derivedClusterListener(c *Config) value {
	v := c.get("cluster.listener")
	if l, err := c.ClusterListener(); err == nil && (l.Addr() != v.text || c.isControllerListener(l)) {
		v.text = l.Addr()
		v.origin = c.Origin("listeners")
		v.source = "derived from listeners"
	}
	return v
}

// free returns the first port from a number on that no listener for clients has: what nobody asked for gives way.
func free(port int32, taken []Listener) int32 {
	for slices.ContainsFunc(taken, func(l Listener) bool { return l.Port == port }) {
		port++
	}
	return port
}

// ControllerListener returns the name of the listener of controllers and its protocol, which the nodes of a cluster have in common.
func ControllerListener(c *Config) (Listener, error) {
	protocols, err := c.protocols()
	if err != nil {
		return Listener{}, err
	}
	l := Listener{Name: "CONTROLLER", Protocol: "PLAINTEXT"}
	if names := c.List("controller.listener.names"); len(names) > 0 {
		l.Name = names[0]
	}
	if protocol := protocols[strings.ToUpper(l.Name)]; protocol != "" {
		l.Protocol = protocol
	}
	return l, nil
}

// InterBrokerListener is the name of the listener that brokers use among themselves: inter.broker.listener.name, else the listener that is
// called like security.inter.broker.protocol, which is PLAINTEXT by default. Where neither is set and there is no such listener, it is the
// first one; Kafka does not start then. A controller without a broker has none.
func (c *Config) InterBrokerListener() (string, error) {
	listeners, err := c.Listeners()
	if err != nil {
		return "", err
	}
	if len(listeners) == 0 {
		return "", nil
	}
	const name, protocol = "inter.broker.listener.name", "security.inter.broker.protocol"
	property := name
	switch {
	case !c.IsSet(name):
		property = protocol
	case c.Origin(protocol) != OriginDefault:
		return "", c.bad(protocol, name+" is also set: set only one of them")
	}
	wanted := c.String(property)
	switch {
	case slices.ContainsFunc(listeners, func(l Listener) bool { return l.Name == wanted }):
		return betweenBrokers(c, wanted)
	case c.Origin(property) == OriginDefault:
		return betweenBrokers(c, listeners[0].Name)
	case property == protocol:
		return "", c.bad(protocol, "there is no listener of that name: set "+name+" instead")
	}
	return "", c.bad(name, "it must be the name of one of the listeners")
}

// bad makes the error about the value that a property has now.
func (c *Config) bad(key, reason string) error {
	v := c.get(key)
	if v.written != "" {
		return &Error{Key: key, Value: v.written, Reason: hiddenReason(key), Source: v.source}
	}
	return &Error{Key: key, Value: v.text, Reason: reason, Source: v.source}
}

func (c *Config) isControllerListener(l Listener) bool {
	return slices.Contains(c.List("controller.listener.names"), l.Name)
}

// allListeners parses the listeners with their protocols and advertised addresses, and checks the rules between them.
func (c *Config) allListeners() ([]Listener, error) {
	protocols, err := c.protocols()
	if err != nil {
		return nil, err
	}
	listeners, err := c.parseListeners("listeners", protocols)
	if err != nil {
		return nil, err
	}
	if len(listeners) == 0 {
		return nil, c.bad("listeners", "at least one listener is required")
	}
	if err := c.distinct(listeners); err != nil {
		return nil, err
	}
	return listeners, c.advertise(listeners, protocols)
}

// distinct refuses two listeners of one name or one port; two of one port may be IPv4 and IPv6.
func (c *Config) distinct(listeners []Listener) error {
	for i, a := range listeners {
		for _, b := range listeners[:i] {
			if a.Name == b.Name {
				return c.bad("listeners", "duplicate listener "+a.Name)
			}
			if a.Port == b.Port && a.Port != 0 && !ipv4And6(a.Host, b.Host) {
				return c.bad("listeners", fmt.Sprintf("duplicate port %d", a.Port))
			}
		}
	}
	return nil
}

func ipv4And6(a, b string) bool {
	ipA, ipB := net.ParseIP(a), net.ParseIP(b)
	return ipA != nil && ipB != nil && (ipA.To4() == nil) != (ipB.To4() == nil)
}

// advertise sets the advertised address of each listener.
func (c *Config) advertise(listeners []Listener, protocols map[string]string) error {
	var given []Listener
	if c.String("advertised.listeners") != "" {
		var err error
		if given, err = c.parseListeners("advertised.listeners", protocols); err != nil {
			return err
		}
	}
	for n, g := range given {
		if slices.ContainsFunc(given[:n], func(l Listener) bool { return l.Name == g.Name }) && g.Name != "" {
			return c.bad("advertised.listeners", "duplicate listener "+g.Name)
		}
		i := c.advertises(g, listeners)
		if i < 0 {
			if slices.Contains(c.List("controller.listener.names"), g.Name) {
				continue // Kafka's brokers advertise the quorum's controllers so; they are named elsewhere here
			}
			return c.bad("advertised.listeners", notListened(g.Name))
		}
		if wildcard(g.Host) && g.Host != "" {
			return c.bad("advertised.listeners", g.Host+" is not an address that a client can connect to")
		}
		listeners[i].AdvertisedHost, listeners[i].AdvertisedPort = g.Host, g.Port
		if g.Host == "" {
			listeners[i].AdvertisedHost = c.ownName(listeners[i])
		}
	}
	if err := markGateways(c, listeners, given); err != nil {
		return err
	}
	for i := range listeners {
		if err := c.advertiseSelf(&listeners[i]); err != nil {
			return err
		}
	}
	return nil
}

// advertises returns the index of the listener that an advertised address belongs to, or -1. An address without a name belongs to
// the only listener that is not a controller's.
func (c *Config) advertises(g Listener, listeners []Listener) int {
	place := -1
	for i, l := range listeners {
		switch {
		case l.Name == g.Name:
			return i
		case g.Name == "" && !c.isControllerListener(l):
			if place >= 0 {
				return -1
			}
			place = i
		}
	}
	return place
}

// advertiseSelf makes a listener without an advertised address advertise the address that it is bound to.
func (c *Config) advertiseSelf(l *Listener) error {
	if l.AdvertisedHost != "" {
		return nil
	}
	l.AdvertisedHost, l.AdvertisedPort = l.Host, l.Port
	switch {
	case l.Host == "" || c.isControllerListener(*l) && wildcard(l.Host):
		l.AdvertisedHost = c.ownName(*l)
	case wildcard(l.Host):
		return c.bad("listeners", fmt.Sprintf(
			"clients can't connect to %s: set advertised.listeners to a reachable address for listener %s, such as %s://myhost:%d",
			l.Host, l.Name, l.Name, l.Port))
	}
	return nil
}

// ownName is the name of this machine that a listener advertises.
func (c *Config) ownName(l Listener) string {
	if c.isControllerListener(l) {
		return c.hostname
	}
	return c.canonical()
}

func notListened(name string) string {
	if name == "" {
		return "with several listeners, each address must name its listener: NAME://host:port"
	}
	return "listener " + name + " is not in listeners"
}

func wildcard(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || ip != nil && ip.IsUnspecified()
}

var securityProtocols = []string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}

// protocols is the map from a listener's name to its protocol. Controller listeners that the default map lacks are
// PLAINTEXT, as in Kafka.
func (c *Config) protocols() (map[string]string, error) {
	const key = "listener.security.protocol.map"
	m := make(map[string]string)
	for _, pair := range splitPairs(c.String(key)) {
		name, protocol, ok := strings.Cut(pair, ":")
		name, protocol = strings.TrimSpace(name), strings.ToUpper(strings.TrimSpace(protocol))
		switch {
		case !ok || name == "":
			return nil, c.bad(key, "expected comma-separated name:protocol pairs")
		case !slices.Contains(securityProtocols, protocol):
			return nil, c.bad(key, "the protocol must be one of "+strings.Join(securityProtocols, ", "))
		}
		m[strings.ToUpper(name)] = protocol
	}
	if c.Origin(key) == OriginDefault {
		for _, name := range c.List("controller.listener.names") {
			if m[name] == "" {
				m[name] = "PLAINTEXT"
			}
		}
	}
	return m, nil
}

// listenerURL is NAME://host:port. Without NAME:// a listener is PLAINTEXT,
// and an advertised address is for the only listener there is.
var listenerURL = regexp.MustCompile(`^(?:([A-Za-z0-9_.-]+)://)?(` + hostPattern + `):(\d{1,5})$`)

func (c *Config) parseListeners(key string, protocols map[string]string) ([]Listener, error) {
	var listeners []Listener
	for _, text := range c.List(key) {
		parts := listenerURL.FindStringSubmatch(text)
		if parts == nil {
			return nil, c.bad(key, fmt.Sprintf("%q must be NAME://host:port", text))
		}
		port, _ := strconv.Atoi(parts[3])
		if port > 65535 {
			return nil, c.bad(key, fmt.Sprintf("port %d is above 65535", port))
		}
		name := strings.ToUpper(parts[1])
		if name == "" && key == "listeners" {
			name = "PLAINTEXT"
		}
		if name != "" && protocols[name] == "" {
			return nil, c.bad(key, "listener "+name+" has no protocol in listener.security.protocol.map")
		}
		listeners = append(listeners, Listener{
			Name: name, Protocol: protocols[name], Host: strings.Trim(parts[2], "[]"), Port: int32(port)})
	}
	return listeners, nil
}

func splitHostPort(s string) (string, int32, error) {
	host, portText, err := net.SplitHostPort(s)
	if err != nil {
		return "", 0, fmt.Errorf("it must be host:port")
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("its port must be between 0 and 65535")
	}
	return host, int32(port), nil
}
