package compat

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

// toolGrammar describes the command lines of one tool.
//
// A template is a list of slots. A slot is "--option", "--option=value|value" or a subcommand; "/" separates alternative slots, and a
// leading "?" makes a slot optional. In a value, "~" is a space, and "@name" is the path of one of toolFiles. The first alternatives of
// a template are a valid command line.
type toolGrammar struct {
	name, class string
	templates   []string
}

const (
	resetGroup    = "--group=audit|shipping|live|modern|app|jobs|connect-workers|nobody"
	shareGroup    = "--group=jobs|mail|audit|nobody"
	resetScope    = "--topic=orders|orders:0,2|payments:1|orders:7|orders:0-1|orders:|nothing/--all-topics"
	resetScenario = "--to-earliest/--to-latest/--to-current/--to-offset=4|0|99|-3/--shift-by=1|-2|99|9223372036854775807/" +
		"--to-datetime=2020-01-03T00:00:00.000|2020-01-03T02:00:00.000+05:00|2030-01-01T00:00:00.000Z|2020-01-03|20200103|2020-01-03T00:00:00/" +
		"--by-duration=P1D|P9000D|pt15m|15m|-PT1H"
	aclResource  = "--topic=orders|*|ord|~orders/--group=audit|*/--cluster/--transactional-id=tx/--user-principal=User:bob|bob/--delegation-token=t"
	aclPrincipal = "--allow-principal=User:alice|User:bob|User:*|alice|Group:ops|User:/--deny-principal=User:eve"
	aclOperation = "--operation=Read|write|All|Describe|IdempotentWrite|DescribeConfigs|Any"
	aclPattern   = "--resource-pattern-type=literal|prefixed|PREFIXED|match|any"
	quotaEntity  = "--user=alice|bob/--user-defaults/--client=app|other/--client-defaults"
	quotaChange  = "--add-config=producer_byte_rate=7000000|consumer_byte_rate=8e6,request_percentage=900|producer_byte_rate=-1|nonsense=1/" +
		"--delete-config=producer_byte_rate|consumer_byte_rate|producer_byte_rate,"
	topicChange = "--add-config=segment.ms=5000000|cleanup.policy=[compact,delete],max.message.bytes=9000|segment.ms=5000000,|segment.ms~=~7000000|segment.ms=|segment.ms|nonsense=1/" +
		"--delete-config=max.message.bytes|segment.ms|max.message.bytes,|nonsense/--add-config-file=@topic.properties|@empty|@missing"
)

