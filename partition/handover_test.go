package partition

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension/handover"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

// handoverOf returns a request as release 0.7.0 sends it, unless there are successors.
func handoverOf(p *Partition, successors ...int32) handover.Request {
	epoch, _ := p.Epoch()
	return handover.Request{WaitMillis: 2000, PauseMillis: 5000, Partitions: []handover.Partition{
		{Topic: p.id.Topic[:], Partition: int32(p.id.Partition), LeaderEpoch: int32(epoch), Successors: successors},
	}}
}

// handOverAll returns the last response.
func (m *Manager) handOverAll(req handover.Request) (last handover.Response) {
	m.handOver(m.ctx, req, func(resp handover.Response) { last = resp })
	return last
}

// behindCluster has an acks=1 record that the isolated follower lacks.
func behindCluster(t *testing.T, policy string, replicas ...int32) (*testCluster, *Partition) {
	c := startCluster(t, policy, "replica.lag.time.max.ms=3600000")
	id := kafkaproto.TopicPartition{Topic: c.topicOn("orders", replicas...)}
	c.mustProduce(id, "one")
	c.net.isolate(2, true)
	if got := c.produceTo(1, id, 1, batch("two")); got.Err != nil {
		t.Fatal(got.Err)
	}
	return c, c.on(1, id)
}

func TestHandoverWaitsForFollowersWithinItsLimit(t *testing.T) {
	for _, policy := range []string{"always", "interval", "never", "adaptive"} {
		t.Run(policy, func(t *testing.T) {
			testwait.Bubble(t, func(t *testing.T) {
				c, p := behindCluster(t, policy, 1, 2, 3)
				began := time.Now()
				p.manager.handOverAll(handoverOf(p))
				if waited := time.Since(began); waited < 2*time.Second || waited > 3*time.Second {
					t.Errorf("with an isolated follower, the wait takes %v", waited)
				}
				if got := p.manager.handOverAll(handoverOf(p, 2, 3)); got.Choices[0] != (handover.Choice{Successor: 3, End: 2}) || got.WaitedMillis > 500 {
					t.Errorf("with a second successor: %+v", got)
				}
				c.net.isolate(2, false)
				p.manager.handOverAll(handoverOf(p))
				if end := c.on(2, p.id).log().Ends().Written; end != 2 {
					t.Errorf("the follower's log ends at %d", end)
				}
			})
		})
	}
}

func TestOptionalHandoverToALaggingFollowerIsRejected(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c, p := behindCluster(t, "always", 1, 2)
		req := handoverOf(p, 2)
		req.Partitions[0].Optional = true
		for _, farBehind := range []bool{false, true} {
			got := p.manager.handOverAll(req)
			if got.Choices[0].Successor != handover.NoSuccessor || (got.WaitedMillis == 0) != farBehind || lacksSuccessor(p) != farBehind {
				t.Errorf("far behind: %v: %+v, and lacksSuccessor is %v", farBehind, got, lacksSuccessor(p))
			}
			if got := c.produceTo(1, p.id, 1, batch("at once")); got.Err != nil {
				t.Errorf("after the refusal: %v", got.Err)
			}
			time.Sleep(maxSuccessorLag)
		}
		if got := p.manager.handOverAll(handoverOf(p, 2)); got.Choices[0] != (handover.Choice{Successor: 2, End: 1, LosesRecords: true}) || got.WaitedMillis < 2000 {
			t.Errorf("a shutdown: %+v", got)
		}
	})
}

