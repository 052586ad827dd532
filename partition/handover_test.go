package partition

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension/handover"
	"github.com/streambus/streambus/kafkaproto"
)

func handoverOf(p *Partition) handover.Request {
	epoch, _ := p.Epoch()
	return handover.Request{WaitMillis: 2000, PauseMillis: 5000, Partitions: []handover.Partition{
		{Topic: p.id.Topic[:], Partition: int32(p.id.Partition), LeaderEpoch: int32(epoch)},
	}}
}

func TestHandoverWaitsForFollowersWithinItsLimit(t *testing.T) {
	for _, policy := range []string{"always", "interval", "never", "adaptive"} {
		t.Run(policy, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, policy, "replica.lag.time.max.ms=3600000")
				id := kafkaproto.TopicPartition{Topic: c.topicOn("orders", 1, 2, 3)}
				c.mustProduce(id, "one")
				c.net.isolate(2, true)
				if got := c.produceTo(1, id, 1, batch("two")); got.Err != nil {
					t.Fatal(got.Err)
				}
				p := c.on(1, id)
				if got := p.manager.handOver(handoverOf(p)); got.Lagging != 1 {
					t.Errorf("with an isolated follower: %+v", got)
				}
				c.net.isolate(2, false)
				got := p.manager.handOver(handoverOf(p))
				if end := c.on(2, id).log().Ends().Written; got.Lagging != 0 || end != 2 {
					t.Errorf("%+v, and the follower's log ends at %d", got, end)
				}
			})
		})
	}
}

func TestSlowDiskShortensOnlyItsOwnHandovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, "always", "replica.lag.time.max.ms=3600000")
		id := kafkaproto.TopicPartition{Topic: c.topicOn("orders", 1, 2, 3)}
		c.mustProduce(id, "one")
		c.net.isolate(2, true)
		if got := c.produceTo(1, id, 1, batch("two")); got.Err != nil {
			t.Fatal(got.Err)
		}
		p := c.on(1, id)
		disks := &p.manager.proposals.disks
		for _, slow := range []*Dir{new(Dir), p.Dir()} {
			synctest.Wait() // the monitor's next check replaces the status
			disks.mu.Lock()
			disks.dirs[0].status = SlowDisk{Dir: slow, Latency: time.Second, Outlier: true}
			disks.mu.Unlock()
			began := time.Now()
			p.manager.handOver(handoverOf(p))
			if waited, own := time.Since(began), slow == p.Dir(); (waited < 2*slowDiskHandoverWait) != own {
				t.Errorf("waited for %v; the partition's own disk is slow: %v", waited, own)
			}
		}
	})
}

func TestPausedLeaderNamesItsSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, "always")
		p := n.one("orders")
		n.manager.handOver(handoverOf(p))
		waiting := n.send(p, 1, batch("rejected"))
		n.send(p, 0, batch("appended"))
		n.advance(time.Second)
		waiting.silent()
		p.becomeFollower(leaderHint{2, 9}, true)
		if got := waiting.waitErr(kafkaproto.ErrNotLeaderOrFollower); got.LeaderID != 2 || got.LeaderEpoch != 9 {
			t.Errorf("result: %+v", got)
		}
		if end := p.log().Ends().Next; end != 1 {
			t.Errorf("the log ends at %d", end)
		}
	})
}

func TestPauseExpiresIfTheLeaderStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, "always")
		p := n.one("orders")
		n.manager.handOver(handoverOf(p))
		waiting := n.send(p, -1, batch("rejected"))
		n.advance(time.Second)
		n.manager.handOver(handoverOf(p))
		n.advance(4 * time.Second)
		waiting.silent()
		n.advance(time.Second)
		waiting.waitErr(kafkaproto.ErrNotLeaderOrFollower)
		n.send(p, -1, batch("accepted")).waitOK()
	})
}

func TestPauseDoesNotOutliveItsEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, "always")
		p := n.one("orders")
		req := handoverOf(p)
		n.manager.handOver(req)
		n.bump()
		n.manager.Apply(n.img, controller.Changes{All: true})
		n.send(p, -1, batch("in the next epoch")).waitOK()
		n.manager.handOver(req)
		n.send(p, -1, batch("after a late copy")).waitOK()
	})
}

func TestHandoverIsNotThrottled(t *testing.T) {
	n := startNode(t, "always")
	p := n.one("orders", "leader.replication.throttled.replicas", "*")
	n.manager.throttles.outgoing.set(0)
	joining := &ReadRequest{ReplicaID: 2}
	before, _ := p.throttleFollower(joining)
	n.manager.handOver(handoverOf(p))
	if during, _ := p.throttleFollower(joining); !before || during {
		t.Errorf("the follower waits before the handover: %v; during it: %v", before, during)
	}
}
