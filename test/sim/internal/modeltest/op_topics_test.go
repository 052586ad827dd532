package modeltest

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const shortSegment = 2 * time.Millisecond

func (g *generator) topicConfig() topicConfig {
	return topicConfig{
		Policy:          pick(g, "delete", "delete", "compact", "compact,delete", "compact,delete"),
		RetentionMs:     pick[int64](g, 0, 0, 0, 0, 0, 0, 500),
		RetentionBytes:  pick[int64](g, 0, 0, 0, 0, 0, 0, 600),
		DelayCompaction: g.oneIn(3),
		KeepTombstones:  g.oneIn(4),
		LongSegments:    g.oneIn(5),
	}
}

func (c topicConfig) properties() map[string]string {
	hourIf := func(long bool, otherwise time.Duration) string {
		if long {
			return fmt.Sprint(time.Hour.Milliseconds())
		}
		return fmt.Sprint(otherwise.Milliseconds())
	}
	return map[string]string{
		"cleanup.policy":            c.Policy,
		"retention.ms":              fmt.Sprint(cmp.Or(c.RetentionMs, -1)),
		"retention.bytes":           fmt.Sprint(cmp.Or(c.RetentionBytes, -1)),
		"min.compaction.lag.ms":     hourIf(c.DelayCompaction, 0),
		"delete.retention.ms":       hourIf(c.KeepTombstones, 50*time.Millisecond),
		"segment.ms":                hourIf(c.LongSegments, shortSegment),
		"min.cleanable.dirty.ratio": "0.0",
		"min.insync.replicas":       "1",
	}
}

// properties includes those that configure does not change.
func (t *topic) properties() map[string]string {
	all := t.config.properties()
	if t.diskless {
		all["diskless.enable"] = "true"
	}
	return all
}

// topic returns a topic, after creating it if necessary.
func (r *run) topic(n int) *topic {
	if r.topics[n] == nil {
		(&createTopic{n, nodeIDs, topicConfig{Policy: "delete"}}).apply(r)
	}
	return r.topics[n]
}

func (r *run) partition(at target) *partition {
	t := r.topic(at.Topic)
	return t.partitions[at.Partition%len(t.partitions)]
}

func (r *run) partitions() []*partition {
	var all []*partition
	for _, t := range sortedValues(r.topics) {
		all = append(all, t.partitions...)
	}
	return all
}

// awaitOnAll waits for a condition on every running node.
func (r *run) awaitOnAll(check string, attempt func(broker) error) {
	for _, node := range r.liveNodes() {
		r.await(check, func() error { return attempt(broker(node)) })
	}
}

// createTopic creates a topic with one partition. It first deletes an existing topic of the same name.
type createTopic struct {
	Topic    int `json:",omitempty"`
	Replicas []int32
	topicConfig
}

func (op *createTopic) generate(g *generator) {
	*op = createTopic{g.topic(), g.nodes(2), g.topicConfig()}
}

func (op *createTopic) apply(r *run) {
	(&deleteTopic{op.Topic}).apply(r)
	t := &topic{name: fmt.Sprint("t", op.Topic), config: op.topicConfig, diskless: r.diskless.includes(op.Topic)}
	if t.diskless {
		t.config.Policy = "delete"
		t.evicted = true
	}
	spec := kmsg.CreateTopicsRequestTopic{
		Topic: t.name, NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: op.Replicas}},
	}
	for name, value := range t.properties() {
		spec.Configs = append(spec.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	req := &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: requestTimeoutMillis, Topics: []kmsg.CreateTopicsRequestTopic{spec}}
	r.await("topic is created", func() error {
		err := call(r.client, anyBroker{}, req, func(resp *kmsg.CreateTopicsResponse) int16 { return resp.Topics[0].ErrorCode })
		return retryOn(ignore(err, kerr.TopicAlreadyExists), kerr.InvalidReplicaAssignment) // all replicas may be restarting
	})
	r.awaitOnAll("topic is created", func(node broker) error {
		state, err := r.topicMetadata(node, t.name)
		t.id = state.TopicID
		return err
	})
	t.addPartition()
	r.topics[op.Topic] = t
}

type deleteTopic struct {
	Topic int `json:",omitempty"`
}

func (op *deleteTopic) generate(g *generator) { op.Topic = g.topic() }

