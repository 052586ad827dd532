package persister

import (
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

// Metadata returns the configuration and topic metadata for share coordinators.
func Metadata(c *config.Config, image *controller.Image) shares.Metadata {
	return shares.Metadata{
		Options: shares.Options{
			UpdatesPerSnapshot: c.Int("share.coordinator.snapshot.update.records.per.snapshot"),
			SnapshotInterval:   c.Duration("share.coordinator.cold.partition.snapshot.interval.ms"),
			PruneInterval:      c.Duration("share.coordinator.state.topic.prune.interval.ms"),
		},
		Partitions: func(id kafkaproto.TopicID) int32 {
			if t, ok := image.TopicByID(id); ok {
				return int32(len(t.Partitions))
			}
			return 0
		},
	}
}
