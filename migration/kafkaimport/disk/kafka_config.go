package disk

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
)

// kafkaConfig is the configuration that Kafka runs with. The same file can mean something else to StreamBus, which has other defaults and
// lacks the properties that Kafka has removed.
type kafkaConfig struct {
	set       map[string]string // static and dynamic; nil if Kafka's configuration was not given
	zooKeeper bool
	flags     []string // those of --set. A dry run also sets the defaults of rejected properties in that way
}

// readKafkaConfig takes Kafka's static properties from the file, and from the environment where the file has none. Flags and --set are
// StreamBus's alone.
func (im *importer) readKafkaConfig() (*kafkaConfig, error) {
	sources := im.o.Sources
	k := &kafkaConfig{zooKeeper: im.state.ZooKeeper, flags: sources.Set}
	file, err := config.ParseProperties(sources.File, sources.FileName)
	if err != nil {
		return k, err
	}
	set := map[string]string{}
	for _, v := range config.Variables(sources.Environ) {
		set[v.Key] = v.Value
	}
	maps.Copy(set, file)
	if len(file) == 0 && set["log.dirs"]+set["log.dir"]+set["listeners"]+set["advertised.listeners"] == "" {
		return k, nil
	}
	if im.image != nil {
		maps.Copy(set, im.image.Config(controller.BrokerConfig, ""))
		maps.Copy(set, im.image.Config(controller.BrokerConfig, strconv.Itoa(int(im.node))))
	}
	if _, err := config.ResolveClientProperties(set, lookupIn(sources.Environ), sources.ReadFile); err != nil {
		return k, err
	}
	for name, value := range set {
		set[name] = strings.TrimSpace(value)
	}
	k.set = set
	return k, nil
}

func lookupIn(environ []string) func(name string) string {
	return func(name string) string {
		for _, variable := range environ {
			if value, ok := strings.CutPrefix(variable, name+"="); ok {
				return value
			}
		}
		return ""
	}
}

// kafkaDefaults are Kafka's defaults that differ from StreamBus's in a way that a cluster would notice. Those of addresses, directories
// and the node id are objections, and kafkaimport.Differences has the limit on timestamps, the only such default that changed between Kafka
// 2.8 and 4.4.
var kafkaDefaults = []struct {
	name, value string
	applies     func(*kafkaConfig) bool
}{
	{"broker.heartbeat.interval.ms", "2000", usesKRaft},
	{"broker.session.timeout.ms", "9000", usesKRaft},
	{"sasl.oauthbearer.jwks.endpoint.refresh.ms", "3600000", func(k *kafkaConfig) bool { return k.hasSuffix("sasl.oauthbearer.jwks.endpoint.url") }},
}

func usesKRaft(k *kafkaConfig) bool { return !k.zooKeeper }

// hasSuffix reports whether a property is set, for the broker or for one of its listeners.
func (k *kafkaConfig) hasSuffix(property string) bool {
	for name, value := range k.set {
		if strings.HasSuffix(name, property) && value != "" {
			return true
		}
	}
	return false
}

// comparedElsewhere are the properties whose differences are objections.
var comparedElsewhere = slices.Concat(addressProperties, []string{"broker.id", "node.id", "log.dir", "log.dirs", "metadata.log.dir"})

// differences compares Kafka's effective values with those of c. It shows defaults and timeouts, but no other values, which may be secrets.
func (k *kafkaConfig) differences(c *config.Config) (lines []string) {
	if k.set == nil {
		return []string{"Kafka's configuration was not compared: give its server.properties"}
	}
	var defaults, replaced []string
	for _, d := range kafkaDefaults {
		if d.applies(k) && !k.hasSuffix(d.name) && c.Origin(d.name) == config.OriginDefault {
			defaults = append(defaults, fmt.Sprintf("%s=%s (here %s)", d.name, d.value, c.String(d.name)))
		}
	}
	const session = "broker.session.timeout.ms"
	if was := cmp.Or(k.set["zookeeper.session.timeout.ms"], "18000"); k.zooKeeper && c.Origin(session) == config.OriginDefault && was != c.String(session) {
		defaults = append(defaults, fmt.Sprintf("%s=%s (Kafka's zookeeper.session.timeout.ms; here %s)", session, was, c.String(session)))
	}
	if len(defaults) > 0 {
		lines = append(lines, "defaults differ; to keep Kafka's values, set: "+strings.Join(defaults, ", "))
	}
	const tokenKey = "delegation.token.secret.key"
	if k.zooKeeper && k.set["delegation.token.master.key"] != "" && !c.IsSet(tokenKey) {
		lines = append(lines, "delegation tokens are disabled, unless you rename delegation.token.master.key to "+tokenKey)
	}
	for _, e := range c.Entries() {
		overrides := e.Origin == config.OriginEnvironment || e.Origin == config.OriginFlag ||
			slices.ContainsFunc(k.flags, func(flag string) bool { return strings.HasPrefix(flag, e.Name+"=") })
		if overrides && e.Key.Meaning == config.Served && !slices.Contains(comparedElsewhere, e.Name) && k.differs(e) {
			replaced = append(replaced, e.Name)
		}
	}
	if len(replaced) > 0 {
		lines = append(lines, "flags or the environment change Kafka's values of: "+strings.Join(replaced, ", "))
	}
	return lines
}

// differs reports whether Kafka has another value than e. A hidden value counts as different only if a flag has set it.
func (k *kafkaConfig) differs(e config.Entry) bool {
	was, ok := k.set[e.Name]
	if !ok {
		was = e.Key.Default
		for _, d := range kafkaDefaults {
			if d.name == e.Name && d.applies(k) {
				was = d.value
			}
		}
	}
	if e.Key.Sensitive || strings.Contains(e.Value, "${") {
		return e.Origin != config.OriginEnvironment
	}
	return !strings.EqualFold(strings.ReplaceAll(was, " ", ""), strings.ReplaceAll(e.Value, " ", ""))
}
