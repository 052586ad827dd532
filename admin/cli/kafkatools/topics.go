package kafkatools

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/admin/operations"
)

const topicCommand = "org.apache.kafka.tools.TopicCommand"

// Options that several tools have.
var (
	bootstrapOption = option{name: "bootstrap-server", value: "host:port,...", text: "Required. The bootstrap servers."}
	// bootstrapOrBrokerList also has the name that Kafka 4.0 removed.
	bootstrapOrBrokerList = option{name: bootstrapOption.name, aliases: []string{"broker-list"}, value: bootstrapOption.value, text: bootstrapOption.text}
	commandConfig         = option{name: "command-config", value: "file", text: "A properties file with client settings: security.protocol, ssl.*, sasl.*, default.api.timeout.ms."}
)

func topicsTool() *tool {
	return &tool{
		name: "kafka-topics", class: topicCommand, short: "create, list, describe, alter and delete topics",
		example: "--bootstrap-server 127.0.0.1:9092 --create --topic orders --partitions 12",
		about:   "This tool helps to create, delete, describe, or change a topic.", summary: "Create, delete, describe, or change a topic.",
		options: []option{
			bootstrapOption, commandConfig,
			{name: "list", text: "List the topics."},
			{name: "create", text: "Create a topic."},
			{name: "delete", text: "Delete topics."},
			{name: "alter", text: "Add partitions to topics. Other properties are changed by kafka-configs."},
			{name: "describe", text: "Describe topics."},
			{name: "topic", value: "name", text: "Topic name. Except with --create, a regular expression that must match the whole name."},
			{name: "topic-id", with: []string{"describe"}, value: "id", text: "The id of the topic to describe."},
			{name: "config", value: "name=value", text: "A property of the topic to create. May be repeated."},
			{name: "delete-config", value: "name", text: "No effect since Kafka 4.0."},
			{name: "partitions", value: "number", text: "Number of partitions."},
			{name: "replication-factor", value: "number", text: "Replication factor."},
			{name: "replica-assignment", value: "1:2,2:3", text: "The brokers of each partition's replicas."},
			{name: "under-replicated-partitions", text: "Describe only partitions with replicas that are not in sync."},
			{name: "unavailable-partitions", text: "Describe only partitions without an available leader."},
			{name: "under-min-isr-partitions", text: "Describe only partitions with fewer replicas in sync than min.insync.replicas."},
			{name: "at-min-isr-partitions", text: "Describe only partitions with as many replicas in sync as min.insync.replicas."},
			{name: "topics-with-overrides", text: "Describe only topics with configuration overrides."},
			{name: "if-exists", text: "Ignore topics that do not exist."},
			{name: "if-not-exists", text: "Succeed if the topic already exists."},
			{name: "exclude-internal", text: "Exclude internal topics."},
			{name: "partition-size-limit-per-response", value: "number", text: "No effect: the broker limits the size of responses."},
		},
		run: runTopics, fail: failTopics,
	}
}

// failTopics prints an error. Those of the command line itself go to standard error only.
func failTopics(c *call, err error) int {
	e := asJava(err)
	if e.class == "java.nio.file.NoSuchFileException" || !c.has("bootstrap-server") {
		fmt.Fprintf(c.Err, "%s\n%s: %s\n", e.message, e.class, e.message)
		return 1
	}
	fmt.Fprintf(c.Out, "Error while executing topic command : %s\n", operations.EscapeControl(e.message))
	c.logError(e)
	return 1
}

// topicActions are the actions, of which exactly one is required.
var topicActions = []string{"list", "describe", "create", "alter", "delete"}

// actionsExcept returns the actions that an option has no meaning for.
func actionsExcept(allowed ...string) []string {
	return slices.DeleteFunc(slices.Clone(topicActions), func(a string) bool { return slices.Contains(allowed, a) })
}

