package partition

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// startWithEligibleFollower returns a partition whose replica on node 3 runs, but is in the ELR.
func startWithEligibleFollower(t *testing.T) (*testCluster, kafkaproto.TopicPartition) {
	c := startStableCluster(t, "always")
	id := kafkaproto.TopicPartition{Topic: c.topic("t", 1, "min.insync.replicas", "3")}
	c.mustProduce(id, "one")
	c.do(controller.FenceBroker{ID: 3, Epoch: c.nodes[3].epoch})
	if p := c.state(id); !slices.Contains(p.ELR, 3) {
		t.Fatalf("the partition is %+v", p)
	}
	return c, id
}

func TestCorruptFollowerLeavesTheELRBeforeItTruncates(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, id := startWithEligibleFollower(t)
		repair := &refetch{0, make(chan struct{})}
		c.nodes[3].manager.corruption.refetches.Store(c.on(3, id), repair)
		c.nodes[1].crash(false) // the follower finds the corruption when the next leader epoch begins
		<-repair.truncated
		if p := c.state(id); slices.Contains(p.ELR, 3) {
			t.Errorf("the truncated replica is eligible: %+v", p)
		}
	})
}

func TestOfflineFollowerLeavesTheELR(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, id := startWithEligibleFollower(t)
		c.nodes[3].manager.corruption.reportOffline([]kafkaproto.TopicPartition{id})
		testwait.Until(t, "the replica leaves the ELR", func() bool { return !slices.Contains(c.state(id).ELR, 3) })
	})
}

// corruptWAL changes the first byte of a value in the WAL of a log directory.
func corruptWAL(t *testing.T, mem *env.MemFS, dir, value string) {
	t.Helper()
	names, err := mem.List(dir + "/wal")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		path := dir + "/wal/" + name
		data, err := mem.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		at := bytes.Index(data, []byte(value))
		if at < 0 {
			continue
		}
		f, err := mem.OpenReadWrite(path)
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.WriteVAt([][]byte{{0}}, int64(at))
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

// No consumer reads in these cases, because a failed read would report the corruption too.
func TestCorruptLeaderIsRepairedOnceThatIsPossible(t *testing.T) {
	const value = "corrupt-on-one-node"
	// suspectAlone reports the corruption of node 1 while the other nodes are down.
	suspectAlone := func(c *testCluster, id kafkaproto.TopicPartition, staleMetadata bool) {
		freeze := func(frozen bool) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.nodes[1].frozen = frozen
		}
		freeze(staleMetadata)
		c.nodes[2].crash(false)
		c.nodes[3].crash(false)
		c.nodes[1].manager.Suspect(id, 0)
		synctest.Wait()
		freeze(false)
		c.nodes[2].start()
		c.nodes[3].start()
	}
	for _, tc := range []struct {
		name   string
		node   int32
		events func(*testCluster, kafkaproto.TopicPartition)
	}{
		{"alone in the ISR", 1, func(c *testCluster, id kafkaproto.TopicPartition) { suspectAlone(c, id, false) }},
		{"report without effect", 1, func(c *testCluster, id kafkaproto.TopicPartition) { suspectAlone(c, id, true) }},
		{"unreported before the election", 2, func(c *testCluster, _ kafkaproto.TopicPartition) { c.nodes[1].crash(false) }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := startCluster(t, "always")
				id := kafkaproto.TopicPartition{Topic: c.topic("t", 1)}
				c.mustProduce(id, value)
				want := c.content(3, id, 1)
				corruptWAL(t, c.nodes[tc.node].mem, "data", value)
				if err := c.on(tc.node, id).log().CheckAt(0, 1); !errors.Is(err, log.ErrCorrupt) {
					t.Fatalf("check of the log: %v", err)
				}
				tc.events(c, id)

				checker := &c.nodes[tc.node].manager.corruption
				testwait.Until(t, "the replica is repaired, and no longer watched", func() bool {
					_, corrupt := c.on(tc.node, id).log().FirstHole()
					inSync := slices.Contains(c.state(id).ISR, tc.node)
					checker.mu.Lock()
					defer checker.mu.Unlock()
					return !corrupt && inSync && len(checker.unresolved) == 0
				})
				if got := c.content(tc.node, id, 1); !bytes.Equal(got, want) {
					t.Errorf("the repaired log has %q, want %q", got, want)
				}
			})
		})
	}
}
