package monitor

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/health"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/replication"
)

// addAdaptiveFlushing says why a topic under the flush policy adaptive always waits for syncs.
func addAdaptiveFlushing(topic *health.Topic, t *controller.Topic, image *controller.Image, defaults *config.Config) {
	own := image.Config(controller.TopicConfig, t.Name)
	overridden := config.Canonical(own, "flush.policy") == "" && (own["flush.ms"] != "" || config.Canonical(own, "flush.messages") == "1")
	if overridden || cmp.Or(config.Canonical(own, "flush.policy"), defaults.String("log.flush.policy")) != "adaptive" {
		return
	}
	unprotected := slices.IndexFunc(t.Partitions, func(p *controller.Partition) bool { return !replication.Protects(p.Replicas, image.Rack) })
	switch {
	case image.Features()[controller.StreambusVersion] < controller.FlushPolicyLevel:
		topic.NotAdaptive = fmt.Sprintf("%s is below %d", controller.StreambusVersion, controller.FlushPolicyLevel)
	case unprotected >= 0:
		topic.NotAdaptive = fmt.Sprintf("the replicas of partition %d are in fewer than three racks", unprotected)
	}
}

// minTimedAppends keeps a few slow syncs on an idle broker from being reported as its share.
const minTimedAppends = 30

// syncWaitOf returns nil if the sample is too small.
func syncWaitOf(w partition.SyncWait) *health.SyncWait {
	if w.Appends < minTimedAppends || w.Total == 0 {
		return nil
	}
	return &health.SyncWait{Percent: int32(100 * w.Syncs.Seconds() / w.Total.Seconds()), MeanMicros: w.Syncs.Microseconds() / int64(w.Appends)}
}