// singleNodeTools run against one node with groups and ACLs. There is no --ip, because a mistaken value would be looked up in the DNS.
var singleNodeTools = []toolGrammar{
	{"kafka-topics", "TopicCommand", []string{
		"--create --topic=fresh|orders|a.b|orders_eu|no~good ?--partitions=2|0|-1 ?--replication-factor=1|2|0 ?--if-not-exists " +
			"?--config=segment.ms=9000000|cleanup.policy=compact,delete|segment.ms|segment.ms=|nonsense=1",
		"--create --topic=fresh --replica-assignment=1,1|1|1:1|2|1,|x",
		"--delete --topic=orders|orders.*|orders,payments|pay|nothing|\"orders\"|(|orders)|(payments ?--if-exists",
		"--alter --topic=payments|orders|orders.*|[op].*|nothing --partitions=3|2|5|1 ?--replica-assignment=1,1,1|1|1,1,1,1,1 ?--if-exists",
		"--describe ?--topic=orders|o.*|nothing ?--topic-id=AAAAAAAAAAAAAAAAAAAAAA|BBBBBBBBBBBBBBBBBBBBBA|x ?--if-exists ?--exclude-internal " +
			"?--topics-with-overrides/--under-replicated-partitions/--at-min-isr-partitions/--unavailable-partitions",
		"--list ?--topic=o.*|nothing ?--exclude-internal",
	}},
	{"kafka-consumer-groups", "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", []string{
		"--reset-offsets " + resetGroup + " ?--group=shipping " + resetScope + " " + resetScenario + " --execute/--execute/--dry-run ?--export",
		"--reset-offsets --group=audit|shipping/--all-groups --topic=orders|payments:0/--all-topics " + resetScenario + " --execute",
		"--reset-offsets --all-groups " + resetScope + " " + resetScenario + " --execute/--dry-run ?--export",
		"--reset-offsets " + resetGroup + "/--all-groups --from-file=@groups.csv|@group.csv|@unknown.csv|@empty|@missing ?--all-topics --execute/--dry-run",
		"--delete " + resetGroup + "/--all-groups/--all-groups ?--group=shipping ?--timeout=20000",
		"--delete-offsets " + resetGroup + " --topic=orders|orders:0,1|payments|orders:7|nothing|nothing:0|orders:x ?--topic=payments:0",
		"--describe " + resetGroup + "/--all-groups ?--offsets/--members/--state ?--verbose",
		"--list ?--state/--state=Stable|empty,~stable|Sleepy ?--type/--type=classic|Consumer|share",
	}},
	{"kafka-configs", "ConfigCommand", []string{
		"--alter --topic=orders|payments|nothing " + topicChange + " ?--delete-config=segment.ms",
		"--alter --entity-type=topics --entity-name=orders|o.*/--entity-default " + topicChange,
		"--alter --broker=1|7/--broker-defaults --add-config=log.cleaner.threads=3|log.retention.ms=-1,message.max.bytes=3000000|node.id=3/" +
			"--delete-config=log.cleaner.threads|log.retention.ms",
		"--alter " + quotaEntity + " ?--client=app " + quotaChange,
		"--alter --entity-type=users|clients|brokers --entity-name=alice|app|1/--entity-default " + quotaChange,
		"--alter --ip-defaults --add-config=connection_creation_rate=9000|producer_byte_rate=1/--delete-config=connection_creation_rate",
		"--alter --user=alice|bob/--user-defaults --add-config=SCRAM-SHA-512=[password=secret]|SCRAM-SHA-256=[iterations=8192,password=a=b]|" +
			"SCRAM-SHA-256=[iterations=10,password=x]|SCRAM-SHA-512=[password=]|SCRAM-SHA-512=[iterations=,password=x]/" +
			"--delete-config=SCRAM-SHA-256|SCRAM-SHA-512|SCRAM-SHA-256,SCRAM-SHA-512 ?--delete-config=SCRAM-SHA-256",
		"--alter --group=audit|nobody --add-config=consumer.heartbeat.interval.ms=7000|nonsense=1/--delete-config=consumer.heartbeat.interval.ms",
		"--alter --client-metrics=sample --add-config=interval.ms=60000,metrics=[a,b]|interval.ms=1",
		"--alter --bootstrap-controller --topic=orders/--broker=1/--broker-defaults/--user=alice " +
			"--add-config=compression.type=lz4|SCRAM-SHA-512=[password=secret]|producer_byte_rate=7000000",
		"--describe --bootstrap-controller --broker=1/--broker-defaults/--topic=orders/--user=alice",
		"--alter --broker-logger=1 --add-config=nonsense=INFO",
		"--describe --topic=orders|nothing/--broker=1|7/--broker-defaults/--group=audit|nobody/--ip-defaults/" + quotaEntity,
		"--describe --entity-type=topics|users|clients|brokers|groups|client-metrics ?--entity-name=orders|alice|1/--entity-default",
	}},
	{"kafka-acls", "AclCommand", []string{
		"--add " + aclResource + " ?--topic=payments " + aclPrincipal + " ?" + aclOperation + " ?--allow-host=10.0.0.1|*/--deny-host=10.0.0.2 ?" + aclPattern,
		"--remove --force " + aclResource + " ?--cluster ?" + aclPrincipal + " ?" + aclOperation + " ?--allow-host=10.0.0.1|*/--deny-host=* ?" + aclPattern,
		"--remove --force --topic=orders --allow-principal=User:alice --operation=Read --allow-host=10.0.0.1 --deny-principal=User:eve --deny-host=*",
		"--add/--remove --force --allow-principal=User:bob|User:alice --topic=orders --producer/--consumer ?--consumer ?--group=audit ?--idempotent " +
			"?--transactional-id=tx ?--cluster ?" + aclPattern,
		"--add/--remove --force --user-principal=User:bob --delegation-token=t --allow-principal=User:alice",
		"--add/--remove --bootstrap-controller --force --topic=orders|fresh --allow-principal=User:alice ?--operation=Read",
		"--list ?--bootstrap-controller ?" + aclResource + " ?--principal=User:alice|User:eve|bob ?" + aclPattern,
	}},
	{"kafka-share-groups", "org.apache.kafka.tools.consumer.group.ShareGroupCommand", []string{
		"--reset-offsets " + shareGroup + " " + resetScope + " --to-earliest/--to-latest/--to-current/--to-offset=4|99/" +
			"--to-datetime=2020-01-03T00:00:00.000|20200103/--from-file=@group.csv|@empty --execute/--execute/--dry-run ?--export",
		"--delete " + shareGroup + "/--all-groups",
		"--delete-offsets " + shareGroup + " --topic=payments|orders|payments:0|nothing",
		"--describe " + shareGroup + "/--all-groups ?--offsets/--members/--state ?--verbose",
		"--list ?--state/--state=empty|Sleepy",
	}},
	{"kafka-groups", "GroupsCommand", []string{"--list ?--group-type=classic|Share|other/--protocol=consumer|connect/--consumer/--share/--streams"}},
	{"kafka-streams-application-reset", "StreamsResetter", []string{
		"--application-id=app|audit|ap|live ?--input-topics=orders|orders,payments|orders,nothing ?--internal-topics=app-store-changelog|orders " +
			"?--to-latest/--to-offset=2|99/--shift-by=-1/--to-datetime=2020-01-03T00:00:00.000 ?--dry-run",
	}},
	{"kafka-features", "FeatureCommand", []string{
		"upgrade/downgrade --feature=share.version=0|share.version=1|group.version=9|nonsense=1|share.version/--release-version=4.0|9.9 ?--dry-run",
		"disable --feature=streams.version|nonsense ?--dry-run",
	}},
	{"kafka-delete-records", "DeleteRecordsCommand", []string{
		"--offset-json-file=@records.json|@records-end.json|@records-partly.json|@records-twice.json|@records-no-offset.json|@no-partitions.json|@empty|@missing",
	}},
	{"kafka-console-producer", "ConsoleProducer", []string{
		"--topic=orders.eu ?--sync ?--compression-codec=lz4|brotli ?--reader-property=parse.key=true|parse.headers=true ?--reader-property=key.separator=:|; " +
			"?--request-required-acks=all|1|2",
	}},
	{"kafka-console-consumer", "org.apache.kafka.tools.consumer.ConsoleConsumer", []string{
		"--topic=orders.eu --group=reader|shipping/--partition=0 --from-beginning --max-messages=2|6 --timeout-ms=15000 " +
			"?--formatter-property=print.key=true|print.offset=true|print.timestamp=true ?--isolation-level=read_committed",
	}},
	{"kafka-get-offsets", "GetOffsetShell", []string{
		"?--topic=orders|o.*|nothing ?--partitions=0|0,2|7|x --exclude-internal-topics ?--time=earliest|-1|max-timestamp|1578009600000|soon",
		"--topic-partitions=orders:0-2,payments|o.*:1-|orders:-1|orders:x ?--time=-2",
	}},
}

