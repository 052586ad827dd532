package stall

import (
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

func TestProbationEndsWhenAPartitionNeedsTheBroker(t *testing.T) {
	const self = 2
	for name, c := range map[string]struct {
		replicas []int32
		down     []int32 // of five brokers, after this one has withdrawn
		returns  bool
	}{
		"can be spared":           {[]int32{1, 2, 3}, nil, false},
		"under min ISR":           {[]int32{1, 2, 3}, []int32{3}, true},
		"no leader":               {[]int32{1, 2}, []int32{1}, true},
		"another's under min ISR": {[]int32{1, 3}, []int32{3}, false},
	} {
		defaults := controller.Defaults{MinInSyncReplicas: 2}
		m := controller.NewMachine(controller.NewImage(), defaults)
		submit := func(command controller.Command) {
			r := m.Step(time.Unix(1e9, 0), controller.Input{Command: command})
			if err := m.Replay(r.Records); err != nil || r.Replies[0].Err != nil {
				t.Fatal(err, r.Replies[0].Err)
			}
		}
		submit(controller.CreateCluster{ID: [16]byte{1}})
		for id := int32(1); id <= 5; id++ {
			submit(controller.RegisterBroker{ID: id, Incarnation: [16]byte{1}, Clean: true})
			submit(controller.UnfenceBroker{ID: id, Epoch: int64(id)})
		}
		topic := controller.CreateTopic{Name: "t", NumPartitions: -1, ReplicationFactor: -1, Assignments: []controller.Assignment{{Brokers: c.replicas}}}
		submit(controller.CreateTopics{Topics: []controller.CreateTopic{topic}, IDs: []kafkaproto.TopicID{{9}}})
		submit(controller.BrokerHeartbeat{ID: self, Epoch: self, WantShutdown: true})
		for _, id := range c.down {
			submit(controller.FenceBroker{ID: id, Epoch: int64(id)})
		}

		testwait.Bubble(t, func(t *testing.T) {
			d, hang := startDetector(t, env.System().Clock, limit)
			d.roles = Roles{NodeID: self, Defaults: defaults}
			resume := hang()
			time.Sleep(2 * limit)
			if d.MayReturn(m.Image()) {
				t.Errorf("%s: returns while it is stalled", name)
			}
			resume()
			time.Sleep(time.Second)
			if left := d.ProbationLeft(); d.MayReturn(m.Image()) != c.returns || left <= 0 || left >= limit {
				t.Errorf("%s: returns %t, with %v left", name, !c.returns, left)
			}
		})
	}
}