func (op *deleteTopic) apply(r *run) {
	t := r.topics[op.Topic]
	if t == nil {
		return
	}
	req := &kmsg.DeleteTopicsRequest{Version: 6, TimeoutMillis: requestTimeoutMillis, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: t.id}}}
	r.await("topic is deleted", func() error {
		err := call(r.client, anyBroker{}, req, func(resp *kmsg.DeleteTopicsResponse) int16 { return resp.Topics[0].ErrorCode })
		return ignore(err, kerr.UnknownTopicID)
	})
	r.awaitOnAll("topic is deleted", func(node broker) error {
		if _, err := r.topicMetadata(node, t.name); err != nil {
			return ignore(err, kerr.UnknownTopicOrPartition)
		}
		return fmt.Errorf("node %d still lists %s", node, t.name)
	})
	delete(r.topics, op.Topic)
}

// addPartition adds a partition on as many of Nodes as the topic's replication factor requires.
type addPartition struct {
	Topic int `json:",omitempty"`
	Nodes []int32
}

func (op *addPartition) generate(g *generator) { *op = addPartition{g.topic(), g.nodes(len(nodeIDs))} }

func (op *addPartition) apply(r *run) {
	p := r.topic(op.Topic).addPartition()
	factor := len(op.Nodes)
	r.await("partition is added", func() error {
		err := call(r.client, anyBroker{}, &kmsg.CreatePartitionsRequest{
			Version: 3, TimeoutMillis: requestTimeoutMillis,
			Topics: []kmsg.CreatePartitionsRequestTopic{{
				Topic: p.name, Count: p.index + 1,
				Assignment: []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: op.Nodes[:factor]}},
			}},
		}, func(resp *kmsg.CreatePartitionsResponse) int16 { return resp.Topics[0].ErrorCode })
		factor = 2 + (factor+1)%2 // reassignments change it between 2 and 3 at any time
		return retryOn(ignore(err, kerr.InvalidPartitions), kerr.InvalidReplicaAssignment)
	})
	r.awaitOnAll("partition is added", func(node broker) error {
		_, err := r.partitionMetadata(node, p.topicPartition)
		return err
	})
}

type alterConfig struct {
	Topic int `json:",omitempty"`
	topicConfig
}

func (op *alterConfig) generate(g *generator) { *op = alterConfig{g.topic(), g.topicConfig()} }
func (op *alterConfig) apply(r *run)          { r.configure(r.topic(op.Topic), op.topicConfig) }

func (r *run) configure(t *topic, c topicConfig) {
	if t.config.compacts() && !t.config.KeepTombstones && (!c.compacts() || c.KeepTombstones) {
		r.volumes.snapshot = nil // unsupported: a replica judges by the current config whether it has missed tombstones
	}
	if r.tieringOf(t) != notTiered || r.link != nil && r.link.standby.tiering[t.id] != notTiered {
		c.Policy = "delete" // tiered topics can't be compacted
	}
	if c != t.config {
		t.setConfig(c)
		r.setConfigs(kmsg.ConfigResourceTypeTopic, t.name, c.properties())
	}
}

// setConfigs returns when every running node reports the new values.
func (r *run) setConfigs(kind kmsg.ConfigResourceType, resource string, values map[string]string) {
	change := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: resource}
	for name, value := range values {
		change.Configs = append(change.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	r.await("config is altered", func() error {
		req := &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{change}}
		return call(r.client, anyBroker{}, req, func(resp *kmsg.IncrementalAlterConfigsResponse) int16 { return resp.Resources[0].ErrorCode })
	})
	r.awaitConfigs(kind, resource, values)
}

func (r *run) awaitConfigs(kind kmsg.ConfigResourceType, resource string, values map[string]string) {
	query := kmsg.DescribeConfigsRequestResource{ResourceType: kind, ResourceName: resource, ConfigNames: slices.Collect(maps.Keys(values))}
	r.awaitOnAll("configs match the model", func(node broker) error {
		req := &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{query}}
		resp, err := send[*kmsg.DescribeConfigsResponse](r.client, node, req)
		if err != nil {
			return err
		}
		for name, value := range values {
			if !slices.ContainsFunc(resp.Resources[0].Configs, func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
				return c.Name == name && c.Value != nil && *c.Value == value
			}) {
				return fmt.Errorf("node %d does not report %s=%s for %q", node, name, value, resource)
			}
		}
		return nil
	})
}
