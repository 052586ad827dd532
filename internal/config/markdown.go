package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Markdown returns the manual page about configuration. Its reference comes from the table of properties.
func Markdown() string {
	var b strings.Builder
	b.WriteString(introduction)
	rows := slices.Concat(table, groupRows, clientMetricsRows)
	working := func(k *Key) bool { return k.Meaning != Accepted }
	ignored := func(k *Key) bool { return k.Meaning == Accepted }

	b.WriteString("\n## Supported properties\n")
	for i, t := range tasks {
		writeSection(&b, t.title, "", rows, writeEntries, func(k *Key) bool { return k.Scope == BrokerScope && working(k) && sectionOf(k, tasks) == i })
	}
	for _, s := range scopes {
		writeSection(&b, s.title, s.text, rows, writeEntries, func(k *Key) bool { return k.Scope == s.scope && working(k) })
	}

	b.WriteString("\n## Properties without effect\n\nThese Kafka properties are validated but ignored. A non-default value logs a warning at startup.\n")
	b.WriteString("Setting one on a topic or a running broker logs a warning on the broker that receives the request.\n")
	b.WriteString("Protective settings among them [prevent startup](#rejected-settings).\n")
	for i, r := range reasons {
		writeSection(&b, r.title, r.text, rows, writeNames, func(k *Key) bool { return ignored(k) && sectionOf(k, reasons) == i })
	}
	writeRefused(&b)
	return b.String()
}

const introduction = `# Configuration

StreamBus reads Apache Kafka's configuration: the same ` + "`server.properties`" + `, the same environment as Apache's container image,
the same names and values. Without any configuration it serves 127.0.0.1:9092 and keeps its data in ./data.

| source, highest precedence first | example |
|---|---|
| flag | ` + "`streambus serve --listen 0.0.0.0:9092`" + ` |
| --set | ` + "`streambus serve --set num.partitions=12`" + ` |
| environment | ` + "`KAFKA_NUM_PARTITIONS=12`" + `; ` + "`__`" + ` stands for an underscore, ` + "`___`" + ` for a dash; ` + "`CLUSTER_ID`" + ` sets cluster.id |
| file | ` + "`streambus serve --config server.properties`" + ` |

- ` + "`streambus config print --changed`" + ` shows each value that is not a default, and where it comes from.
- An invalid value prevents startup. The message names the file and line, the value, and what is allowed.
- An unknown property logs a warning that suggests the closest name.

### Change a running broker
` + "`streambus config set broker 1 log.retention.ms=86400000`" + ` changes one broker, and ` + "`--default`" + ` instead of 1 changes all brokers; Kafka's
` + "`kafka-configs`" + ` does the same. Properties marked **live** are dynamic; those marked **live, one broker** can be set only per broker. A per-broker
value overrides the cluster-wide default, and both override the static configuration. Topics inherit the broker's value unless they
override it.

### Per-listener settings
` + "`listener.name.NAME.PROPERTY`" + `, with the listener's name in lower case, sets a property for one listener: all that begin with ` + "`ssl.`" + ` or ` + "`sasl.`" + `,
` + "`gateway`" + `, ` + "`gateway.brokers`" + `, ` + "`max.connections`" + `, ` + "`max.connection.creation.rate`" + ` and ` + "`connections.max.reauth.ms`" + `. Settings for one SASL mechanism also include its name:
` + "`listener.name.NAME.MECHANISM.PROPERTY`" + `.
` + "```properties" + `
listeners=PLAINTEXT://127.0.0.1:9092,PUBLIC://broker1.example.com:9094
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,PUBLIC:SASL_SSL
listener.name.public.sasl.enabled.mechanisms=SCRAM-SHA-512
listener.name.public.ssl.keystore.location=/etc/streambus/broker1.p12
listener.name.public.ssl.keystore.password=${directory:/run/secrets:keystore}
` + "```" + `

### Files
A file may be UTF-8, UTF-16 with a byte order mark, or Latin-1, with any line endings. The syntax is that of Java's
properties: ` + "`key=value`" + `, ` + "`key: value`" + ` or ` + "`key value`" + `; a backslash at the end continues a line; ` + "`\\u00e9`" + ` is a character; ` + "`#`" + ` and ` + "`!`" + ` begin comments.

### Config providers
` + "```properties" + `
config.providers=env,file,directory
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.env.param.allowlist.pattern=RACK|ZONE
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.file.param.allowed.paths=/etc/streambus
config.providers.directory.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider

broker.rack=${env:RACK}
num.partitions=${file:/etc/streambus/defaults.properties:partitions}
ssl.keystore.password=${directory:/run/secrets:keystore}
` + "```" + `
Provider names are arbitrary, and both parameters are optional. An unresolved reference prevents startup, whereas Kafka would use
it literally. Error messages show the reference and never the value.

Dynamic broker configs may have references, too. The metadata and DescribeConfigs keep the reference; each broker resolves it with its own providers
at startup and whenever a broker config changes. An unresolved reference is rejected. Throttle rates, min.insync.replicas,
unclean.leader.election.enable, cordoned.log.dirs and StreamBus's own properties must be literal there.
`

