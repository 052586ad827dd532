package kafkatools

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/admin/operations"
)

// topicReport holds the data for --describe.
type topicReport struct {
	*call
	live     map[int32]bool // by broker ID
	configs  map[string][]operations.ConfigValue
	moving   map[topicPartition]reassignment
	headings bool // a line for each topic
	all      bool // all partitions
}

func describeTopics(c *call, t operations.Target) error {
	topics, err := topicsToDescribe(c, t)
	if err != nil || len(topics) == 0 {
		return err
	}
	partitions, err := operations.DescribeReplicas(c.ctx, t, namesOf(topics))
	if err != nil {
		return err
	}
	r := &topicReport{call: c, live: map[int32]bool{}, configs: map[string][]operations.ConfigValue{}}
	r.headings = c.count("under-replicated-partitions", "unavailable-partitions", "under-min-isr-partitions", "at-min-isr-partitions") == 0
	r.all = r.headings && !c.has("topics-with-overrides")
	described, err := operations.DescribeConfigs(c.ctx, t, operations.DescribeConfigsOptions{Kind: "topic", Names: namesOf(topics), All: true})
	if err != nil {
		return err
	}
	for _, d := range described {
		r.configs[d.Name] = d.Configs
	}
	if err := r.loadClusterState(t); err != nil {
		return err
	}
	for _, topic := range topics {
		r.print(topic, partitions)
	}
	return nil
}

// topicsToDescribe selects by --topic-id, or else by --topic.
func topicsToDescribe(c *call, t operations.Target) (operations.TopicList, error) {
	id, err := c.one("topic-id", "")
	if err != nil {
		return nil, err
	}
	if !c.has("topic-id") {
		return selectTopics(c, t)
	}
	bits, err := base64.RawURLEncoding.DecodeString(id)
	if err != nil || len(bits) != 16 {
		return nil, illegalArgument("Input string `%s` is not a base64 UUID", id)
	}
	if c.has("topic") && c.has("if-exists") { // Kafka prints this only with --if-exists
		fmt.Fprintln(c.Out, "Only topic id will be used when both --topic and --topic-id are specified and topicId is not Uuid.ZERO_UUID")
	}
	if [16]byte(bits) == [16]byte{} {
		return selectTopics(c, t)
	}
	all, err := operations.ListTopics(c.ctx, t, operations.ListTopicsOptions{Internal: !c.has("exclude-internal")})
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(s operations.TopicSummary) bool { return s.ID != id })
	if len(all) == 0 && !c.has("if-exists") {
		return nil, illegalArgument("TopicId '%s' does not exist as expected", id)
	}
	return all, nil
}

// loadClusterState fetches the live brokers and the active reassignments. The latter are unavailable on old clusters and to unauthorized
// users.
func (r *topicReport) loadClusterState(t operations.Target) error {
	client, err := t.Connect(r.ctx)
	if err != nil {
		return err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	brokers, err := admin.ListBrokers(r.ctx)
	if err != nil {
		return err
	}
	for _, b := range brokers {
		r.live[b.NodeID] = true
	}
	if r.moving, err = listReassignments(r.ctx, client); err != nil {
		if r.ctx.Err() != nil {
			return err
		}
		r.warn(topicCommand, "Reassignments in progress are not shown: "+operations.Explain(err))
	}
	return nil
}

func (r *topicReport) print(topic operations.TopicSummary, partitions operations.PartitionList) {
	var own []string
	minISR := 1
	for _, c := range r.configs[topic.Name] {
		value := "null"
		if c.Value != nil {
			value = *c.Value
		}
		if c.Source != "DEFAULT_CONFIG" {
			own = append(own, c.Name+"="+value)
		}
		if n, err := strconv.Atoi(value); err == nil && c.Name == "min.insync.replicas" {
			minISR = n
		}
	}
	if r.headings && (!r.has("topics-with-overrides") || len(own) > 0) {
		fmt.Fprintf(r.Out, "Topic: %s", topic.Name)
		if topic.ID != "" {
			fmt.Fprintf(r.Out, "\tTopicId: %s", topic.ID)
		}
		fmt.Fprintf(r.Out, "\tPartitionCount: %d\tReplicationFactor: %d\tConfigs: %s\n", topic.Partitions, r.replicationFactor(topic, partitions),
			operations.EscapeControl(strings.Join(own, ",")))
	}
	for i := range partitions {
		if p := &partitions[i]; p.Topic == topic.Name && (r.all || r.wanted(p, minISR)) {
			r.printPartition(p)
		}
	}
}

// replicationFactor counts no replicas that a reassignment is adding.
func (r *topicReport) replicationFactor(topic operations.TopicSummary, partitions operations.PartitionList) int {
	for i := range partitions {
		if partitions[i].Topic == topic.Name && partitions[i].Partition == 0 {
			return r.replicas(&partitions[i])
		}
	}
	return topic.ReplicationFactor
}

func (r *topicReport) replicas(p *operations.PartitionInfo) int {
	m, ok := r.moving[topicPartition{p.Topic, p.Partition}]
	if !ok {
		return len(p.Replicas)
	}
	return len(m.Replicas) - len(m.AddingReplicas)
}

// wanted reports whether a partition matches one of the filters for unhealthy partitions.
func (r *topicReport) wanted(p *operations.PartitionInfo, minISR int) bool {
	return r.has("under-replicated-partitions") && len(p.ISR) < r.replicas(p) ||
		r.has("unavailable-partitions") && !r.live[p.Leader] ||
		r.has("under-min-isr-partitions") && (p.Leader < 0 || len(p.ISR) < minISR) ||
		r.has("at-min-isr-partitions") && len(p.ISR) == minISR
}

func (r *topicReport) printPartition(p *operations.PartitionInfo) {
	leader := "none"
	if p.Leader >= 0 {
		leader = strconv.Itoa(int(p.Leader))
	}
	fmt.Fprintf(r.Out, "\tTopic: %s\tPartition: %d\tLeader: %s\tReplicas: %s\tIsr: %s", p.Topic, p.Partition, leader, ids(p.Replicas), ids(p.ISR))
	if m, ok := r.moving[topicPartition{p.Topic, p.Partition}]; ok {
		fmt.Fprintf(r.Out, "\tAdding Replicas: %s\tRemoving Replicas: %s", ids(m.AddingReplicas), ids(m.RemovingReplicas))
	}
	eligible := func(list []int32) string {
		if list == nil {
			return "N/A"
		}
		return ids(list)
	}
	fmt.Fprintf(r.Out, "\tElr: %s\tLastKnownElr: %s\n", eligible(p.ELR), eligible(p.LastELR))
}

func ids(list []int32) string { return join(list, ",") }
