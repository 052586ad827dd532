package lag

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

func TestLastLagStaysWhileTheLeaderDoesNotRespond(t *testing.T) {
	image, l, committed := cluster(t), &leader{t: t, failed: -1}, int64(70)
	s := New(Options{
		Clock: env.NewFakeClock(now), NodeID: 1, Image: func() *controller.Image { return image }, Ask: l.send,
		Groups: func(_ any, done func([]any, error)) {
			done([]any{[]groups.GroupOverview{overview("a", committed)}}, nil)
		},
	})
	for i, step := range []struct {
		do   func()
		want string
	}{
		{func() {}, "30 1m30s true false"},
		{func() { l.err = errors.New("no connection") }, "30 1m30s true true"},
		{func() {}, "30 1m30s true true"},
		{func() { l.err = nil }, "30 1m30s true false"},
		{func() { l.err, committed = errors.New("no connection"), 80 }, "0 0s false false"},
	} {
		step.do()
		s.Take(t.Context())
		topic := s.Last().Group("a").Topics[0]
		records, behind, _, known := topic.Sum(now.Add(time.Minute))
		if got := fmt.Sprint(records, behind, known, topic.Partitions[0].Stale); got != step.want {
			t.Errorf("step %d: records, age, known and stale are %s, want %s", i, got, step.want)
		}
	}
}

func TestUnavailableCoordinatorDoesNotFreezeTheSample(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		events := []controller.Event{&controller.TopicCreated{ID: kafkaproto.TopicID{2}, Name: kafkaproto.OffsetsTopic}}
		for id := range kafkaproto.PartitionID(2) {
			events = append(events, &controller.PartitionChanged{Topic: kafkaproto.TopicID{2}, Partition: controller.Partition{ID: id, Replicas: []int32{1}, ISR: []int32{1}, Leader: 1}})
		}
		image, _, err := cluster(t).Replay(events)
		if err != nil {
			t.Fatal(err)
		}
		healthy := kafkaproto.CoordinatorPartition("a", 2)
		committed := int64(0)
		var other func(done func(any, error)) // the coordinator of group b
		l := &leader{t: t, failed: -1}
		s := New(Options{
			Clock: env.System().Clock, NodeID: 1, Image: func() *controller.Image { return image }, Ask: l.send,
			Groups: func(_ any, done func([]any, error)) { done(nil, kafkaproto.ErrCoordinatorLoadInProgress) },
			Coordinator: func(partition int32, _ any, done func(any, error)) {
				if partition == healthy {
					done([]groups.GroupOverview{overview("a", committed)}, nil)
				} else {
					other(done)
				}
			},
		})
		for i, step := range []struct {
			other func(done func(any, error))
			want  string
		}{
			{func(done func(any, error)) { done([]groups.GroupOverview{overview("b", 5)}, nil) }, "a: orders/0=10+90(30); b: orders/0=5+95(30)"},
			{func(done func(any, error)) { done(nil, kafkaproto.ErrCoordinatorLoadInProgress) }, "a: orders/0=20+80(30); b: orders/0=5+95(30)"},
			{func(func(any, error)) {}, "a: orders/0=30+70(30); b: orders/0=5+95(30)"},
			{func(done func(any, error)) { done(nil, kafkaproto.ErrNotCoordinator) }, "a: orders/0=40+60(30)"},
		} {
			other = step.other
			committed += 10
			s.Take(t.Context())
			if got := show(s.Last()); got != step.want {
				t.Errorf("step %d:\ngot  %s\nwant %s", i, got, step.want)
			}
		}
	})
}

func TestGroupsWithMembersAreDiagnosedFirstWithinTheMemoryLimit(t *testing.T) {
	image, l := cluster(t), &leader{t: t, failed: -1}
	all := []groups.GroupOverview{overview("a", 1, 1), overview("b", 1, 1), overview("c", 1, 1)}
	all[0].Members = 0
	s := New(Options{
		Clock: env.NewFakeClock(now), NodeID: 1, Image: func() *controller.Image { return image }, Ask: l.send, MemoryBytes: 5 * diagnosis.BytesPerPartition,
		Groups: func(_ any, done func([]any, error)) { done([]any{all}, nil) },
	})
	s.Take(t.Context())
	if len(s.histories) != 1 || s.histories["b"] == nil || s.Last().Skipped != 1 {
		t.Errorf("the histories are %v, and %d groups with members were skipped", s.histories, s.Last().Skipped)
	}
	if g := s.Last().Group("c"); g.Diagnosis.State != diagnosis.Unknown || g.Topics[0].Partitions[0].Records != 99 {
		t.Errorf("a skipped group must keep its lag: %+v", g)
	}
}