func TestChoiceOfASuccessor(t *testing.T) {
	const undecided = -2
	ends := func(first, second kafkaproto.Offset) []successorEnd { return []successorEnd{{2, first}, {3, second}} }
	for name, c := range map[string]struct {
		progress handoverProgress
		want     int32
	}{
		"the best is complete":              {handoverProgress{successors: ends(10, 12)}, 2},
		"the best gets a moment":            {handoverProgress{successors: ends(9, 10)}, undecided},
		"the second is complete":            {handoverProgress{successors: ends(9, 10), waited: preferenceWait}, 3},
		"a request waits for a third":       {handoverProgress{successors: ends(10, 10), awaitingAcks: true}, undecided},
		"the third has stalled":             {handoverProgress{successors: ends(10, 10), awaitingAcks: true, stalled: true}, 2},
		"only unacknowledged ones are lost": {handoverProgress{successors: ends(7, 8), acknowledged: 8, stalled: true}, 3},
		"acknowledged ones would be lost":   {handoverProgress{successors: ends(7, 8), acknowledged: 9, stalled: true}, undecided},
		"the time is over":                  {handoverProgress{successors: ends(7, 8), acknowledged: 9, overdue: true}, 3},
		"an optional change":                {handoverProgress{successors: ends(7, 8), optional: true, stalled: true}, handover.NoSuccessor},
		"all seem fenced":                   {handoverProgress{}, undecided},
		"all are fenced":                    {handoverProgress{waited: preferenceWait}, handover.NoSuccessor},
	} {
		c.progress.end = 10
		choice, decided := c.progress.choose()
		if decided != (c.want != undecided) || decided && choice.Successor != c.want {
			t.Errorf("%s: %+v, decided: %v", name, choice, decided)
		}
	}
}

func TestSlowDiskShortensOnlyItsOwnHandovers(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		_, p := behindCluster(t, "always", 1, 2, 3)
		disks := &p.manager.disks
		for _, slow := range []*Dir{new(Dir), p.Dir()} {
			synctest.Wait() // the monitor's next check replaces the status
			disks.mu.Lock()
			disks.dirs[0].status = SlowDisk{Dir: slow, Latency: time.Second, Outlier: true}
			disks.mu.Unlock()
			began := time.Now()
			p.manager.handOverAll(handoverOf(p))
			if waited, own := time.Since(began), slow == p.Dir(); (waited < 2*slowDiskHandoverWait) != own {
				t.Errorf("waited for %v; the partition's own disk is slow: %v", waited, own)
			}
		}
	})
}

func TestPausedLeaderNamesItsSuccessor(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, "always")
		p := n.one("orders")
		n.manager.handOverAll(handoverOf(p))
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
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, "always")
		p := n.one("orders")
		n.manager.handOverAll(handoverOf(p))
		waiting := n.send(p, -1, batch("rejected"))
		n.advance(time.Second)
		n.manager.handOverAll(handoverOf(p))
		n.advance(4 * time.Second)
		waiting.silent()
		n.advance(time.Second)
		waiting.waitErr(kafkaproto.ErrNotLeaderOrFollower)
		n.send(p, -1, batch("accepted")).waitOK()
	})
}

func TestPauseDoesNotOutliveItsEpoch(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, "always")
		p := n.one("orders")
		req := handoverOf(p)
		n.manager.handOverAll(req)
		n.bump()
		n.manager.Apply(n.img, controller.Changes{All: true})
		n.send(p, -1, batch("in the next epoch")).waitOK()
		n.manager.handOverAll(req)
		n.send(p, -1, batch("after a late copy")).waitOK()
	})
}

func TestHandoverIsNotThrottled(t *testing.T) {
	n := startNode(t, "always")
	p := n.one("orders", "leader.replication.throttled.replicas", "*")
	n.manager.throttles.outgoing.set(0)
	joining := &ReadRequest{ReplicaID: 2}
	before, _ := p.throttleFollower(joining)
	n.manager.handOverAll(handoverOf(p))
	if during, _ := p.throttleFollower(joining); !before || during {
		t.Errorf("the follower waits before the handover: %v; during it: %v", before, during)
	}
}

// lacksSuccessor reports whether p leads, and all its in-sync followers are far behind.
func lacksSuccessor(p *Partition) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.isrState != nil && p.allFarBehind(p.isrState.followersInSync())
}
