package main

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/operations"
)

// This file lists what users of Kafka's tools, kcat and rpk type. A spelling is accepted only if it means the same here; otherwise
// the error has a hint. aliases_translate.go applies the accepted spellings, and suggestions.go the hints.

// alias describes flags or subcommands of other tools. It has a flag, an argument or a hint, or else only a check.
type alias struct {
	commands  string // separated by commas, each including its subcommands; empty: all
	spellings string // separated by spaces

	flag     string   // the flag that it stands for; the entry applies only to commands that have it
	value    string   // the flag's value, if the alias takes none
	excludes []string // other flags that contradict it

	argument bool   // its value is the command's argument
	kind     string // an argument that precedes the value
	repeats  bool   // it may name several arguments

	check func(value string) error // rejects values that mean something else here
	hint  string                   // what to type instead
}

// commandAliases are other names of top-level commands.
var commandAliases = map[string][]string{
	"acl": {"acls"}, "config": {"configs"}, "feature": {"features"}, "group": {"groups", "consumer-groups"}, "link": {"links"},
	"partition": {"partitions"}, "profile": {"profiles"}, "quota": {"quotas"}, "schema": {"schemas"}, "token": {"tokens"},
	"topic": {"topics"}, "txn": {"txns", "transactions"}, "user": {"users"},
}

// matchingTools has the built-in Kafka tool for a top-level command. Errors about flags name it.
var matchingTools = map[string]string{
	"acl": "kafka-acls", "config": "kafka-configs", "consume": "kafka-console-consumer", "feature": "kafka-features",
	"group": "kafka-consumer-groups", "produce": "kafka-console-producer", "quota": "kafka-configs", "serve": serverStartTool,
	"topic": "kafka-topics", "txn": "kafka-transactions", "user": "kafka-configs",
}