// threeNodeTools run against replicated topics.
var threeNodeTools = []toolGrammar{
	{"kafka-reassign-partitions", "org.apache.kafka.tools.reassign.ReassignPartitionsCommand", []string{
		"--execute --reassignment-json-file=" + planFiles + " ?--throttle=80000000|-1 ?--additional ?--disallow-replication-factor-change " +
			"?--replica-alter-log-dirs-throttle=70000000 ?--timeout=20000",
		"--verify/--cancel --reassignment-json-file=" + planFiles + " ?--preserve-throttles",
		"--list",
	}},
	{"kafka-leader-election", "LeaderElectionCommand", []string{
		"--election-type=preferred|PREFERRED|unclean|any --topic=orders|payments|nothing --partition=1|0|7",
		"--election-type=preferred|unclean --path-to-json-file=@plan.json|@plan-partly.json|@no-partitions.json|@empty|@missing/--all-topic-partitions",
	}},
	{"kafka-topics", "TopicCommand", []string{
		"--create --topic=fresh --replica-assignment=1:2,3:1|3|1:2,3|1:9|1:~2",
		"--alter --topic=payments|orders --partitions=2|4 --replica-assignment=1:3,2:1|1:2,2:3,3:1,2:1|1,2|2:1",
	}},
}

const planFiles = "@plan.json|@plan-shrink.json|@plan-partly.json|@plan-unknown-broker.json|@records.json|@no-partitions.json|@empty|@missing"

// toolFiles are the input files of the command lines.
var toolFiles = map[string]string{
	"empty":                    "",
	"topic.properties":         "segment.ms=6000000\ncleanup.policy=compact,delete\n",
	"group.csv":                "orders,0,1\npayments,1,99\n",
	"groups.csv":               "audit,orders,0,4\nshipping,orders,1,2\nlive,orders,0,5\napp,orders,0,0\n",
	"unknown.csv":              "audit,orders,0,4\naudit,orders,9,4\n",
	"no-partitions.json":       `{"version":1,"partitions":[]}`,
	"records.json":             `{"version":1,"partitions":[{"topic":"orders","partition":0,"offset":3},{"topic":"payments","partition":1,"offset":1}]}`,
	"records-end.json":         `{"partitions":[{"topic":"orders","partition":2,"offset":-1}]}`,
	"records-partly.json":      `{"partitions":[{"topic":"orders","partition":0,"offset":2},{"topic":"orders","partition":1,"offset":99}]}`,
	"records-twice.json":       `{"partitions":[{"topic":"orders","partition":0,"offset":2},{"topic":"orders","partition":0,"offset":3}]}`,
	"records-no-offset.json":   `{"partitions":[{"topic":"orders","partition":0,"offset":2},{"topic":"orders","partition":1}]}`,
	"plan.json":                `{"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[1,3]},{"topic":"orders","partition":1,"replicas":[3,2]}]}`,
	"plan-shrink.json":         `{"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[1]},{"topic":"payments","partition":0,"replicas":[1,2]}]}`,
	"plan-partly.json":         `{"version":1,"partitions":[{"topic":"payments","partition":0,"replicas":[1,2]},{"topic":"orders","partition":7,"replicas":[1,2]}]}`,
	"plan-unknown-broker.json": `{"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[1,9]}]}`,
}

