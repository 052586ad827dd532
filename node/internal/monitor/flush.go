package monitor

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/partition/replication"
)

// ownFlushPolicy returns the policy that a topic's configs select (partition/flush.go), or "" for the broker's.
func ownFlushPolicy(configs map[string]string) string {
	if config.Canonical(configs, "flush.messages") == "1" {
		return "always"
	}
	return config.Canonical(configs, "flush.policy")
}

// addAdaptiveFlushing says why a topic under the flush policy adaptive always waits for syncs.
func addAdaptiveFlushing(topic *health.Topic, t *controller.Topic, image *controller.Image, defaults *config.Config) {
	if cmp.Or(ownFlushPolicy(image.Config(controller.TopicConfig, t.Name)), defaults.String("log.flush.policy")) != "adaptive" {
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
