package controller

import (
	"maps"
	"slices"

	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

// DeliveryDelayLevel is the first level of streambus.version with delayed topics and redelivery backoff. An earlier release would deliver
// their records immediately. Iceberg topics need the same level, because an earlier release would not hold retention for them.
const DeliveryDelayLevel = 5

// FlushPolicyLevel is the first level with the configs flush.policy and log.flush.policy, and at which the policy "adaptive" takes
// effect. An earlier controller would elect a replica that has lost its unsynced records.
const FlushPolicyLevel = 8

// PackingLevel is the first level at which leaders pack batches. An earlier release would send them to consumers as they are stored.
const PackingLevel = 9

// LagObjectiveLevel is the first level with the objectives of groups.
const LagObjectiveLevel = 9

// KeyOrderLevel is the first level with share groups that are ordered by key. An earlier release would deliver their records in any order.
const KeyOrderLevel = 9

// configLevels has the first level of streambus.version at which every release accepts a dynamic config. After a rollback, an earlier
// release would ignore the config, and might reject all other changes of its resource, or replace all configs of a topic with the defaults.
//
// A test compares this table with internal/config/testdata/dynamic_levels.txt, which must list every dynamic config. checkRegistryConfigs gates
// the configs of the schema registry. Those for drains and streambus import back are exempt, because they are steps of upgrades and
// rollbacks, and release 0.1.0 passes over them.
var configLevels = map[ConfigKind]map[string]int16{
	BrokerConfig: {
		"balancer.bytes.per.second":                        3,
		"balancer.concurrent.moves":                        3,
		"balancer.dead.broker.ms":                          3,
		"balancer.mode":                                    3,
		"errors.deadletterqueue.auto.create.topics.enable": 3,
		"errors.deadletterqueue.topic.name.prefix":         3,
		"group.consumer.assignor.offload.enable":           3,
		"group.share.assignor.offload.enable":              3,
		"group.streams.assignor.offload.enable":            3,
		"log.remote.copy.lag.bytes":                        3,
		"log.remote.copy.lag.ms":                           3,
		"max.decompressed.message.bytes":                   3,
		"slow.request.ms":                                  3,
		"leader.election.trust.crashed.replicas":           6,
		"log.message.validation":                           7,
		"ssl.client.ca.certificates":                       7,
		"ssl.client.ca.user.NAME":                          7,
		"log.flush.policy":                                 FlushPolicyLevel,
		"group.lag.objective.ms":                           LagObjectiveLevel,
		"log.packing.enable":                               PackingLevel,
		config.MaxPartitionsKey:                            9,
		config.MaxReplicasKey:                              9,
		config.MaxRetentionBytesKey:                        9,
		config.MaxRetentionMsKey:                           9,
		config.MinReplicasKey:                              9,
	},
	TopicConfig: {
		"errors.deadletterqueue.group.enable": 3,
		"internal.segment.bytes":              3,
		"max.decompressed.message.bytes":      3,
		"remote.copy.lag.bytes":               3,
		"remote.copy.lag.ms":                  3,
		"delivery.delay.ms":                   DeliveryDelayLevel,
		"iceberg.commit.interval.ms":          DeliveryDelayLevel,
		"iceberg.mode":                        DeliveryDelayLevel,
		"iceberg.partition.by":                DeliveryDelayLevel,
		"iceberg.retention.bytes":             DeliveryDelayLevel,
		"iceberg.snapshot.retention.ms":       DeliveryDelayLevel,
		"diskless.enable":                     DisklessLevel,
		"iceberg.json.max.columns":            6,
		"iceberg.json.subject":                6,
		"iceberg.table.name":                  6,
		"iceberg.table.namespace":             6,
		"message.validation":                  7,
		"flush.policy":                        FlushPolicyLevel,
		config.PackingKey:                     PackingLevel,
	},
	GroupConfig: {
		"consumer.assignor.offload.enable":          3,
		"errors.deadletterqueue.copy.record.enable": 3,
		"errors.deadletterqueue.topic.name":         3,
		"share.assignor.offload.enable":             3,
		"streams.acceptable.recovery.lag":           3,
		"streams.assignor.name":                     3,
		"streams.assignor.offload.enable":           3,
		"streams.num.warmup.replicas":               3,
		"streams.rack.aware.assignment.tags":        3,
		"streams.task.offset.interval.ms":           3,
		"share.redelivery.backoff.max.ms":           DeliveryDelayLevel,
		"share.redelivery.backoff.ms":               DeliveryDelayLevel,
		"lag.objective.ms":                          LagObjectiveLevel,
		config.OrderingKey:                          KeyOrderLevel,
	},
}

// widenedConfigs has the topic configs that a later release has given more values. Below the level, only the original values are valid.
var widenedConfigs = map[string]struct {
	level    int16
	original []string
}{
	"iceberg.mode":         {6, []string{"disabled", "key_value", "schema"}},
	"iceberg.partition.by": {6, []string{"hour", "day", "month", "year", "none"}},
}

// gatedName returns the name under which configLevels lists a key, which may contain the name of a listener or user.
func gatedName(kind ConfigKind, key string) string {
	if k, ok := config.LookupDynamic(key); ok && kind == BrokerConfig {
		return k.Name
	}
	return key
}

// requiredLevel returns the first level at which every release accepts the value of a key, and the setting that requires that level.
func requiredLevel(kind ConfigKind, configs map[string]string, key string) (level int16, setting string) {
	widened, ok := widenedConfigs[key]
	if ok && kind == TopicConfig && !slices.Contains(widened.original, config.Canonical(configs, key)) {
		return widened.level, key + "=" + configs[key]
	}
	return configLevels[kind][gatedName(kind, key)], key
}

// checkGatedConfigs checks that the cluster's level permits the next configs, and that an internal topic gets none that would break it.
//
// A value passes if it needs no higher level than a current value of its property. Earlier releases have gated fewer configs, and a stored
// one must remain changeable, for example to revoke a user's certificates.
func checkGatedConfigs(level int16, id ConfigResource, current, next map[string]string) error {
	internal := id.Kind == TopicConfig && (kafkaproto.InternalTopic(id.Name) || id.Name == topicconfig.Topic)
	storedLevels := map[string]int16{}
	for key := range current {
		storedLevels[gatedName(id.Kind, key)], _ = requiredLevel(id.Kind, current, key)
	}
	for _, key := range slices.Sorted(maps.Keys(next)) {
		storedLevel, stored := storedLevels[gatedName(id.Kind, key)]
		if required, setting := requiredLevel(id.Kind, next, key); required > max(level, storedLevel) {
			return kafkaproto.ErrInvalidConfig.With("%[1]s requires %[2]s %[3]d, but the cluster is at %[4]d. When all nodes run a release "+
				"that supports it, raise the level: streambus feature upgrade %[2]s=%[3]d", setting, StreambusVersion, required, level)
		}
		if !stored && internal && onlyForUserTopics(key) {
			return kafkaproto.ErrInvalidConfig.With("%s cannot be set on the internal topic %s.", key, id.Name)
		}
	}
	return nil
}

func onlyForUserTopics(key string) bool {
	return key == config.DisklessKey || key == config.MessageValidationKey || config.DelaysDelivery(key) || config.IsIcebergKey(key)
}