// toolArgument is a subcommand, or an option with or without a value.
type toolArgument struct {
	name  string
	value *string
}

// toolLine is a command line without the options that connect to a cluster.
type toolLine struct {
	tool      *toolGrammar
	arguments []toolArgument
}

func (l toolLine) String() string {
	words := []string{l.tool.name}
	for _, a := range l.arguments {
		words = append(words, a.name)
		if a.value != nil {
			words = append(words, strconv.Quote(*a.value))
		}
	}
	return strings.Join(words, " ")
}

// expand fills the slots of a template. choose returns a number below n; an optional slot is filled if choose(2) is 0.
func expand(template string, choose func(n int) int) []toolArgument {
	var arguments []toolArgument
	for slot := range strings.FieldsSeq(template) {
		slot, optional := strings.CutPrefix(slot, "?")
		if optional && choose(2) != 0 {
			continue
		}
		alternatives := strings.Split(slot, "/")
		name, values, hasValue := strings.Cut(alternatives[choose(len(alternatives))], "=")
		a := toolArgument{name: name}
		if hasValue {
			list := strings.Split(values, "|")
			a.value = new(strings.ReplaceAll(list[choose(len(list))], "~", " "))
		}
		arguments = append(arguments, a)
	}
	return arguments
}

// generateLine returns the command line of a seed. A third of the lines get one of an operator's mistakes.
func generateLine(tools []toolGrammar, seed uint64) toolLine {
	random := rand.New(rand.NewPCG(seed, 0))
	choose := func(n int) int { // favors the first alternative, which is valid
		if n > 2 && random.IntN(4) == 0 {
			return 0
		}
		return random.IntN(n)
	}
	var weighted []*toolGrammar
	for i := range tools {
		weighted = append(weighted, slices.Repeat([]*toolGrammar{&tools[i]}, len(tools[i].templates))...)
	}
	tool := weighted[random.IntN(len(weighted))]
	template := func() string { return tool.templates[random.IntN(len(tool.templates))] }
	arguments := expand(template(), choose)
	if len(arguments) == 0 || random.IntN(3) != 0 {
		return toolLine{tool, arguments}
	}
	i := random.IntN(len(arguments))
	switch mistake := random.IntN(6); {
	case mistake == 0:
		arguments = slices.Delete(arguments, i, i+1)
	case mistake == 1:
		arguments = append(arguments, arguments[i])
	case mistake == 2 || arguments[i].value == nil:
		if other := expand(template(), choose); len(other) > 0 {
			arguments = append(arguments, other[random.IntN(len(other))])
		}
	case mistake == 3: // an unset variable without quotes
		arguments[i].value = nil
	case mistake == 4:
		arguments[i].value = new([]string{"", " "}[random.IntN(2)])
	default:
		arguments[i].value = new(*arguments[i].value + []string{" ", ","}[random.IntN(2)])
	}
	return toolLine{tool, arguments}
}

// blankLines gives each option of each template an empty and a blank value, in an otherwise valid line.
func blankLines(tools []toolGrammar) []toolLine {
	var lines []toolLine
	seen := map[string]bool{}
	for t := range tools {
		for _, template := range tools[t].templates {
			for _, arguments := range linesPerOption(template) {
				for i, a := range arguments {
					for _, blank := range []string{"", " "} {
						key := template + a.name + "=" + blank
						if a.value == nil || seen[key] {
							continue
						}
						seen[key] = true
						line := toolLine{&tools[t], slices.Clone(arguments)}
						line.arguments[i].value = &blank
						lines = append(lines, line)
					}
				}
			}
		}
	}
	return lines
}

// linesPerOption returns, for each alternative of each slot, the line of that alternative and the first ones of the required slots.
func linesPerOption(template string) [][]toolArgument {
	first := func(int) int { return 0 }
	slots := strings.Fields(template)
	var lines [][]toolArgument
	for i, slot := range slots {
		for alternative := range strings.SplitSeq(strings.TrimPrefix(slot, "?"), "/") {
			chosen := slices.Clone(slots)
			chosen[i] = alternative
			chosen = slices.DeleteFunc(chosen, func(s string) bool { return s[0] == '?' })
			lines = append(lines, expand(strings.Join(chosen, " "), first))
		}
	}
	return lines
}
