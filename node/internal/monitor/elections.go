package monitor

import (
	"maps"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/health"
)

var waitReasons = map[controller.OfflineReason]health.WaitReason{
	controller.Electing:         health.WaitElecting,
	controller.NoCandidate:      health.WaitCandidate,
	controller.AwaitsLastLeader: health.WaitLastLeader,
	controller.AwaitsSecondLog:  health.WaitSecondLog,
	controller.AwaitsSyncedLog:  health.WaitSyncedLog,
	controller.AwaitsAllLogs:    health.WaitAllLogs,
}

// addElections adds what a topic's partitions without a leader wait for, and the elections that may have lost records.
func addElections(topic *health.Topic, t *controller.Topic, image *controller.Image, defaults controller.Defaults) {
	unproven := controller.UnprovenReplicas{Image: image}
	losses := unproven.PossibleLosses(t.ID)
	for _, id := range slices.Sorted(maps.Keys(losses)) {
		l := losses[id]
		topic.PossibleLosses = append(topic.PossibleLosses, health.PossibleLoss{Partition: int32(id), At: l.At, From: int64(l.From), Cause: string(l.Cause)})
	}
	for i, p := range t.Partitions {
		if p.Leader != controller.NoLeader {
			continue
		}
		outage := defaults.OutageOf(image, t, p, func(id int32) bool {
			return image.Active(id) && !controller.OfflineReplicas{Image: image}.Has(t.ID, p, id)
		})
		out := &topic.Partitions[i]
		out.Unproven = unproven.Of(t.ID, p)
		out.Stale = unproven.Stale(t.ID, p)
		out.ReliedOn = unproven.ReliedOn(t.ID, p)
		out.Awaited = outage.Awaited
		out.Wait = health.Wait{Reason: waitReasons[outage.Reason], Lost: outage.Lost, Temporary: outage.Temporary}
	}
}
