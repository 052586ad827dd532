package monitor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/health"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/replication"
)

// addAdaptiveFlushing adds what the metadata says about a topic under the flush policy adaptive. The topic may have another policy by now.
func addAdaptiveFlushing(topic *health.Topic, t *controller.Topic, image *controller.Image, defaults *config.Config) {
	unproven := controller.UnprovenReplicas{Image: image}
	losses := unproven.PossibleLosses(t.ID)
	for _, id := range slices.Sorted(maps.Keys(losses)) {
		topic.PossibleLosses = append(topic.PossibleLosses, health.PossibleLoss{Partition: int32(id), At: losses[id].At, From: int64(losses[id].From)})
	}
	for i := range topic.Partitions {
		p := &topic.Partitions[i]
		p.ReliedOn = unproven.ReliedOn(t.ID, t.Partitions[i])
		if p.ReliedOn != nil { // it includes all candidates
			p.Awaited = slices.DeleteFunc(slices.Clone(p.ReliedOn), image.Active)
		}
	}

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
