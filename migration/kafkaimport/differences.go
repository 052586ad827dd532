package kafkaimport

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/security"
)

// Source describes a Kafka cluster that is about to be replaced. Any field may be empty.
type Source struct {
	Broker   map[string]string            // the broker configs that are not defaults, static and dynamic
	Topics   map[string]map[string]string // the configs of each topic
	ACLs     []security.ACL
	SyncTime time.Duration // of the disk that StreamBus will use; 0 if it was not measured
	// BeforeKafka4 is set for a cluster that may rely on the defaults of Kafka 3. zookeeper.connect in Broker implies it.
	BeforeKafka4 bool
}

// Differences returns a line for each difference from Kafka that this cluster would notice under the configuration c. The lines have the
// names of properties, but never their values, which may be secrets.
func Differences(s Source, c *config.Config) []string {
	found := differences{}
	for name := range s.Broker {
		found.addBrokerConfig(name, s.Broker[name])
	}
	for topic, configs := range s.Topics {
		for name, value := range configs {
			found.addTopicConfig(topic, name, value)
		}
	}
	for i := range s.ACLs {
		found.addACL(&s.ACLs[i])
	}
	const ahead = "log.message.timestamp.after.max.ms"
	if (s.BeforeKafka4 || s.Broker["zookeeper.connect"] != "") && c.Origin(ahead) == config.OriginDefault && s.Broker[ahead] == "" {
		found.add("as in Kafka 4, records with timestamps more than an hour ahead are rejected, unless you raise the limit", ahead)
	}
	lines := []string{syncDifference(s.SyncTime, c.String("log.flush.policy"))}
	for _, text := range slices.Sorted(maps.Keys(found)) {
		lines = append(lines, text+": "+summarize(found[text]))
	}
	return append(lines, "there is no JMX: move dashboards and alerts to the Prometheus metrics of the admin listener")
}

// slowSync is the sync time from which clients that wait for each acknowledgement become noticeably slower.
const slowSync = time.Millisecond

func syncDifference(took time.Duration, policy string) string {
	text := fmt.Sprintf("the disk's sync time is %.2f ms", took.Seconds()*1000)
	if took == 0 {
		text = "the disk's sync time was not measured"
	}
	switch {
	case policy == "adaptive":
		return text + ". Unlike in Kafka, transactions wait for syncs, as do partitions whose ISR spans fewer than three racks"
	case policy != "always":
		return text + ". As in Kafka, acknowledgements do not wait for syncs (log.flush.policy=" + policy + ")"
	}
	text += ". Unlike in Kafka, each acknowledgement and offset commit waits for a sync"
	if took >= slowSync {
		text += fmt.Sprintf(", so a client that waits for each one completes at most %.0f per second: batch more, or choose another log.flush.policy", 1/took.Seconds())
	}
	return text
}

// differences has the names that each difference applies to.
type differences map[string][]string

func (d differences) add(text, name string) { d[text] = append(d[text], name) }

const timestampLimits = "the limit on timestamp differences is ignored, as in Kafka 4; set message.timestamp.before.max.ms and message.timestamp.after.max.ms"

func (d differences) addBrokerConfig(name, value string) {
	key, known := config.LookupDynamic(name)
	switch {
	case strings.HasPrefix(name, "zookeeper."):
		d.add("tools that read ZooKeeper must use the Kafka protocol instead", "zookeeper.*")
	case name == "log.message.timestamp.difference.max.ms":
		d.add(timestampLimits, name)
	case strings.HasSuffix(name, "sasl.enabled.mechanisms"):
		d.add("a connection is closed when its password changes or its Kerberos ticket expires", name)
	case !known || key.Meaning == config.Accepted && value != key.Default:
		d.add("these broker properties have no effect", name)
	}
}

func (d differences) addTopicConfig(topic, name, value string) {
	key, known := config.LookupTopic(name)
	switch {
	case name == "message.timestamp.difference.max.ms":
		d.add(timestampLimits, "topic "+topic)
	case !known || value == key.Default:
	case key.Meaning == config.Accepted:
		d.add("these topic configs have no effect", name)
	}
}

func (d differences) addACL(a *security.ACL) {
	if strings.HasPrefix(a.Principal, security.GroupType+":") {
		d.add("ACLs for groups apply to the groups in tokens and LDAP, without a plugin", a.Principal)
	}
	if strings.Contains(a.Host, "::") || strings.Contains(a.Host, "/") {
		d.add("ACL hosts match as addresses and ranges, where Kafka may have compared text; review them", a.Host)
	}
}

func summarize(names []string) string {
	const shown = 30
	names = union(names, nil)
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}
