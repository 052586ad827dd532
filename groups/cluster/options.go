package cluster

import (
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/groups/consumer"
	"github.com/streambus/streambus/groups/share"
	"github.com/streambus/streambus/groups/streams"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

// Options returns the configuration of group coordinators: the node's properties, and the per-group configs in image.
func Options(c *config.Config, image *controller.Image) groups.Options {
	return groups.Options{
		Classic: classic.Options{
			InitialRebalanceDelay: c.Duration("group.initial.rebalance.delay.ms"),
			MinSessionTimeout:     c.Duration("group.min.session.timeout.ms"),
			MaxSessionTimeout:     c.Duration("group.max.session.timeout.ms"),
			MaxSize:               c.Int("group.max.size"),
		},
		Consumer:         consumerOptions(c, image),
		Share:            shareOptions(c, image),
		Streams:          streamsOptions(c, image),
		MaxMetadataBytes: c.Int("offset.metadata.max.bytes"),
		OffsetRetention:  time.Duration(c.Int64("offsets.retention.minutes")) * time.Minute,
		RetentionCheck:   c.Duration("offsets.retention.check.interval.ms"),
		MaxBatchBytes:    maxBatchBytes(c, image),
	}
}

// OptionsChanged reports whether the metadata changes may affect Options.
func OptionsChanged(c controller.Changes) bool {
	return c.ConfigsOf(controller.BrokerConfig) || c.ConfigsOf(controller.GroupConfig) ||
		slices.Contains(c.Configs, controller.ConfigResource{Kind: controller.TopicConfig, Name: kafkaproto.OffsetsTopic})
}

// maxBatchBytes returns the size of the largest batch that __consumer_offsets accepts.
func maxBatchBytes(c *config.Config, image *controller.Image) int {
	topic, err := c.StoredTopic(image.Config(controller.TopicConfig, kafkaproto.OffsetsTopic))
	if err != nil {
		return c.Int("message.max.bytes") // the partitions report the error, and also fall back to the broker's defaults
	}
	return min(topic.MaxMessageBytes, int(topic.SegmentBytes))
}

func consumerOptions(c *config.Config, image *controller.Image) consumer.Options {
	policy := strings.ToLower(c.String("group.consumer.migration.policy"))
	var assignors []string
	for _, name := range c.List("group.consumer.assignors") {
		assignors = append(assignors, config.ConsumerAssignors[name])
	}
	return consumer.Options{
		Times: consumer.Times{
			SessionTimeout:     c.Duration("group.consumer.session.timeout.ms"),
			HeartbeatInterval:  c.Duration("group.consumer.heartbeat.interval.ms"),
			AssignmentInterval: c.Duration("group.consumer.assignment.interval.ms"),
		},
		OfGroup:      consumerTimes(c, image),
		MaxSize:      c.Int("group.consumer.max.size"),
		Assignors:    assignors,
		RegexRefresh: c.Duration("group.consumer.regex.refresh.interval.ms"),
		Migration:    consumer.Migration{Upgrade: policy == "upgrade" || policy == "bidirectional", Downgrade: policy == "downgrade" || policy == "bidirectional"},
	}
}

func shareOptions(c *config.Config, image *controller.Image) share.Options {
	return share.Options{
		Times: share.Times{
			SessionTimeout:     c.Duration("group.share.session.timeout.ms"),
			HeartbeatInterval:  c.Duration("group.share.heartbeat.interval.ms"),
			AssignmentInterval: c.Duration("group.share.assignment.interval.ms"),
		},
		OfGroup:         shareTimes(c, image),
		MaxSize:         c.Int("group.share.max.size"),
		InitializeRetry: c.Duration("group.share.initialize.retry.interval.ms"),
	}
}

// streamsOptions returns the broker's and the per-group settings. A group config has the name of the broker property
// without the "group." prefix.
func streamsOptions(c *config.Config, image *controller.Image) streams.Options {
	const tags = "streams.rack.aware.assignment.tags"
	settings := func(number func(name string) int64, tags []string) streams.Settings {
		value := func(name string) time.Duration { return time.Duration(number(name)) * time.Millisecond }
		return streams.Settings{
			SessionTimeout: value("streams.session.timeout.ms"), HeartbeatInterval: value("streams.heartbeat.interval.ms"),
			AssignmentInterval: value("streams.assignment.interval.ms"), InitialDelay: value("streams.initial.rebalance.delay.ms"),
			OffsetInterval: value("streams.task.offset.interval.ms"), RecoveryLag: number("streams.acceptable.recovery.lag"),
			Standbys: int(number("streams.num.standby.replicas")), RequiredTags: strings.Join(tags, ","),
		}
	}
	out := streams.Options{
		Settings: settings(func(name string) int64 { return c.Int64("group." + name) }, c.List("group."+tags)),
		OfGroup:  map[string]streams.Settings{}, MaxSize: c.Int("group.streams.max.size"),
	}
	for name := range image.ConfigNames(controller.GroupConfig) {
		set := image.Config(controller.GroupConfig, name)
		out.OfGroup[name] = settings(func(name string) int64 { return config.GroupInt(c, set, name) }, config.GroupList(c, set, tags))
	}
	return out
}

func consumerTimes(c *config.Config, image *controller.Image) map[string]consumer.Times {
	return groupOverrides(c, image, func(value func(string) time.Duration) consumer.Times {
		return consumer.Times{
			SessionTimeout: value("consumer.session.timeout.ms"), HeartbeatInterval: value("consumer.heartbeat.interval.ms"),
			AssignmentInterval: value("consumer.assignment.interval.ms"),
		}
	})
}

func shareTimes(c *config.Config, image *controller.Image) map[string]share.Times {
	return groupOverrides(c, image, func(value func(string) time.Duration) share.Times {
		return share.Times{
			SessionTimeout: value("share.session.timeout.ms"), HeartbeatInterval: value("share.heartbeat.interval.ms"),
			AssignmentInterval: value("share.assignment.interval.ms"),
		}
	})
}

// groupOverrides returns the settings of each group that has its own configs. The values are clamped to the broker's
// current bounds, even if they were set under different bounds.
func groupOverrides[T any](c *config.Config, image *controller.Image, times func(value func(name string) time.Duration) T) map[string]T {
	out := map[string]T{}
	for name := range image.ConfigNames(controller.GroupConfig) {
		set := image.Config(controller.GroupConfig, name)
		out[name] = times(func(name string) time.Duration {
			return time.Duration(config.GroupInt(c, set, name)) * time.Millisecond
		})
	}
	return out
}
