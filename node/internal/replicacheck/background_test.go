package replicacheck

import (
	"slices"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

func TestBackgroundRateRisesWithTheDataUnlessItIsSet(t *testing.T) {
	const halfWeek = 7 * 24 * 3600 / 2
	for _, c := range []struct {
		set         []string
		bytes, want int64
	}{
		{nil, 1e9, 4 << 20},
		{nil, 50e6 * halfWeek, 50e6},
		{[]string{"replica.verify.interval.ms=1000"}, 1e9, 4 << 20},
		{[]string{"replica.verify.interval.ms=1209600000"}, 50e6 * halfWeek, 25e6},
		{[]string{rateKey + "=4194304"}, 50e6 * halfWeek, 4 << 20},
	} {
		cfg, _, err := config.Load(config.Sources{Set: c.set})
		if err != nil {
			t.Fatal(err)
		}
		if got := backgroundRate(cfg, c.bytes); got != c.want {
			t.Errorf("%d bytes with %v: %d per second, want %d", c.bytes, c.set, got, c.want)
		}
	}
}

func TestBackgroundRunResumesInsideATopic(t *testing.T) {
	var events []controller.Event
	for _, name := range []string{"a", "b", "c"} {
		id := kafkaproto.TopicID{name[0]}
		events = append(events, &controller.TopicCreated{ID: id, Name: name})
		for p := range kafkaproto.PartitionID(2) {
			events = append(events, &controller.PartitionChanged{Topic: id, Partition: controller.Partition{ID: p, Leader: 1, Replicas: []int32{1}, ISR: []int32{1}}})
		}
	}
	image, _, err := controller.NewImage().Replay(events)
	if err != nil {
		t.Fatal(err)
	}
	_, resumeAt := (&state{data: stored{ResumeAt: "b", ResumePartition: 1}}).lastRun()
	var got []runPosition
	for at := range remaining(image, resumeAt) {
		got = append(got, at)
	}
	if want := []runPosition{{"b", 1}, {"c", 0}, {"c", 1}}; !slices.Equal(got, want) {
		t.Errorf("%v remain, want %v", got, want)
	}
}
