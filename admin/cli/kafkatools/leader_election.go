package kafkatools

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// electionTypes are indexed by their value in ElectLeaders.
var electionTypes = []string{"PREFERRED", "UNCLEAN"}

func electionTool() *tool {
	return &tool{
		name: "kafka-leader-election", class: "org.apache.kafka.tools.LeaderElectionCommand", short: "elect preferred or unclean leaders",
		example: "--bootstrap-server 127.0.0.1:9092 --election-type preferred --all-topic-partitions",
		about:   "This tool attempts to elect a new leader for a set of topic partitions. The type of elections supported are preferred replicas and unclean replicas.",
		options: []option{
			bootstrapOption,
			{name: "command-config", aliases: []string{"admin.config"}, value: "file", text: commandConfig.text},
			{name: "election-type", value: "type", text: "Required. preferred, or unclean, which can lose records."},
			{name: "topic", value: "name", text: "The topic; requires --partition."},
			{name: "partition", value: "number", text: "The partition of --topic."},
			{name: "all-topic-partitions", text: "All eligible partitions."},
			{name: "path-to-json-file", value: "file", text: `The partitions: {"partitions": [{"topic": "orders", "partition": 0}]}.`},
		},
		run: runElection, fail: failTerse,
	}
}

func runElection(c *call) error {
	switch missing := slices.DeleteFunc([]string{"bootstrap-server", "election-type"}, c.has); {
	case len(missing) > 0:
		return commandFailed("Missing required option(s): %s", join(missing, ", "))
	case c.count("topic", "all-topic-partitions", "path-to-json-file") != 1:
		return commandFailed("One and only one of the following options is required: topic, all-topic-partitions, path-to-json-file")
	case c.has("topic") && !c.has("partition"):
		return commandFailed("Missing required option(s): partition")
	case !c.has("topic") && c.has("partition"):
		return commandFailed("Option partition is only allowed if topic is used")
	}
	name, err := c.one("election-type", "")
	if err != nil {
		return err
	}
	req := &kmsg.ElectLeadersRequest{ElectionType: int8(slices.Index(electionTypes, strings.ToUpper(name)))}
	if req.ElectionType < 0 {
		return javaError{"joptsimple.OptionArgumentConversionException", fmt.Sprintf("Cannot parse argument '%s' of option election-type", name)}
	}
	if req.Topics, err = electionPartitions(c); err != nil {
		return err
	}
	return c.withAdmin("electLeaders", func(a *admin) error { return elect(a, req) })
}

// electionPartitions returns nil, which means all partitions, only for --all-topic-partitions.
func electionPartitions(c *call) ([]kmsg.ElectLeadersRequestTopic, error) {
	if c.has("all-topic-partitions") {
		return nil, nil
	}
	if c.has("topic") {
		topic, topicErr := c.one("topic", "")
		partition, err := c.number32("partition", 0)
		return []kmsg.ElectLeadersRequestTopic{{Topic: topic, Partitions: []int32{partition}}}, cmp.Or(topicErr, err)
	}
	entries, err := c.readPartitions("path-to-json-file", "Replica election data contains duplicate partitions")
	topics := []kmsg.ElectLeadersRequestTopic{}
	for topic, partitions := range byTopic(entries) {
		topics = append(topics, kmsg.ElectLeadersRequestTopic{Topic: topic, Partitions: partitions})
	}
	return topics, err
}

func elect(a *admin, req *kmsg.ElectLeadersRequest) error {
	req.TimeoutMillis = a.timeoutMillis()
	resp, err := req.RequestWith(a.ctx, a)
	if err != nil {
		return err
	}
	if err := responseError(resp.ErrorCode, nil); err != nil {
		return err
	}
	elected := map[topicPartition]bool{}
	unchanged := map[topicPartition]bool{}
	failed := map[topicPartition]error{}
	for _, t := range resp.Topics {
		for _, result := range t.Partitions {
			switch p := (topicPartition{t.Topic, result.Partition}); result.ErrorCode {
			case 0:
				elected[p] = true
			case kerr.ElectionNotNeeded.Code:
				unchanged[p] = true
			default:
				failed[p] = responseError(result.ErrorCode, result.ErrorMessage)
			}
		}
	}
	kind := electionTypes[req.ElectionType]
	if len(elected) > 0 {
		fmt.Fprintf(a.Out, "Successfully completed leader election (%s) for partitions %s\n", kind, join(sortedPartitions(elected), ", "))
	}
	if len(unchanged) > 0 {
		fmt.Fprintf(a.Out, "Valid replica already elected for partitions %s\n", join(sortedPartitions(unchanged), ", "))
	}
	for _, p := range sortedPartitions(failed) {
		fmt.Fprintf(a.Out, "Error completing leader election (%s) for partition: %v: %s\n", kind, p, asJava(failed[p]).qualified())
	}
	if len(failed) > 0 {
		return commandFailed("%d replica(s) could not be elected", len(failed))
	}
	return nil
}
