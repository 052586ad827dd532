package partition

import (
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

func TestBoundsDistinguishAFailedReplicaFromADeletedOne(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, "always")
		deleted, failed := n.one("deleted"), n.one("failed")
		n.happen(&controller.TopicDeleted{ID: deleted.id.Topic})
		if b, ok := n.manager.Bounds(deleted.id); ok || b != (Bounds{}) {
			t.Errorf("deleted: %+v, %v", b, ok)
		}
		n.send(failed, -1, batch("a")).waitOK()
		n.faults.Change(func(h *env.FaultHooks) { h.SyncData = func(string) error { return syscall.EIO } })
		n.send(failed, -1, batch("b")).waitErr(kafkaproto.ErrKafkaStorageError)
		synctest.Wait()
		if b, ok := n.manager.Bounds(failed.id); ok || b != (Bounds{Offline: true}) {
			t.Errorf("failed: %+v, %v", b, ok)
		}
	})
}

func TestBoundsOfAFollowerDoNotSearchForTheDueOffset(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, "always")
		p := n.one("t", delayKey, "1000")
		n.send(p, -1, batch("a", "b")).waitOK()
		if b, ok := n.manager.Bounds(p.id); !ok || b.Waiting != 2 {
			t.Errorf("leader: %+v, %v", b, ok)
		}
		n.happen(&controller.PartitionChanged{Topic: p.id.Topic, Partition: controller.Partition{
			Replicas: []int32{1, 2}, ISR: []int32{2}, Leader: 2, LeaderEpoch: 5, PartitionEpoch: 1,
		}})
		if b, ok := n.manager.Bounds(p.id); ok || b.End != 2 || b.Waiting != 0 {
			t.Errorf("follower: %+v, %v", b, ok)
		}
	})
}
