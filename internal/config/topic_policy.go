package config

// The properties that limit topics. The controller enforces them (controller/topic_policy.go).
const (
	MaxPartitionsKey     = "topic.policy.max.partitions"
	MinReplicasKey       = "topic.policy.min.replication.factor"
	MaxReplicasKey       = "topic.policy.max.replication.factor"
	MaxRetentionMsKey    = "topic.policy.max.retention.ms"
	MaxRetentionBytesKey = "topic.policy.max.retention.bytes"
)

// TopicPolicyKeys lists them.
var TopicPolicyKeys = []string{MaxPartitionsKey, MinReplicasKey, MaxReplicasKey, MaxRetentionMsKey, MaxRetentionBytesKey}

// TopicPolicy returns the limits, and the defaults of the topic configs that they restrict, by the names of their dynamic properties.
func (c *Config) TopicPolicy() map[string]string {
	values := map[string]string{}
	for _, name := range TopicPolicyKeys {
		values[name] = c.String(name)
	}
	for _, name := range []string{"cleanup.policy", "retention.ms", "retention.bytes"} {
		values["log."+name], _ = c.TopicDefault(name)
	}
	return values
}
