package partition

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition/replication"
)

// startAdaptive returns a partition with the leader 1 and replicas in three racks, once they rely on each other.
func startAdaptive(t *testing.T, topic string, io log.WALIO, configs ...string) *mixedPair {
	c := startCluster(t, adaptivePolicy, "replica.lag.time.max.ms=600000", "replica.fetch.wait.max.ms=300000")
	for _, n := range c.nodes[1:] {
		n.crash(false)
		n.walIO = io
		n.start()
	}
	m := &mixedPair{testCluster: c, id: part(c.create(topic, [][]int32{{1, 2, 3}}, configs...), 0)}
	m.committed = c.mustProduce(m.id, "a") + 1
	m.leader = c.on(1, m.id)
	m.follower = c.on(2, m.id)
	time.Sleep(600 * time.Millisecond)
	return m
}

func (m *mixedPair) holdAllSyncs() (release func()) {
	var held []func()
	for _, n := range m.nodes[1:] {
		held = append(held, holdSyncs(m.t, n.faults))
	}
	return func() {
		for _, release := range held {
			release()
		}
	}
}

func (m *mixedPair) wantProtectors(brokers ...int32) {
	m.t.Helper()
	time.Sleep(time.Second)
	if p, _ := m.image().Partition(m.id); !slices.Equal(p.Protectors, brokers) {
		m.t.Fatalf("the partition is %+v, want the protectors %v", p, brokers)
	}
}

// wantCommittedAtOnce lets no time pass, so a deferred sync cannot help.
func (m *mixedPair) wantCommittedAtOnce() {
	m.t.Helper()
	synctest.Wait()
	m.committed = m.leader.log().Ends().Next
	if got := m.target(replication.AcksAll); got != m.committed {
		m.t.Fatalf("acknowledged up to %d of %d", got, m.committed)
	}
}

func TestAdaptiveCommitsFirstAndSyncsWithinTheBound(t *testing.T) {
	t.Parallel()
	for topic, io := range map[string]log.WALIO{"t": log.WALDirect, kafkaproto.OffsetsTopic: log.WALBuffered} {
		testwait.Run(t, topic, func(t *testing.T) {
			m := startAdaptive(t, topic, io)
			wantFlushed := func(want kafkaproto.Offset) {
				t.Helper()
				synctest.Wait()
				for _, n := range m.nodes[1:] {
					if got := m.on(n.id, m.id).Status(); got.Flushed != want || got.Written != m.committed {
						t.Fatalf("node %d has %+v, want it flushed up to %d", n.id, got, want)
					}
				}
				if got := (&tiering{p: m.leader}).Stable(); got != want {
					t.Fatalf("tiered storage may upload up to %d, want %d", got, want)
				}
			}
			for range 2 { // an idle period must not look like a lagging sync
				before := m.committed
				m.replicate()
				m.wantCommittedAtOnce()
				wantFlushed(before)
				time.Sleep(50 * time.Millisecond)
				wantFlushed(m.committed)
				time.Sleep(time.Second)
			}
		})
	}
}

func TestAdaptiveFallsBackAndClearsItsProtectorsAfterTheSync(t *testing.T) {
	t.Parallel()
	for name, change := range map[string][2]func(*mixedPair){
		"member": {
			func(m *mixedPair) { m.do(controller.FenceBroker{ID: 3, Epoch: m.nodes[3].epoch}) },
			func(m *mixedPair) { m.nodes[3].crash(true); m.nodes[3].start() },
		},
		"policy": {func(m *mixedPair) { m.setFlushConfig("flush.policy", "always") }, func(m *mixedPair) { m.setFlushConfig() }},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			m := startAdaptive(t, "t", log.WALBuffered)
			release := m.holdAllSyncs()
			m.replicate()
			m.wantCommittedAtOnce()
			change[0](m)
			m.replicate()
			m.wantProtectors(1, 2, 3)
			m.wantUncommitted()
			release()
			m.wantCommittedAtOnce()
			m.wantProtectors()

			change[1](m)
			m.inSync(m.id, 3)
			m.wantProtectors(1, 2, 3)
			m.holdAllSyncs()
			m.replicate()
			m.wantCommittedAtOnce()
		})
	}
}

func TestPartitionWithRegularBurstsKeepsItsProtectors(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		m := startAdaptive(t, "orders", log.WALBuffered)
		burst := func() {
			for range busyAfter {
				m.mustProduce(m.id, "burst")
			}
			m.wantProtectors(1, 2, 3)
		}
		for range 3 {
			time.Sleep(2 * idleAfter)
			m.wantProtectors()
			burst()
		}
		for range 3 {
			time.Sleep(2 * idleAfter)
			m.wantProtectors(1, 2, 3)
			burst()
		}
	})
}

func TestIdlePartitionHasNoProtectorsUntilItIsBusyAgain(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		m := startAdaptive(t, "orders", log.WALBuffered)
		m.wantProtectors(1, 2, 3)
		time.Sleep(idleAfter)
		m.wantProtectors()
		for range 2 * busyAfter {
			m.mustProduce(m.id, "sporadic")
			time.Sleep(idleAfter)
			m.wantProtectors()
		}
		for range busyAfter {
			m.mustProduce(m.id, "frequent")
			time.Sleep(time.Second)
		}
		m.wantProtectors(1, 2, 3)
		defer m.holdAllSyncs()()
		m.mustProduce(m.id, "unsynced")
	})
}

