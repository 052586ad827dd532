package partition

import (
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// deletionOf returns the events with which the controller deletes a topic.
func deletionOf(img *controller.Image, id kafkaproto.TopicID) []controller.Event {
	command := controller.DeleteTopics{Topics: []controller.DeleteTopic{{ID: id}}}
	return controller.NewMachine(img, controller.Defaults{}).Step(time.Time{}, controller.Input{Command: command}).Records
}

// reassignment moves a partition to broker 2.
func reassignment(id kafkaproto.TopicID, leader int32, epoch kafkaproto.LeaderEpoch) []controller.Event {
	return []controller.Event{&controller.PartitionChanged{Topic: id, Partition: controller.Partition{
		Replicas: []int32{2}, ISR: []int32{2}, Leader: leader, LeaderEpoch: epoch, PartitionEpoch: 9,
	}}}
}

// startAfter restarts the node with metadata changes that it has missed.
func (n *testNode) startAfter(events []controller.Event) {
	n.t.Helper()
	n.close()
	var err error
	n.img, _, err = n.img.Replay(events)
	n.must(err)
	n.open()
}

func TestMissedChangesDeleteALogOnlyOnEvidence(t *testing.T) {
	const written = 5 // the leader epoch of the log's record
	type missed func(*controller.Image, kafkaproto.TopicID) []controller.Event
	moved := func(leader int32, epoch kafkaproto.LeaderEpoch) missed {
		return func(_ *controller.Image, id kafkaproto.TopicID) []controller.Event {
			return reassignment(id, leader, epoch)
		}
	}
	for name, c := range map[string]struct {
		missed  missed
		deleted bool
	}{
		"deleted topic": {deletionOf, true},
		"forgotten topic": {func(_ *controller.Image, id kafkaproto.TopicID) []controller.Event {
			return []controller.Event{&controller.TopicDeleted{ID: id}}
		}, false},
		"reassigned":                  {moved(2, written+1), true},
		"reassigned and offline":      {moved(controller.NoLeader, written+1), false},
		"metadata older than the log": {moved(2, written-1), false},
		"restored metadata":           {moved(2, written-1+1<<16), false},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			n := startNode(t, "always")
			id := n.one("t").id
			for range written {
				n.restart()
			}
			n.send(n.partition(id.Topic, 0), -1, batch("a")).waitOK()
			n.startAfter(c.missed(n.img, id.Topic))
			if held, quarantined := n.engine.Holds(id), len(n.quarantined) > 0; held == c.deleted || quarantined == c.deleted {
				t.Errorf("log held: %v, quarantined: %v", held, quarantined)
			}
		})
	}
}

func TestDeletingATopicEndsItsQuarantine(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		for _, whileDown := range []bool{false, true} {
			n := startNode(t, "always")
			id := n.one("t").id
			n.startAfter(reassignment(id.Topic, controller.NoLeader, 1))
			if len(n.quarantined) != 1 {
				t.Fatalf("quarantined: %v", n.quarantined)
			}
			if events := deletionOf(n.img, id.Topic); whileDown {
				n.startAfter(events)
			} else {
				n.happen(events...)
			}
			if n.engine.Holds(id) {
				t.Errorf("deleted while the node was down: %v: the log is still there", whileDown)
			}
		}
	})
}
