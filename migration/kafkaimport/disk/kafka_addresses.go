package disk

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
)

// addressProperties determine the addresses that a node binds and advertises.
var addressProperties = []string{"listeners", "advertised.listeners", "listener.security.protocol.map", "controller.listener.names", "process.roles"}

// checkAddresses objects to each address of Kafka that the node would not bind or advertise. Clients would lose the cluster, and the operator
// would find out after stopping Kafka.
func (im *importer) checkAddresses() {
	own, err := im.config.Listeners()
	if err != nil {
		im.object(err)
		return
	}
	var kafka []config.Listener
	remedy := ""
	if im.kafkaConfig.set != nil {
		var properties map[string]string
		properties, remedy = im.kafkaConfig.addresses()
		c, err := im.loadAddresses(properties)
		if err == nil {
			kafka, err = c.Listeners()
		}
		if err != nil {
			im.object(fmt.Errorf("cannot determine Kafka's addresses: %w: give the server.properties that Kafka ran with", err))
			return
		}
		im.compareBound(kafka, own, properties["listeners"], remedy)
		if !im.state.ZooKeeper && slices.Contains(c.List("process.roles"), "controller") {
			im.compareControllerListeners(c)
		}
	}
	var advertised []controller.Listener
	for _, l := range kafka {
		advertised = append(advertised, advertisedBy(l))
	}
	if len(im.registered) > 0 { // it also reflects Kafka's command line, and Java's idea of the host's name
		advertised = im.registered
	}
	im.compareAdvertised(advertised, own, remedy)
}

// addresses returns Kafka's addressProperties, with its default for listeners. Kafka 2 derives the missing ones from former properties, which
// Kafka 3 ignores. The directories of a Kafka with ZooKeeper do not tell its release, so the remedy covers both.
func (k *kafkaConfig) addresses() (properties map[string]string, remedy string) {
	properties = map[string]string{}
	for _, name := range addressProperties {
		if k.set[name] != "" {
			properties[name] = k.set[name]
		}
	}
	var used []string
	former := func(name, otherwise string) string {
		if !k.zooKeeper || k.set[name] == "" || strings.HasPrefix(k.set["inter.broker.protocol.version"], "3.") {
			return otherwise
		}
		if !slices.Contains(used, name) {
			used = append(used, name)
		}
		return strings.Trim(k.set[name], "[]")
	}
	if properties["listeners"] == "" {
		properties["listeners"] = "PLAINTEXT://" + net.JoinHostPort(former("host.name", ""), former("port", "9092"))
	}
	if properties["advertised.listeners"] == "" {
		host, port := former("advertised.host.name", ""), former("advertised.port", "")
		if host+port != "" {
			properties["advertised.listeners"] = "PLAINTEXT://" + net.JoinHostPort(cmp.Or(host, former("host.name", "")), cmp.Or(port, former("port", "9092")))
		}
	}
	if len(used) > 0 {
		remedy = fmt.Sprintf(" (this replaces %s; if Kafka is release 3, which ignores them, only remove them)", strings.Join(used, ", "))
	}
	return properties, remedy
}

// loadAddresses interprets Kafka's addressProperties. Once listeners is set, they mean the same to both programs.
func (im *importer) loadAddresses(properties map[string]string) (*config.Config, error) {
	sources := config.Sources{Hostname: im.o.Sources.Hostname, CanonicalName: im.o.Sources.CanonicalName}
	for _, name := range slices.Sorted(maps.Keys(properties)) {
		sources.Variables = append(sources.Variables, config.Variable{Name: "Kafka's configuration", Key: name, Value: properties[name]})
	}
	c, _, err := config.Load(sources)
	return c, err
}

// laterChange ends the objections, for an operator who wants another address.
const laterChange = ". To change an address on purpose, do so after the import"