// section is a heading with the properties below it. Of several sections in a list, the first whose pattern matches counts.
type section struct {
	title, text string
	names       *regexp.Regexp
}

// tasks are what operators want to do.
var tasks = []section{
	{"Cluster and metadata quorum", "", regexp.MustCompile(`^(node\.id|broker\.(id|rack)|process\.roles|cluster\.|controller\.)`)},
	{"Listeners", "", regexp.MustCompile(`^(listeners?|advertised|inter\.broker|admin|rest|gateway)\b`)},
	{"Topic creation", "", regexp.MustCompile(`^(auto\.create|delete\.topic|num\.partitions|default\.replication)`)},
	{"Retention and compaction", "", regexp.MustCompile(`^log\.(retention|roll|segment|clean|deletion)`)},
	{"Record validation", "", regexp.MustCompile(`^(message\.|max\.decompressed|compression|log\.message|producer\.)`)},
	{"Storage", "", regexp.MustCompile(`^(log\.(dir|flush|wal|unsealed|scrub|quarantine)|import\.|unsafe\.|metadata\.|num\.recovery|cordoned)`)},
	{"Replication and failover", "", regexp.MustCompile(`^(min\.insync|replica|num\.replica|unclean|balancer|broker\.|auto\.leader|leader\.|controlled)`)},
	{"Group and transaction coordinators", "", regexp.MustCompile(`^(group|offset|transaction|share|errors|add\.partitions)`)},
	{"Tiering", "", regexp.MustCompile(`^(remote|log\.(remote|local)|follower)`)},
	{"Backup", "", regexp.MustCompile(`^backup\.`)},
	{"Schema registry", "", regexp.MustCompile(`^schema\.registry\.`)},
	{"Authentication and encryption", "", regexp.MustCompile(`^(ssl|sasl|security|principal|delegation|authorizer|super|allow\.everyone|connections?\.(max\.reauth|failed))`)},
	{"Memory, request and connection limits", "", regexp.MustCompile(`^(node\.memory|connections|max\.|fetch|socket|queued|request|quota|client|early)`)},
	{"Config providers, logging and metrics", "", regexp.MustCompile(`^(config|log\.(level|format)|metric|kafka\.metrics|telemetry|audit|slow|trace)`)},
	{"Other", "", regexp.MustCompile(``)},
}

func sectionOf(k *Key, sections []section) int {
	return slices.IndexFunc(sections, func(s section) bool { return s.names.MatchString(k.Name) })
}

// scopes are what has properties besides brokers.
var scopes = []struct {
	scope       Scope
	title, text string
}{
	{TopicScope, "Topics", "`streambus config set topic NAME key=value`. Defaults come from the broker property shown."},
	{GroupScope, "Groups", "`streambus config set group NAME key=value`. Defaults come from the broker property shown."},
	{ClientMetricsScope, "Client metrics subscriptions", "`streambus config set client-metrics NAME key=value`."},
}

