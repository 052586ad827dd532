package eventlog

import (
	"log/slog"
	"testing"

	"github.com/streambus/streambus/controller"
)

func TestOnlyAFaultyReplicaIsAWarning(t *testing.T) {
	type partition = controller.Partition
	d := diff{before: controller.NewImage(), after: controller.NewImage(), departures: map[int32]string{1: "", 2: ""}}
	settled := partition{Leader: 1, Replicas: []int32{1, 2}, ISR: []int32{1, 2}}
	moving := partition{Leader: 1, Replicas: []int32{1, 2, 3}, Adding: []int32{2, 3}, ISR: []int32{1, 2}}
	for name, c := range map[string]struct {
		before, after partition
		want          slog.Level
	}{
		"lags":                    {settled, partition{Leader: 1, Replicas: []int32{1, 2}, ISR: []int32{1}}, slog.LevelWarn},
		"is corrupt":              {settled, partition{Leader: 1, LeaderEpoch: 1, Replicas: []int32{1, 2}, ISR: []int32{1}}, slog.LevelWarn},
		"lags while it is added":  {moving, partition{Leader: 1, Replicas: []int32{1, 2, 3}, Adding: []int32{2, 3}, ISR: []int32{1}}, slog.LevelWarn},
		"removed":                 {settled, partition{Leader: 1, LeaderEpoch: 1, Replicas: []int32{1}, ISR: []int32{1}}, slog.LevelInfo},
		"removed and added again": {settled, partition{Leader: 1, LeaderEpoch: 1, Replicas: []int32{1, 2}, Adding: []int32{2}, ISR: []int32{1}}, slog.LevelInfo},
	} {
		if level, reason := d.removal(change{"t", &c.before, &c.after}, 2); level != c.want {
			t.Errorf("%s: got %v (%s), want %v", name, level, reason, c.want)
		}
	}
	moved := partition{Leader: 3, LeaderEpoch: 1, Replicas: []int32{3}, ISR: []int32{3}}
	if e := d.leaderEvent(change{"t", &settled, &moved}); e.reason != "reassignment" {
		t.Errorf("a whole reassignment in one image: got %+v", e)
	}
}
