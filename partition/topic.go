package partition

import (
	"errors"
	"maps"
	"time"

	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition/internal/validate"
	"github.com/streambus/streambus/partition/replication"
)

// topicSettings holds the name and the settings that the partitions of a topic share, in the forms that other packages
// need. It is immutable: a change of the topic's configs replaces it.
type topicSettings struct {
	name    string
	config  config.TopicConfig
	rules   replication.Rules
	log     log.LogConfig
	batches validate.Rules

	packs         bool  // see packing.go
	logAppendTime bool  // message.timestamp.type
	sampled       bool  // message.validation; see validate_sample.go
	adaptive      bool  // the flush policy; see adaptive.go
	writesBlocked bool  // during a rollback to Apache Kafka; see errImportRollback
	onlyMarkers   error // the reason for rejecting all other writes, or nil

	delay    time.Duration // delivery.delay.ms; see delay.go
	iceberg  bool          // the topic has a table; see holds.go
	diskless bool          // see diskless_append.go
	// disklessUntil is controller.Image.DisklessDisabledIn. The log may have references if that or diskless is set: see log.References.
	disklessUntil uint32

	registryOwned bool // only RegistryAppend writes to it; see schemas.go
	validation    topicconfig.Validation

	mirror     bool                   // only a link writes to it; see mirror.go
	promotedAt kafkaproto.LeaderEpoch // controller.Origin.PromotedAt
	generation uint64                 // controller.Image.Generation

	throttledIn, throttledOut replicaNames // throttled as a follower, and as a leader

	traffic *traffic
}

// newTopicSettings returns a topic's settings: its own configs, with the broker's configs as defaults.
// If some of the topic's configs are invalid on this broker, it returns settings without those, and an error.
func newTopicSettings(name string, broker *config.Config, overrides map[string]string) (*topicSettings, error) {
	delay := config.DeliveryDelay(overrides)
	iceberg := config.IcebergOf(overrides)
	c, err := broker.Topic(overrides)
	if err != nil {
		c, overrides = withoutInvalid(broker, overrides)
	}
	t := &topicSettings{name: name, config: c, log: logConfig(c), delay: delay, logAppendTime: c.LogAppendTime || delay > 0, traffic: new(traffic)}
	t.log.Internal = kafkaproto.InternalTopic(name)
	if !t.log.Tiered { // local retention loses no record
		t.log.MinAge = t.minAge()
	}
	t.diskless = c.Tiering.Diskless
	t.iceberg = iceberg.Mode != ""
	t.log.HoldBytes = iceberg.RetentionBytes
	t.registryOwned = topicconfig.Owned(overrides)
	t.validation = topicconfig.ValidationOf(overrides)
	t.sampled = c.SampledValidation && err == nil && config.CheckSampledValidation(overrides, &c) == nil
	t.throttledIn, t.throttledOut = newReplicaNames(c.FollowerThrottledReplicas), newReplicaNames(c.LeaderThrottledReplicas)
	policy, interval := topicFlushPolicy(broker, &c, overrides)
	t.log.Policy = logFlushPolicy(policy)
	t.log.FlushInterval = interval
	t.adaptive = policy == adaptivePolicy
	t.rules = replication.Rules{Durable: durable(t.log.Policy)}
	t.batches = validate.NewRules(&c, t.logAppendTime)
	return t, err
}

// withoutInvalid drops only the configs that the broker rejects. Its defaults for the others could delete records that the topic retains.
func withoutInvalid(broker *config.Config, overrides map[string]string) (config.TopicConfig, map[string]string) {
	valid := maps.Clone(overrides)
	for {
		c, err := broker.Topic(valid)
		invalid, _ := errors.AsType[*config.Error](err)
		if invalid != nil && !c.Tiering.Diskless { // an ordinary topic would treat references as records
			if _, set := valid[invalid.Key]; set {
				delete(valid, invalid.Key)
				continue
			}
		}
		if len(valid) < len(overrides) { // neither a dropped remote.storage.enable nor the default that it conflicts with may delete records
			c.Tiering.DeleteOnDisable = false
			c.CleanupCompact = c.CleanupCompact && valid["cleanup.policy"] != ""
		}
		return c, valid
	}
}

// named returns a copy of the settings for another topic.
func (t *topicSettings) named(name string) *topicSettings {
	other := *t
	other.name, other.log.Internal, other.traffic = name, kafkaproto.InternalTopic(name), new(traffic)
	return &other
}

// logConfig maps a topic's configs to the storage engine's, except for the flush policy.
func logConfig(c config.TopicConfig) log.LogConfig {
	l := log.LogConfig{
		RetentionTime: c.Retention, RetentionBytes: c.RetentionBytes,
		Compact: c.CleanupCompact, Delete: c.CleanupDelete,
		SegmentBytes: c.SegmentBytes, SegmentTime: c.SegmentTime, SegmentJitter: c.SegmentJitter,
		MinDirtyRatio: c.MinCleanableDirtyRatio, DeleteRetention: c.DeleteRetention,
		MinCompactionLag: c.MinCompactionLag, MaxCompactionLag: c.MaxCompactionLag,
	}
	if c.Tiering.Enable {
		l.SegmentBytes = min(l.SegmentBytes, maxTieredSegmentBytes)
		l.References = c.Tiering.Diskless
		if l.Tiered = !c.Tiering.CopyDisable; l.Tiered {
			l.RetentionTime, l.RetentionBytes = c.Tiering.LocalRetention, c.Tiering.LocalRetentionBytes
			l.SameLimits = l.RetentionTime == c.Retention && l.RetentionBytes == c.RetentionBytes
		}
	}
	return l
}