func checkTopics(c *call) error {
	if c.count(topicActions...) != 1 {
		return usageError("Command must include exactly one action: --list, --describe, --create, --alter or --delete")
	}
	if c.has("delete-config") {
		fmt.Fprintln(c.Err, "delete-config option is no longer supported and deprecated since version 4.0. The config will be fully removed in future releases.")
	}
	if c.has("partition-size-limit-per-response") {
		c.warn(topicCommand, "Option --partition-size-limit-per-response has no effect: the broker limits the size of responses")
	}
	if !c.has("bootstrap-server") {
		return illegalArgument("--bootstrap-server must be specified")
	}
	if c.has("describe") && c.has("if-exists") && c.count("topic", "topic-id") == 0 {
		return usageError("--topic or --topic-id is required to describe a topic")
	}
	if !c.has("list") && !c.has("describe") {
		if err := c.require("topic"); err != nil {
			return err
		}
	}
	if c.has("alter") {
		if c.has("config") {
			return usageError(`Option combination "[[config], [bootstrap-server]]" can't be used with option "[alter]" (To alter topic configurations, the kafka-configs tool can be used.)`)
		}
		if err := c.require("partitions"); err != nil {
			return err
		}
	}
	reports := []string{"under-replicated-partitions", "under-min-isr-partitions", "at-min-isr-partitions", "unavailable-partitions"}
	rules := [][]string{
		append([]string{"config"}, actionsExcept("alter", "create")...), append([]string{"partitions"}, actionsExcept("alter", "create")...),
		append([]string{"replication-factor"}, actionsExcept("create")...), append([]string{"replica-assignment"}, actionsExcept("alter", "create")...),
		append([]string{"topics-with-overrides"}, actionsExcept("describe")...), append([]string{"if-exists"}, actionsExcept("alter", "delete", "describe")...),
		append([]string{"if-not-exists"}, actionsExcept("create")...), append([]string{"exclude-internal"}, actionsExcept("list", "describe")...),
	}
	if c.has("create") {
		rules = append(rules, []string{"replica-assignment", "partitions", "replication-factor"})
	}
	for _, report := range reports {
		rules = append(rules, append([]string{report, "topics-with-overrides"}, actionsExcept("describe")...))
	}
	for _, rule := range rules {
		if err := c.exclude(rule[0], rule[1:]...); err != nil {
			return err
		}
	}
	return nil
}

func runTopics(c *call) error {
	if err := checkTopics(c); err != nil {
		return err
	}
	t, err := c.connect(map[bool]string{true: "createTopics", false: "listTopics"}[c.has("create")])
	if err != nil {
		return err
	}
	switch {
	case c.has("create"):
		return createTopic(c, t)
	case c.has("alter"):
		return alterTopics(c, t)
	case c.has("delete"):
		return deleteTopics(c, t)
	case c.has("describe"):
		return describeTopics(c, t)
	}
	topics, err := selectTopics(c, t)
	if err != nil {
		return err
	}
	fmt.Fprintln(c.Out, strings.Join(namesOf(topics), "\n"))
	return nil
}

func createTopic(c *call, t operations.Target) error {
	o := operations.CreateTopicOptions{IfNotExists: c.has("if-not-exists")}
	var err error
	if o.Name, err = c.one("topic", ""); err != nil {
		return err
	}
	partitions, err := c.number32("partitions", -1)
	if err != nil {
		return err
	}
	replicas, err := c.number("replication-factor", -1)
	if err != nil {
		return err
	}
	if o.Assignment, err = assignmentOf(c); err != nil {
		return err
	}
	for _, pair := range c.values["config"] {
		name, value, ok := strings.Cut(pair, "=")
		name, value = strings.TrimSpace(name), strings.TrimSpace(value)
		if !ok || name == "" || value == "" || strings.Contains(value, "=") {
			return illegalArgument(`requirement failed: Invalid topic config: all configs to be added must be in the format "key=val".`)
		}
		o.Configs = append(o.Configs, name+"="+value)
	}
	if strings.ContainsAny(o.Name, "._") {
		fmt.Fprintln(c.Out, "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. To avoid issues it is best to use either, but not both.")
	}
	if c.has("replication-factor") && (replicas < 1 || replicas > 32767) {
		return illegalArgument("The replication factor must be between 1 and 32767 inclusive")
	}
	if c.has("partitions") && partitions < 1 {
		return illegalArgument("The partitions must be greater than 0")
	}
	o.Partitions, o.ReplicationFactor = partitions, int16(replicas)
	created, err := operations.CreateTopic(c.ctx, t, o)
	if err == nil && created.Warning != "" {
		c.warn(c.tool.class, created.Warning)
	}
	if err == nil && !created.Existed {
		fmt.Fprintf(c.Out, "Created topic %s.\n", o.Name)
	}
	return err
}