// reasons say why properties have no effect.
var reasons = []section{
	{"Java classes", "There is no Java virtual machine to load them.",
		regexp.MustCompile(`\.class(\.name|\.path)?$|reporters$|impl\.prefix$|^security\.providers`)},
	{"Security", "These configure Kerberos ticket renewal, clients, or Java security providers.",
		regexp.MustCompile(`^(ssl|sasl|security|delegation|connections\.max\.reauth|connection\.failed|early)`)},
	{"Tiered storage", "These are not implemented.",
		regexp.MustCompile(`^(remote|log\.(remote|local)|local|follower\.fetch)`)},
	{"Groups and transactions", "These are not implemented or have no equivalent.",
		regexp.MustCompile(`^(group|share|streams|consumer|errors|offset|transaction|add\.partitions|producer\.id)`)},
	{"Quotas and metrics", "These settings are not implemented. Metrics are served on admin.listener, without samples or windows.",
		regexp.MustCompile(`quota|^(metrics?|kafka\.metrics|telemetry|interval\.ms|match)`)},
	{"Other", "These configure components that StreamBus does not have, such as index files and thread pools, or are not implemented.",
		regexp.MustCompile(``)},
}

const refused = `
## Rejected settings
Security and data protection settings are rejected if they would have no effect. The broker does not start with these:

| setting | reason |
|---|---|
| an authorizer.class.name other than Kafka's own | Java classes can't be loaded. |
| a SASL listener whose only mechanism is GSSAPI, which is Kafka's default, without a keytab | Set sasl.enabled.mechanisms, or configure [Kerberos](kerberos.md). |
| ssl.engine.factory.class on a listener with TLS | Java classes can't be loaded. |
| a class of config.providers other than the three above | Java classes can't be loaded. |

A running broker rejects changes to its listeners, their security, and config.providers: restart it with the new value.

The settings below also prevent startup, with or without a listener prefix, unless they have Kafka's default or name its built-in class. To run without
one of them, or without ssl.engine.factory.class, list its name in unsafe.ignore.properties. A name without a prefix covers all listeners.

| setting | reason |
|---|---|
`

func writeRefused(b *strings.Builder) {
	b.WriteString(refused)
	for _, name := range slices.Sorted(maps.Keys(protections)) {
		fmt.Fprintf(b, "| %s | %s. |\n", name, protections[name].loss)
	}
}

// writeSection writes the properties that belong to a section, or nothing if there are none.
func writeSection(b *strings.Builder, title, text string, rows []Key, write func(*strings.Builder, []Key), belongs func(*Key) bool) {
	keys := slices.DeleteFunc(slices.Clone(rows), func(k Key) bool { return !belongs(&k) })
	if len(keys) == 0 {
		return
	}
	fmt.Fprintf(b, "\n### %s\n", title)
	if text != "" {
		fmt.Fprintf(b, "%s\n", text)
	}
	write(b, keys)
}

// writeEntries gives each property a heading, so that links and searches lead to it. A test in test/arch parses these entries.
func writeEntries(b *strings.Builder, keys []Key) {
	for _, k := range keys {
		fmt.Fprintf(b, "\n#### %s\n%s\n\nType: %s · Default: %s", k.Name, k.Doc, k.Type, k.shownDefault())
		if k.Valid != nil && k.Valid.String() != "" {
			fmt.Fprintf(b, " · Allowed: %s", k.Valid)
		}
		if k.Meaning == Own {
			b.WriteString(" · StreamBus only")
		}
		b.WriteString(k.live() + "\n")
	}
}

// writeNames lists properties without effect. A description of one sentence only says what the property does in Kafka, and is omitted.
func writeNames(b *strings.Builder, keys []Key) {
	b.WriteString("\n")
	for _, k := range keys {
		fmt.Fprintf(b, "- `%s`", k.Name)
		if k.Scope != BrokerScope {
			fmt.Fprintf(b, " (%s)", k.Scope)
		}
		if strings.Contains(k.Doc, ". ") {
			b.WriteString(": " + k.Doc)
		}
		b.WriteString("\n")
	}
}

func (k *Key) shownDefault() string {
	switch {
	case k.Scope != BrokerScope && len(k.Synonyms) > 0:
		return strings.Join(k.Synonyms, ", ")
	case slices.Contains(derivedKeys, k.Name):
		return "[derived](sizing.md#derived-defaults)"
	case k.NoDefault:
		return "none"
	case k.Default == "":
		return "empty"
	}
	return "`" + k.Default + "`"
}

// live says whether a broker property can be changed while the broker runs.
func (k *Key) live() string {
	switch {
	case k.Scope != BrokerScope || needsRestart(k):
		return ""
	case k.Update == ClusterWide:
		return " · **live**"
	case k.Update == PerBroker:
		return " · **live, one broker**"
	}
	return ""
}