func TestAdaptiveSyncsTransactionsAtOnce(t *testing.T) {
	t.Parallel()
	marker := Marker{ProducerID: 7}
	for name, write := range map[string]func(*Partition) error{
		"marker": func(p *Partition) error {
			p.AppendMarker(MarkerRequest{Marker: marker, Timeout: time.Hour})
			return nil
		},
		"coordinator": func(p *Partition) error {
			_, _, err := p.AppendRecords(CoordinatorAppend{Records: append(batch("a"), marker.Batch(0)...), Written: func(error) {}})
			return err
		},
	} {
		testwait.Run(t, name, func(t *testing.T) {
			m := startAdaptive(t, "t", log.WALBuffered)
			release := holdSyncs(t, m.nodes[3].faults)
			if err := write(m.leader); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			m.wantUncommitted()
			release()
			m.wantCommittedAtOnce()
			m.holdAllSyncs()
			m.replicate()
			m.wantCommittedAtOnce()
		})
	}
}

func TestSomeTopicsNeverDeferSyncs(t *testing.T) {
	t.Parallel()
	for topic, configs := range map[string][]string{kafkaproto.TransactionsTopic: nil, kafkaproto.ShareGroupsTopic: nil, "t": {"flush.policy", "always"}} {
		testwait.Run(t, topic, func(t *testing.T) {
			m := startAdaptive(t, topic, log.WALBuffered, configs...)
			m.wantProtectors()
			m.holdAllSyncs()
			m.replicate()
			m.wantUncommitted()
		})
	}
}

func (m *mixedPair) lowerFactor(to ...int32) {
	m.do(controller.AlterReassignments{Partitions: []controller.Reassignment{{Topic: "t", Replicas: to}}})
}

func (m *mixedPair) wantReplicas(count int) {
	m.t.Helper()
	time.Sleep(time.Second)
	if p, _ := m.image().Partition(m.id); len(p.Replicas) != count {
		m.t.Fatalf("the partition is %+v, want %d replicas", p, count)
	}
}

func TestReassignmentWaitsUntilTheRemainingReplicasHaveSynced(t *testing.T) {
	t.Parallel()
	for name, slow := range map[string]int{"leader": 1, "follower": 2} {
		testwait.Run(t, name, func(t *testing.T) {
			m := startAdaptive(t, "t", log.WALBuffered)
			release := holdSyncs(t, m.nodes[slow].faults)
			m.replicate()
			m.wantCommittedAtOnce()
			m.lowerFactor(1, 2)
			m.wantReplicas(3)
			release()
			m.wantReplicas(2)
		})
	}
}

func TestProtectorStaysEligibleUntilItIsReassignedAway(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		m := startAdaptive(t, "t", log.WALBuffered, "min.insync.replicas", "3")
		m.do(controller.FenceBroker{ID: 3, Epoch: m.nodes[3].epoch})
		m.wantProtectors(1, 2, 3)
		m.lowerFactor(1, 2)
		m.wantReplicas(2)
	})
}

// A proposal to clear the protectors could be on its way when the policy returns.
func TestLeaderFinishesAChangeOfProtectorsBeforeItReliesAgain(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		m := startAdaptive(t, "t", log.WALBuffered)
		release := m.holdAllSyncs()
		m.replicate()
		m.wantCommittedAtOnce()
		m.setFlushConfig("flush.policy", "always")
		synctest.Wait()
		m.setFlushConfig()
		m.replicate()
		m.wantUncommitted()
		release()
		m.wantProtectors(1, 2, 3)
		m.holdAllSyncs()
		m.replicate()
		m.wantCommittedAtOnce()
	})
}

func TestEligibleProtectorsAreKept(t *testing.T) {
	type ids = []int32
	for name, c := range map[string]struct{ adding, removing, want ids }{
		"no reassignment":         {want: ids{1, 2}},
		"it waits for a target":   {removing: ids{3}, want: ids{1, 2}},
		"it waits for an added":   {adding: ids{4}, removing: ids{2}, want: ids{1, 2}},
		"it replaces another":     {adding: ids{1, 4}, removing: ids{2, 4}},
		"it waits for protectors": {removing: ids{2, 3}},
	} {
		p := &controller.Partition{
			Replicas: slices.Compact(slices.Sorted(slices.Values(append(ids{1, 2, 3}, c.adding...)))), ISR: ids{1}, ELR: ids{2}, Protectors: ids{1, 2, 3}, Adding: c.adding, Removing: c.removing,
		}
		if got := nextProtectors(p, nil); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestLostProtectorIsRecreatedOnlyAfterTheLeaderHasDroppedIt(t *testing.T) {
	m := &Manager{nodeID: 3}
	p := &controller.Partition{Replicas: []int32{1, 2, 3}, ISR: []int32{1}, ELR: []int32{2}, Protectors: []int32{1, 2, 3}}
	before := m.mayRecreate(p)
	p.Protectors = nextProtectors(p, nil)
	if before || !m.mayRecreate(p) {
		t.Errorf("before: %v; with the protectors %v: %v", before, p.Protectors, m.mayRecreate(p))
	}
}

func TestCorruptProtectorTruncatesOnlyAfterTheOthersHaveSynced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := startAdaptive(t, "t", log.WALBuffered)
		release := m.holdAllSyncs()
		m.replicate()
		m.wantCommittedAtOnce()
		follower := m.on(3, m.id)
		repair := &refetch{0, make(chan struct{})}
		m.nodes[3].manager.corruption.refetches.Store(follower, repair)
		m.do(controller.ReplicasCorrupted{BrokerID: 3, BrokerEpoch: m.nodes[3].epoch, Partitions: []kafkaproto.TopicPartition{m.id}})
		synctest.Wait()
		if follower.log().Ends().Next == 0 {
			t.Error("a protector has truncated its log")
		}
		release()
		<-repair.truncated
	})
}