// aliases is searched in order, and only the first match applies. It never changes the meaning of a flag that a command has.
var aliases = []alias{
	// Connections
	{spellings: "--bootstrap-server --bootstrap-servers --broker-list --brokers", flag: "bootstrap", check: notBrokerIDs},
	{spellings: "--producer.config --consumer.config", flag: "command-config"},
	{spellings: "--tls-enabled", flag: "tls", value: "true"},
	{spellings: "--tls-truststore", flag: "tls-ca"},
	{spellings: "--zookeeper --authorizer-properties", hint: "there is no ZooKeeper; use -b HOST:PORT of a broker"},
	{spellings: "--bootstrap-controller", hint: "use -b HOST:PORT of a broker"},
	{commands: "topic,group,produce,consume,acl", spellings: "--config", hint: "use --command-config for client properties"},
	{commands: "bench,profile add", spellings: "--command-config --producer.config --consumer.config", hint: "use --tls-* and --sasl-*"},
	{commands: "schema", spellings: "--command-config", hint: "use --registry and --registry-*"},

	// Topics as arguments
	{commands: "topic alter,topic delete,topic describe", spellings: "--topic", argument: true, check: notTopicPattern},
	{commands: "topic create,topic delete-records,produce,consume,cluster verify,iceberg status,txn abort,txn find-hanging", spellings: "--topic", argument: true},
	{commands: "partition describe,partition elect,partition list,partition move,partition producers", spellings: "--topic", argument: true},
	{commands: "produce,consume", spellings: "-t", argument: true},
	{commands: "partition,txn abort,txn find-hanging", spellings: "--partition", hint: "use the argument TOPIC:PARTITION"},
	{commands: "txn describe,txn terminate", spellings: "--transactional-id", argument: true},

	// kafka-topics and rpk topic
	{commands: "topic create", spellings: "--replicas", flag: "replication-factor"},
	{commands: "topic create", spellings: "--topic-config -c", flag: "config"},
	{commands: "topic list", spellings: "--exclude-internal", flag: "internal", value: "false"},
	{commands: "topic list", spellings: "-i", flag: "internal", value: "true"},
	{commands: "topic delete", spellings: "--regex -r", hint: `name each topic; "streambus topic list --topic REGEX" finds them`},
	{commands: "topic delete,group delete", spellings: "--yes --force", hint: "omit it, because the command deletes without asking"},
	{commands: "topic describe", spellings: "--under-min-isr-partitions --at-min-isr-partitions", hint: `use "streambus cluster health"`},
	{commands: "topic alter", spellings: "--replica-assignment", hint: `use "streambus partition move"`},
	{commands: "topic,group", spellings: "rm remove", hint: "use delete"},
	{commands: "topic", spellings: "produce", hint: `use "streambus produce TOPIC"`},
	{commands: "topic", spellings: "consume", hint: `use "streambus consume TOPIC"`},
	{commands: "topic", spellings: "add-partitions", hint: `use "streambus topic alter TOPIC --partitions TOTAL"`},
	{commands: "topic", spellings: "alter-config", hint: `use "streambus topic alter TOPIC --config KEY=VALUE"`},
	{commands: "topic", spellings: "trim-prefix", hint: `use "streambus topic delete-records"`},

	// kafka-console-consumer, kcat -C and rpk topic consume
	{commands: "consume", spellings: "--from-beginning", flag: "offset", value: "earliest", excludes: []string{"timestamp", "since", "range", "share"}},
	{commands: "consume", spellings: "--max-messages -c", flag: "count", check: positiveCount},
	{commands: "consume", spellings: "--num", flag: "count"},
	{commands: "consume", spellings: "--partitions", flag: "partition"},
	{commands: "consume", spellings: "--read-committed", flag: "isolation-level", value: "read_committed"},
	{commands: "consume", spellings: "-G", flag: "group"},
	{commands: "consume", spellings: "-o", check: notOffset},
	{commands: "consume", spellings: "--property --formatter-property --formatter-config --formatter -K -D", hint: `use --format, such as --format '%k\t%s\n' for print.key=true`},
	{commands: "consume", spellings: "--key-deserializer --value-deserializer -s", hint: "use --key-encoding, --value-encoding, or --decode for schemas"},
	{commands: "consume", spellings: "--timeout-ms", hint: "use --until-end to stop after the last record"},
	{commands: "consume", spellings: "--include --whitelist --regex", hint: "name each topic, with --group if there are several"},
	{commands: "consume", spellings: "-J", hint: "use -o json"},
	{commands: "consume", spellings: "-C -q -u", hint: "omit it"},

	// kafka-console-producer, kcat -P and rpk topic produce
	{commands: "produce", spellings: "--compression-codec", flag: "compression"},
	{commands: "produce", spellings: "--request-required-acks", flag: "acks"},
	{commands: "produce", spellings: "--property --reader-property --reader-config", hint: "use --key-separator for parse.key=true, and --header for headers"},
	{commands: "produce", spellings: "--batch-size --max-partition-memory-bytes", hint: "use --batch-bytes, which also limits the size of a record"},
	{commands: "produce", spellings: "--tombstone", hint: "use --null"},
	{commands: "produce", spellings: "-l", hint: "use --file"},
	{commands: "produce", spellings: "-P", hint: "omit it"},

	// kafka-consumer-groups and rpk group
	{commands: "group delete,group delete-offsets,group describe,group reset-offsets", spellings: "--group", argument: true, repeats: true},
	{commands: "group delete", spellings: "--all-groups", hint: "name each group"},
	{commands: "group describe", spellings: "--verbose", hint: "use --members, or -o yaml"},
	{commands: "group list", spellings: "--states", flag: "state"},
	{commands: "group reset-offsets", spellings: "--to", hint: "use --to-earliest, --to-latest or --to-datetime"},
	{commands: "group", spellings: "seek", hint: `use "streambus group reset-offsets"`},
	{commands: "group", spellings: "offset-delete", hint: `use "streambus group delete-offsets"`},

	// kafka-configs
	{commands: "config describe", spellings: "--topic", argument: true, kind: "topic"},
	{commands: "config describe", spellings: "--broker", argument: true, kind: "broker"},
	{commands: "config describe", spellings: "--group", argument: true, kind: "group"},
	{commands: "config", spellings: "--entity-type --entity-name --topic --broker --broker-logger --group --client-metrics", hint: `use the arguments KIND NAME, as in "streambus config describe topic orders"`},
	{commands: "config", spellings: "--entity-default --broker-defaults", hint: "use the argument broker with --default"},
	{commands: "config", spellings: "--user --client --ip --user-defaults --client-defaults --ip-defaults", hint: `use "streambus quota" or "streambus user"`},
	{commands: "config,topic", spellings: "--add-config --add-config-file", hint: `use "streambus config set KIND NAME KEY=VALUE"`},
	{commands: "config", spellings: "--delete-config", hint: `use "streambus config unset KIND NAME KEY"`},
	{commands: "config", spellings: "--alter alter", hint: `use "streambus config set" or "streambus config unset"`},

	// kafka-acls and rpk security. --force is no alias of --yes: the same flags can select more ACLs here than in kafka-acls.
	{commands: "acl remove", spellings: "--force --no-confirm", hint: "check the selection with --dry-run, then use --yes"},
	{commands: "acl,user", spellings: "create", hint: "use add"},
	{commands: "acl,user", spellings: "delete", hint: "use remove"},
	{commands: "user add,user password", spellings: "--password", hint: "use --password-file, or enter it at the prompt"},

	// kafka-server-start
	{commands: "serve,config print", spellings: "--override", flag: "set"},
	{commands: "serve", spellings: "-d --daemon", hint: `use "streambus kafka-server-start -daemon FILE"`},

	// Other commands and flags of kcat and rpk
	{commands: "cluster", spellings: "info metadata status", hint: `use "streambus cluster describe"`},
	{commands: "streambus", spellings: "start server broker redpanda", hint: `use "streambus serve"`},
	{commands: "streambus", spellings: "console-producer -P", hint: `use "streambus produce TOPIC"`},
	{commands: "streambus", spellings: "console-consumer -C -G", hint: `use "streambus consume TOPIC"`},
	{commands: "streambus", spellings: "-L", hint: `use "streambus topic describe" or "streambus cluster describe"`},
	{commands: "streambus", spellings: "registry", hint: `use "streambus schema"`},
	{commands: "streambus", spellings: "security", hint: `use "streambus acl" or "streambus user"`},
	{
		commands: "topic,group,produce,consume,config,acl,cluster", spellings: "-X -F --command-property --producer-property --consumer-property",
		hint: "use the matching flag, or put Java client properties in a file for --command-config",
	},
	{commands: "topic,group,produce,consume,acl,cluster", spellings: "--user --password", hint: "use --sasl-user and --sasl-password-file"},
}

