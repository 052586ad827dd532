package controller

import (
	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

var errRegistryRetention = kafkaproto.ErrInvalidConfig.With("The schema registry requires cleanup.policy=compact on %s.", topicconfig.Topic)

// checkRegistryConfigs checks the schema registry's configs among all configs of a topic. They need a feature level because an earlier
// release applies the broker's defaults, including retention, to a topic with an unknown config.
func checkRegistryConfigs(level int16, topic string, configs map[string]string) error {
	for key := range configs {
		if topicconfig.IsKey(key) && level < topicconfig.FeatureLevel {
			return kafkaproto.ErrInvalidConfig.With("The schema registry requires %[1]s %[2]d, but the cluster is at %[3]d. When all nodes "+
				"run a release that supports it, raise the level: streambus feature upgrade %[1]s=%[2]d", StreambusVersion, topicconfig.FeatureLevel, level)
		}
	}
	switch {
	case !topicconfig.Owned(configs):
	case topic != topicconfig.Topic:
		return kafkaproto.ErrInvalidConfig.With("%s applies only to the topic %s.", topicconfig.OwnerKey, topicconfig.Topic)
	case !topicconfig.Compacted(configs):
		return errRegistryRetention
	case config.Canonical(configs, "unclean.leader.election.enable") == "true":
		return kafkaproto.ErrInvalidConfig.With("Unclean elections on %s could make the schema registry assign an id twice.", topic)
	}
	return nil
}

// enablesRegistryRetention reports whether a change would disable compaction on the registry's topic. It also catches a
// change that removes the owner config at the same time, as AlterConfigs does with all configs that it omits.
func enablesRegistryRetention(t *Topic, current, next map[string]string) bool {
	return t.MirroredBy() == "" && topicconfig.Owned(current) && !topicconfig.Compacted(next)
}

// checkRegistryDeletion rejects the deletion of the built-in registry's topic. A new registry would assign the schema
// IDs in existing records to other schemas.
func checkRegistryDeletion(t *Topic, configs map[string]string) error {
	if t.MirroredBy() == "" && topicconfig.Owned(configs) {
		return kafkaproto.ErrPolicyViolation.With("%s holds the schema registry. To delete all schemas, run `streambus schema release` first.", t.Name)
	}
	return nil
}
