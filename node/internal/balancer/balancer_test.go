package balancer

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/node/internal/quorumtest"
)

// Without peers the balancer knows no replica sizes, so it can't throttle by bytes and copies one replica at a time.
func TestReplicasLeaveADeadBrokerOneAtATime(t *testing.T) {
	for name, c := range map[string]struct {
		mode   string
		active bool
		want   int
	}{
		"on":                 {"on", true, 1},
		"leaders only":       {"leaders", true, 0},
		"off":                {"off", true, 0},
		"standby controller": {"on", false, 0},
	} {
		t.Run(name, func(t *testing.T) {
			testwait.Bubble(t, func(t *testing.T) {
				cfg, _, err := config.Load(config.Sources{Set: []string{"balancer.mode=" + c.mode, "balancer.dead.broker.ms=60000"}})
				if err != nil {
					t.Fatal(err)
				}
				q := quorumtest.New(t)
				topic := controller.CreateTopic{Name: "orders", NumPartitions: -1, ReplicationFactor: -1}
				for p := range kafkaproto.PartitionID(4) {
					topic.Assignments = append(topic.Assignments, controller.Assignment{Partition: p, Brokers: []int32{1, 2}})
				}
				q.MustSubmit(controller.CreateTopics{Topics: []controller.CreateTopic{topic}, IDs: []kafkaproto.TopicID{{1}}})
				q.Fence(1)
				b := New(Options{
					Clock: env.System().Clock, Config: cfg, Logger: slog.New(slog.DiscardHandler), Quorum: q,
					Active:   func() bool { return c.active },
					Retrying: func(operation string, err error, _ ...any) { t.Errorf("%s: %v", operation, err) },
				})
				b.Watch(q.Image(), controller.Changes{All: true})
				go b.Run(t.Context())
				time.Sleep(59 * time.Second)
				if n := assignedTo(q.Image(), 3); n != 0 {
					t.Errorf("%d reassignments before balancer.dead.broker.ms", n)
				}
				time.Sleep(time.Minute)
				if n := assignedTo(q.Image(), 3); n != c.want {
					t.Errorf("%d reassignments, want %d", n, c.want)
				}
			})
		})
	}
}

func assignedTo(image *controller.Image, broker int32) (n int) {
	for topic := range image.Topics() {
		for _, p := range topic.Partitions {
			if slices.Contains(p.Targets(), broker) {
				n++
			}
		}
	}
	return n
}
