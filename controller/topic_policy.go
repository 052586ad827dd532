package controller

// The properties topic.policy.* limit the partitions, replication factor and retention of topics, in place of Kafka's CreateTopicPolicy and
// AlterConfigPolicy plugins. One rule covers all of them: a change is rejected if it takes a value beyond a limit, or further beyond it. So a
// topic that is older than a limit can still be moved, be changed in other respects, and approach the limit in steps.

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

// topicPolicy has the broker properties that determine the limits and the topics' defaults, in order of precedence. If it is nil, there are
// no limits.
type topicPolicy []map[string]string

const unlimited = math.MaxInt64

func (d *decision) clusterPolicy() topicPolicy {
	return topicPolicy{d.img.Config(BrokerConfig, ""), d.defaults.TopicPolicy}
}

// policyOf returns the policy for an existing topic. The cluster's own topics are exempt, and so are those that a link shapes: a mirror
// that could not follow its source would miss records.
func (d *decision) policyOf(t *Topic) topicPolicy {
	if hasInternalReplicas(t.Name, d.img.Config(TopicConfig, t.Name)) || t.MirroredBy() != "" || t.KeepsLost() {
		return nil
	}
	return d.clusterPolicy()
}

func (p topicPolicy) text(key string) (value string, ok bool) {
	for _, properties := range p {
		if _, ok := properties[key]; ok {
			return config.Canonical(properties, key), true
		}
	}
	return "", false
}

// parseAmount returns unlimited for a negative number, and for a text that is none, such as a reference to a config provider.
func parseAmount(text string) int64 {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && n >= 0 {
		return n
	}
	return unlimited
}

func (p topicPolicy) upperLimit(key string) int64 {
	text, _ := p.text(key)
	return parseAmount(text)
}

func policyViolation(key string, limit int64, format string, args ...any) error {
	return kafkaproto.ErrPolicyViolation.With("%s, but %s is %d.", fmt.Sprintf(format, args...), key, limit)
}

// checkNewTopic checks a topic that is about to be created. Any client can claim _schemas for the registry, whose own topic has one partition.
func (p topicPolicy) checkNewTopic(name string, replicas [][]int32, configs map[string]string) error {
	if kafkaproto.InternalTopic(name) || (hasInternalReplicas(name, configs) && len(replicas) == 1) {
		return nil
	}
	if err := p.checkPartitions(name, len(replicas)); err != nil {
		return err
	}
	if err := p.checkReplicas(name, 0, len(replicas[0])); err != nil {
		return err
	}
	return p.checkRetention("Topic "+name, retention{}, p.retentionOf(configs))
}

// checkPartitions checks the count of a topic that gets new partitions.
func (p topicPolicy) checkPartitions(topic string, count int) error {
	if limit := p.upperLimit(config.MaxPartitionsKey); int64(count) > limit {
		return policyViolation(config.MaxPartitionsKey, limit, "Topic %s would have %d partitions", topic, count)
	}
	return nil
}

// checkReplicas checks a change of the replication factor. before is 0 for a new topic.
func (p topicPolicy) checkReplicas(topic string, before, after int) error {
	const format = "Topic %s would have a replication factor of %d"
	if limit := p.upperLimit(config.MaxReplicasKey); int64(after) > limit && after > before {
		return policyViolation(config.MaxReplicasKey, limit, format, topic, after)
	}
	text, _ := p.text(config.MinReplicasKey)
	if limit, err := strconv.Atoi(text); err == nil && after < limit && (before == 0 || after < before) {
		return policyViolation(config.MinReplicasKey, int64(limit), format, topic, after)
	}
	return nil
}

// retentionLimits pairs each topic config with the property that limits it.
var retentionLimits = [...]struct{ config, limit string }{
	{"retention.ms", config.MaxRetentionMsKey},
	{"retention.bytes", config.MaxRetentionBytesKey},
}

// retention has a topic's effective value for each of retentionLimits. They are 0 for a topic that is only compacted, to which neither applies.
type retention [len(retentionLimits)]struct {
	amount  int64
	setting string // the cause of the amount, for messages
}

func (p topicPolicy) retentionOf(configs map[string]string) (r retention) {
	effective := func(key string) (value, setting string) {
		if _, ok := configs[key]; ok {
			value = config.Canonical(configs, key)
			return value, key + "=" + value
		}
		value, ok := p.text("log." + key)
		if !ok || (key == "cleanup.policy" && config.IsDiskless(configs)) {
			k, _ := config.LookupTopic(key)
			value = k.Default
		}
		return value, key + "=" + value + " by default"
	}
	cleanup, _ := effective("cleanup.policy")
	for i, l := range retentionLimits {
		switch {
		case cleanup == "":
			r[i].amount = unlimited
			r[i].setting = "unlimited retention through an empty cleanup.policy"
		case slices.Contains(strings.Split(cleanup, ","), "delete"):
			value, setting := effective(l.config)
			r[i].amount = parseAmount(value)
			r[i].setting = setting
		}
	}
	return r
}

func (p topicPolicy) checkRetention(subject string, before, after retention) error {
	for i, l := range retentionLimits {
		if limit := p.upperLimit(l.limit); after[i].amount > max(limit, before[i].amount) {
			return policyViolation(l.limit, limit, "%s would have %s", subject, after[i].setting)
		}
	}
	return nil
}

// checkConfigPolicy checks a change of a topic's configs, or of the broker properties that are their defaults.
func (d *decision) checkConfigPolicy(id ConfigResource, current, next map[string]string) error {
	if t, ok := d.img.Topic(id.Name); ok && id.Kind == TopicConfig {
		p := d.policyOf(t)
		return p.checkRetention("Topic "+t.Name, p.retentionOf(current), p.retentionOf(next))
	}
	if id.Kind != BrokerConfig {
		return nil
	}
	inherited := topicPolicy{d.defaults.TopicPolicy}
	if id.Name != "" {
		inherited = d.clusterPolicy()
		for _, key := range config.TopicPolicyKeys {
			// Tools write back all values that they have described, so a single broker accepts the value that is in effect.
			k, _ := config.Lookup(key)
			inEffect, _ := inherited.text(key)
			if value, set := next[key]; set && value != current[key] && config.Canonical(next, key) != cmp.Or(inEffect, k.Default) {
				return kafkaproto.ErrInvalidConfig.With("%s applies to the whole cluster. Set it as the default of all brokers.", key)
			}
		}
	}
	before := append(topicPolicy{current}, inherited...)
	after := append(topicPolicy{next}, inherited...)
	limits := inherited
	if id.Name == "" {
		limits = after
	}
	deleting := map[string]string{"cleanup.policy": "delete"} // such topics inherit the retention even if the default policy is compact
	return cmp.Or(
		limits.checkRetention("Topics", before.retentionOf(nil), after.retentionOf(nil)),
		limits.checkRetention("Topics", before.retentionOf(deleting), after.retentionOf(deleting)),
	)
}