// assignmentOf validates and normalizes --replica-assignment.
func assignmentOf(c *call) (string, error) {
	text, err := c.one("replica-assignment", "")
	if err != nil || text == "" {
		return "", err
	}
	size := 0
	var partitions []string
	for i, partition := range javaSplit(text, ",") {
		var brokers, twice []string
		for _, broker := range javaSplit(partition, ":") {
			broker = strings.TrimSpace(broker)
			if _, err := strconv.ParseInt(broker, 10, 32); err != nil {
				return "", javaError{"java.lang.NumberFormatException", fmt.Sprintf("For input string: %q", broker)}
			}
			if slices.Contains(brokers, broker) {
				twice = append(twice, broker)
			}
			brokers = append(brokers, broker)
		}
		if len(twice) > 0 {
			return "", javaError{"org.apache.kafka.tools.AdminCommandFailedException", "Partition replica lists may not contain duplicate entries: " + strings.Join(twice, ",")}
		}
		partitions = append(partitions, strings.Join(brokers, ":"))
		if i == 0 {
			size = len(brokers)
		} else if len(brokers) != size {
			return "", javaError{"org.apache.kafka.tools.AdminOperationException", fmt.Sprintf("Partition %d has different replication factor: [%s]", i, strings.Join(brokers, ", "))}
		}
	}
	return strings.Join(partitions, ","), nil
}

// selectTopics returns the topics that --topic matches, or all topics if the option is absent. An empty pattern matches nothing. As in
// Kafka, any other pattern without a match is an error, except with --list and --if-exists.
func selectTopics(c *call, t operations.Target) (operations.TopicList, error) {
	text, err := c.one("topic", ".*")
	if err != nil {
		return nil, err
	}
	pattern, err := wholeMatch(topicPattern(text))
	if err != nil {
		return nil, err
	}
	topics, err := operations.ListTopics(c.ctx, t, operations.ListTopicsOptions{Internal: !c.has("exclude-internal")})
	if err != nil {
		return nil, err
	}
	topics = slices.DeleteFunc(topics, func(s operations.TopicSummary) bool { return !pattern.MatchString(s.Name) })
	if c.has("topic") && text != "" && len(topics) == 0 && !c.has("if-exists") && !c.has("list") {
		return nil, illegalArgument("Topic '%s' does not exist as expected", text)
	}
	return topics, nil
}

// topicPattern converts Kafka's topic pattern to a regular expression: commas become alternatives; spaces and outer quotes are removed.
func topicPattern(text string) string {
	return strings.Trim(strings.NewReplacer(",", "|", " ", "").Replace(strings.TrimSpace(text)), `"'`)
}

func namesOf(topics operations.TopicList) []string {
	names := make([]string, len(topics))
	for i, t := range topics {
		names[i] = t.Name
	}
	return names
}

func alterTopics(c *call, t operations.Target) error {
	partitions, err := c.number32("partitions", 0)
	if err != nil {
		return err
	}
	if partitions < 1 {
		return illegalArgument("The partitions must be greater than 0")
	}
	assignment, err := assignmentOf(c)
	if err != nil {
		return err
	}
	topics, err := selectTopics(c, t)
	if err != nil {
		return err
	}
	var altered []string
	var errs []error
	for _, topic := range topics {
		o := operations.AlterTopicOptions{Name: topic.Name, Partitions: partitions}
		if assignment != "" {
			each := strings.Split(assignment, ",")
			if len(each) != int(partitions) && int(partitions) > topic.Partitions {
				errs = append(errs, responseError(kerr.InvalidReplicaAssignment.Code, new(fmt.Sprintf(
					"Attempted to add %d additional partition(s), but only %d assignment(s) were specified.", int(partitions)-topic.Partitions, max(0, len(each)-topic.Partitions)))))
				continue
			}
			o.Assignment = strings.Join(each[min(len(each), topic.Partitions):], ",")
		}
		if _, err := operations.AlterTopic(c.ctx, t, o); err != nil {
			errs = append(errs, err)
			continue
		}
		altered = append(altered, topic.Name)
	}
	return reportPartialTopics(c, "Added partitions to", altered, errors.Join(errs...))
}

func deleteTopics(c *call, t operations.Target) error {
	topics, err := selectTopics(c, t)
	if err != nil || len(topics) == 0 {
		return err
	}
	result, err := operations.DeleteTopics(c.ctx, t, operations.DeleteTopicsOptions{Names: namesOf(topics), IfExists: c.has("if-exists")})
	if result == nil {
		return err
	}
	return reportPartialTopics(c, "Deleted", result.Deleted, err)
}

// reportPartialTopics prints the changes that a failed command did apply, and logs each failure. A success is silent, as in Kafka.
func reportPartialTopics(c *call, verb string, changed []string, err error) error {
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return err
	}
	for _, name := range changed {
		fmt.Fprintf(c.Out, "%s topic %s.\n", verb, name)
	}
	if errs := joined.Unwrap(); len(errs)+len(changed) > 1 {
		for _, err := range errs {
			c.warn(topicCommand, operations.Explain(err))
		}
	}
	return err
}
