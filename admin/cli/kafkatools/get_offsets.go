package kafkatools

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
)

// offsetSpecs are the names of the timestamps -1, -2, ... of ListOffsets, each with the request version that introduced it.
var offsetSpecs = []struct {
	name    string
	version int16
}{{"latest", 0}, {"earliest", 0}, {"max-timestamp", 7}, {"earliest-local", 8}, {"latest-tiered", 9}, {"earliest-pending-upload", 11}}

func getOffsetsTool() *tool {
	return &tool{
		name: "kafka-get-offsets", class: "org.apache.kafka.tools.GetOffsetShell", short: "show the offsets of partitions",
		example: "--bootstrap-server 127.0.0.1:9092 --topic orders --time earliest",
		about:   "An interactive shell for getting topic-partition offsets.",
		options: []option{
			bootstrapOrBrokerList, commandConfig,
			{name: "topic", value: "regex", text: "The topics. Default: all."},
			{name: "partitions", value: "0,1,...", text: "The partitions. Default: all."},
			{name: "topic-partitions", value: "regex[:range],...", text: "Topics, each with a partition N or a range N-M, N- or -M that excludes M."},
			{name: "time", value: "time", text: "A timestamp in milliseconds, or " + offsetSpecNames() + ". Default: latest."},
			{name: "exclude-internal-topics", text: "Exclude internal topics."},
		},
		run: runGetOffsets,
		fail: func(c *call, err error) int {
			fmt.Fprintln(c.Err, "Error occurred: "+failureText(err))
			return 1
		},
	}
}

func offsetSpecNames() string {
	var names []string
	for i, spec := range offsetSpecs {
		names = append(names, fmt.Sprintf("%d or %s", -1-i, spec.name))
	}
	return strings.Join(names, " / ")
}

func parseOffsetTime(text string) (int64, error) {
	for i, spec := range offsetSpecs {
		if spec.name == text {
			return int64(-1 - i), nil
		}
	}
	timestamp, err := strconv.ParseInt(text, 10, 64)
	if err != nil || timestamp < -int64(len(offsetSpecs)) {
		return 0, terse("Malformed time argument %s. Please use %s, or a specified long format timestamp", text, offsetSpecNames())
	}
	return timestamp, nil
}

// partitionRule selects the partitions in [from, to) of the matching topics.
type partitionRule struct {
	topic    *regexp.Regexp
	from, to int64
}

func parsePartitionRule(text string) (rule partitionRule, err error) {
	topic, partitions, _ := strings.Cut(text, ":")
	low, high, isRange := strings.Cut(partitions, "-")
	from, lowErr := strconv.ParseUint(cmp.Or(low, "0"), 10, 31)
	to, highErr := strconv.ParseUint(cmp.Or(high, strconv.Itoa(math.MaxInt32)), 10, 31)
	if lowErr != nil || highErr != nil {
		return rule, terse("Invalid rule specification: %s", text)
	}
	if !isRange && low != "" {
		to = from + 1
	}
	pattern, err := wholeMatch(topicPattern(cmp.Or(topic, ".*")))
	return partitionRule{pattern, int64(from), int64(to)}, err
}

func partitionRules(c *call) (rules []partitionRule, err error) {
	if c.has("topic-partitions") {
		if c.count("topic", "partitions") > 0 {
			return nil, terse("--topic-partitions cannot be used with --topic or --partitions")
		}
		text, err := c.one("topic-partitions", "")
		for _, item := range splitList(text) {
			rule, err := parsePartitionRule(item)
			if err != nil {
				return nil, err
			}
			rules = append(rules, rule)
		}
		return rules, err
	}
	topic, err := c.one("topic", ".*")
	if err != nil {
		return nil, err
	}
	partitions, err := c.idList("partitions")
	if err != nil || c.has("partitions") && len(partitions) == 0 {
		return nil, terse("--partitions expects a comma separated list of numeric partition ids, but received: %s", join(c.values["partitions"], " "))
	}
	pattern, err := wholeMatch(topicPattern(topic))
	if len(partitions) == 0 {
		return []partitionRule{{pattern, 0, math.MaxInt32}}, err
	}
	for _, p := range partitions {
		rules = append(rules, partitionRule{pattern, int64(p), int64(p) + 1})
	}
	return rules, err
}

func runGetOffsets(c *call) error {
	if err := c.require("bootstrap-server"); err != nil {
		return err
	}
	rules, err := partitionRules(c)
	if err != nil {
		return err
	}
	text, err := c.one("time", "latest")
	if err != nil {
		return err
	}
	timestamp, err := parseOffsetTime(text)
	if err != nil {
		return err
	}
	return c.withAdmin("listTopics", func(a *admin) error { return printOffsets(a, rules, timestamp) })
}

// printOffsets, unlike Kafka's tool, exits with 1 if it skips a partition.
func printOffsets(a *admin, rules []partitionRule, timestamp int64) error {
	topics, err := operations.ListTopics(a.ctx, a.target, operations.ListTopicsOptions{Internal: !a.has("exclude-internal-topics")})
	if err != nil {
		return err
	}
	results := map[topicPartition]offsetResult{}
	for _, topic := range topics {
		for _, rule := range rules {
			if !rule.topic.MatchString(topic.Name) {
				continue
			}
			for p := max(rule.from, 0); p < min(rule.to, int64(topic.Partitions)); p++ {
				results[topicPartition{topic.Name, int32(p)}] = offsetResult{err: errNoResult}
			}
		}
	}
	if len(results) == 0 {
		return terse("Could not match any topic-partitions with the specified filters")
	}
	listOffsets(a, timestamp, results)
	byName := map[string]topicPartition{} // Kafka sorts by text: partition 10 comes before 2
	for p := range results {
		byName[p.String()] = p
	}
	for _, name := range sortedKeys(byName) {
		p := byName[name]
		if r := results[p]; r.err != nil {
			fmt.Fprintf(a.Err, "Skip getting offsets for topic-partition %v due to error: %s\n", p, asJava(r.err).qualified())
			err = exit(1)
		} else if r.offset >= 0 {
			fmt.Fprintf(a.Out, "%s:%d:%d\n", operations.EscapeControl(p.topic), p.partition, r.offset)
		}
	}
	return err
}

// listOffsets fills in the results of the partitions in the map.
func listOffsets(a *admin, timestamp int64, results map[topicPartition]offsetResult) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.TimeoutMillis = a.timeoutMillis()
	for topic, partitions := range byTopic(results) {
		t := kmsg.ListOffsetsRequestTopic{Topic: topic}
		for _, p := range partitions {
			t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p, CurrentLeaderEpoch: -1, Timestamp: timestamp, MaxNumOffsets: 1})
		}
		req.Topics = append(req.Topics, t)
	}
	for _, shard := range a.client.RequestSharded(a.ctx, req) {
		if shard.Err == nil && timestamp < 0 && shard.Resp.GetVersion() < offsetSpecs[-1-timestamp].version {
			shard.Err = kerr.UnsupportedVersion // an older broker takes the value for a time
		}
		if shard.Err != nil {
			for _, t := range shard.Req.(*kmsg.ListOffsetsRequest).Topics {
				for _, p := range t.Partitions {
					results[topicPartition{t.Topic, p.Partition}] = offsetResult{err: shard.Err}
				}
			}
			continue
		}
		for _, t := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range t.Partitions {
				results[topicPartition{t.Topic, p.Partition}] = offsetResult{p.Offset, responseError(p.ErrorCode, nil)}
			}
		}
	}
}