func (im *importer) compareBound(kafka, own []config.Listener, listeners, remedy string) {
	var changes []string
	for _, was := range kafka {
		switch now, ok := findListener(own, was.Name); {
		case !ok:
			changes = append(changes, fmt.Sprintf("Kafka has the listener %s, and StreamBus would not", was.Name))
		case !sameBinding(was, now):
			changes = append(changes, fmt.Sprintf("Kafka listens on %s, and StreamBus would listen on %s", describeBinding(was), describeBinding(now)))
		case was.Protocol != now.Protocol:
			im.object(fmt.Errorf("listener %s uses %s in Kafka, and StreamBus would use %s: correct listener.security.protocol.map", was.Name, was.Protocol, now.Protocol))
		}
	}
	if len(changes) > 0 {
		im.object(fmt.Errorf("%s: set listeners=%s%s%s", strings.Join(changes, "; "), listeners, remedy, laterChange))
	}
}

func (im *importer) compareControllerListeners(kafka *config.Config) {
	was, err := kafka.ClusterListener()
	im.object(err)
	now, err := im.config.ClusterListener()
	im.object(err)
	if !slices.Contains(kafka.List("controller.listener.names"), was.Name) {
		return // the configuration names none
	}
	if !sameBinding(was, now) {
		im.object(fmt.Errorf("the controller listens on %s in Kafka, and StreamBus would listen on %s: keep Kafka's listeners, and do not set cluster.listener%s",
			describeBinding(was), describeBinding(now), laterChange))
	} else if !sameAddress(advertisedBy(was), advertisedBy(now)) {
		im.object(fmt.Errorf("the controller advertises %s in Kafka, and StreamBus would advertise %s: keep Kafka's advertised.listeners, and do not set cluster.advertised.listener%s",
			listenerURL(advertisedBy(was)), listenerURL(advertisedBy(now)), laterChange))
	}
	for _, url := range kafka.List("listeners") {
		name, _, _ := strings.Cut(strings.ToUpper(url), "://")
		if name != was.Name && slices.Contains(kafka.List("controller.listener.names"), name) {
			im.object(fmt.Errorf("StreamBus opens only the first controller listener, not %s: move its users to %s, and remove it from listeners", url, was.Name))
		}
	}
}

func (im *importer) compareAdvertised(kafka []controller.Listener, own []config.Listener, remedy string) {
	var changes, urls []string
	for _, was := range kafka {
		urls = append(urls, listenerURL(was))
		now, ok := findListener(own, was.Name)
		switch {
		case !ok && len(im.registered) > 0:
			changes = append(changes, fmt.Sprintf("Kafka advertises %s, and StreamBus would have no such listener", listenerURL(was)))
		case ok && !sameAddress(was, advertisedBy(now)):
			changes = append(changes, fmt.Sprintf("Kafka advertises %s, and StreamBus would advertise %s", listenerURL(was), listenerURL(advertisedBy(now))))
		}
	}
	if len(changes) > 0 {
		im.object(fmt.Errorf("%s: set advertised.listeners=%s%s%s", strings.Join(changes, "; "), strings.Join(urls, ","), remedy, laterChange))
	}
}

func findListener(listeners []config.Listener, name string) (config.Listener, bool) {
	i := slices.IndexFunc(listeners, func(l config.Listener) bool { return strings.EqualFold(l.Name, name) })
	if i < 0 {
		return config.Listener{}, false
	}
	return listeners[i], true
}

func advertisedBy(l config.Listener) controller.Listener {
	return controller.Listener{Name: l.Name, Host: l.AdvertisedHost, Port: l.AdvertisedPort}
}

func listenerURL(l controller.Listener) string {
	return l.Name + "://" + net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port)))
}

// sameAddress takes port 0 for any port, because the system chooses one at each start.
func sameAddress(a, b controller.Listener) bool {
	return sameHost(a.Host, b.Host) && (a.Port == b.Port || b.Port == 0)
}

func sameBinding(a, b config.Listener) bool {
	return a.Port == b.Port && (sameHost(a.Host, b.Host) || bindsAll(a) && bindsAll(b))
}

func sameHost(a, b string) bool {
	ip := net.ParseIP(a)
	return strings.EqualFold(a, b) || ip != nil && ip.Equal(net.ParseIP(b))
}

func bindsAll(l config.Listener) bool { return l.Host == "" || net.ParseIP(l.Host).IsUnspecified() }

func describeBinding(l config.Listener) string {
	if bindsAll(l) {
		return fmt.Sprintf("port %d of all interfaces", l.Port)
	}
	return l.Addr()
}
