package controller

import (
	"iter"
	"slices"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/registry/topicconfig"
)

// DeliveryDelayLevel is the first level of streambus.version with delayed topics and redelivery backoff. An earlier release would deliver
// their records immediately. Iceberg topics need the same level, because an earlier release would not hold retention for them.
const DeliveryDelayLevel = 5

// messageValidationLevel is the first level with the topic config message.validation. An earlier release would not know the name, and
// would replace all configs of the topic, including its retention, with the broker's defaults.
const messageValidationLevel = 7

// FlushPolicyLevel is the first level with the topic config flush.policy, which an earlier release would ignore, and at which
// the policy "adaptive" takes effect. An earlier controller would elect a replica that has lost its unsynced records.
const FlushPolicyLevel = 8

// checkGatedConfigs checks that a topic or group may have the delay, Iceberg, diskless, validation and flush configs among keys.
func checkGatedConfigs(level int16, id ConfigResource, keys iter.Seq[string]) error {
	for _, key := range slices.Sorted(keys) {
		var required int16
		if key == config.DisklessKey {
			required = DisklessLevel
		} else if key == config.MessageValidationKey {
			required = messageValidationLevel
		} else if key == "flush.policy" {
			required = FlushPolicyLevel
		} else if config.DelaysDelivery(key) || config.IsIcebergKey(key) {
			required = DeliveryDelayLevel
		}
		switch {
		case required == 0:
		case level < required:
			return kafkaproto.ErrInvalidConfig.With("%[1]s requires %[2]s %[3]d, but the cluster is at %[4]d. When all nodes run a release "+
				"that supports it, raise the level: streambus feature upgrade %[2]s=%[3]d", key, StreambusVersion, required, level)
		case key == "flush.policy": // like flush.ms, it applies to internal topics too
		case id.Kind == TopicConfig && (kafkaproto.InternalTopic(id.Name) || id.Name == topicconfig.Topic):
			return kafkaproto.ErrInvalidConfig.With("%s cannot be set on the internal topic %s.", key, id.Name)
		}
	}
	return nil
}