// findAlias returns the entry for a spelling at c, or nil.
func findAlias(c *cobra.Command, spelling string) *alias {
	for i := range aliases {
		if a := &aliases[i]; slices.Contains(strings.Fields(a.spellings), spelling) && a.appliesTo(c) {
			return a
		}
	}
	return nil
}

func (a *alias) appliesTo(c *cobra.Command) bool {
	if a.flag != "" && c.Flags().Lookup(a.flag) == nil {
		return false
	}
	return a.commands == "" || slices.ContainsFunc(strings.Split(a.commands, ","), func(name string) bool {
		return strings.HasPrefix(commandName(c)+" ", name+" ")
	})
}

// accepted reports whether the entry is translated, not only explained.
func (a *alias) accepted() bool { return a != nil && (a.flag != "" || a.argument) }

func addCommandAliases(root *cobra.Command) {
	for _, c := range root.Commands() {
		c.Aliases = append(c.Aliases, commandAliases[c.Name()]...)
	}
}

var brokerIDs = regexp.MustCompile(`^\d+(,\d+)*$`)

// notBrokerIDs covers kafka-reassign-partitions and kafka-log-dirs, whose --broker-list has ids.
func notBrokerIDs(value string) error {
	if brokerIDs.MatchString(value) {
		return errors.New("takes bootstrap addresses, host:port, not broker ids")
	}
	return nil
}

// notTopicPattern covers kafka-topics, whose --topic is a regular expression. With --if-exists, one would silently match nothing.
func notTopicPattern(value string) error {
	if strings.ContainsAny(value, `*+?|,()[]{}^$\`) {
		return errors.New(`takes one topic name; "streambus kafka-topics" takes a regular expression`)
	}
	return nil
}

// positiveCount covers --max-messages 0, which reads nothing, while --count 0 is unlimited.
func positiveCount(value string) error {
	if n, err := strconv.ParseInt(value, 10, 64); err != nil || n < 1 {
		return errors.New("takes a positive number; omit it for no limit")
	}
	return nil
}

// notOffset covers kcat and rpk, whose -o is the offset.
func notOffset(value string) error {
	if _, err := operations.ParseStart(value); err == nil || value == "start" || value == "stored" {
		return errors.New("is the output format; use --offset (-O) for the start position")
	}
	return nil
}
