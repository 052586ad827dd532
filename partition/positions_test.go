package partition

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition/replication"
)

// replicaSetup is the flush policy and the I/O mode of one node.
type replicaSetup struct {
	policy string
	io     log.WALIO
}

func (s replicaSetup) String() string { return s.policy + " " + s.io.String() }

// mixedPair is a partition with the leader 1 and the follower 3, whose nodes are set up differently. No timer helps them.
type mixedPair struct {
	*testCluster
	id               kafkaproto.TopicPartition
	leader, follower *Partition
	committed        kafkaproto.Offset // the high watermark after the setup
}

func startMixedPair(t *testing.T, leader, follower replicaSetup, set ...string) *mixedPair {
	c := startCluster(t, "always", append([]string{"replica.lag.time.max.ms=600000", "replica.fetch.wait.max.ms=300000"}, set...)...)
	for id, s := range map[int32]replicaSetup{1: leader, 3: follower} {
		n := c.nodes[id]
		n.crash(false)
		n.set, n.walIO = []string{"log.flush.policy=" + s.policy}, s.io
		n.start()
	}
	m := &mixedPair{testCluster: c, id: part(c.topicOn("t", 1, 3), 0)}
	m.committed = c.mustProduce(m.id, "a") + 1
	m.leader, m.follower = c.on(1, m.id), c.on(3, m.id)
	return m
}

// setFlushConfig replaces the topic's configs. It takes pairs of names and values.
func (m *mixedPair) setFlushConfig(configs ...string) {
	change := controller.ChangeConfig{Kind: controller.TopicConfig, Name: "t", Set: map[string]*string{}, Full: true}
	for pair := range slices.Chunk(configs, 2) {
		change.Set[pair[0]] = &pair[1]
	}
	if err := m.do(controller.ChangeConfigs{Resources: []controller.ChangeConfig{change}}).([]controller.ChangeConfigsResult)[0].Err; err != nil {
		m.t.Fatal(err)
	}
}

// target is the offset up to which the leader acknowledges appends now.
func (m *mixedPair) target(acks int16) kafkaproto.Offset {
	m.leader.onLogUpdate()
	m.leader.mu.Lock()
	defer m.leader.mu.Unlock()
	return m.leader.leader.Target(acks)
}

// replicate returns when the leader has handled the follower's report of one more record. A second record proves that: the leader sends it
// in response to that report.
func (m *mixedPair) replicate() {
	for range 2 {
		end := m.leader.log().Ends().Next + 1
		m.leader.Append(AppendRequest{Records: batch("b"), Acks: replication.AcksNone, Client: true, Version: 13, CurrentLeaderEpoch: -1})
		testwait.Idle(m.t, "replication", func() bool { return m.follower.log().Ends().Written == end })
	}
}

func (m *mixedPair) wantUncommitted() {
	m.t.Helper()
	if high, target := m.leader.Status().HighWatermark, m.target(replication.AcksAll); high != m.committed || target > m.committed {
		m.t.Fatalf("high watermark %d, acknowledged up to %d, but a replica would lose the records from %d on", high, target, m.committed)
	}
}

func (m *mixedPair) awaitCommitted() {
	m.t.Helper()
	end := m.leader.log().Ends().Next
	testwait.Until(m.t, "the commit", func() bool { return m.target(replication.AcksAll) == end })
}

// holdWALWrites blocks the writes to a node's WAL. With direct writes under the policy "always", appends continue into the ring.
func (m *mixedPair) holdWALWrites(node int32) (release func()) {
	release = m.nodes[node].faults.Hang(func(name string) bool { return strings.Contains(name, "/wal") })
	m.t.Cleanup(release)
	return release
}

// A follower counts at the stricter of its own policy and the leader's, and the commit follows without a further append.
func TestMixedFlushPoliciesCommitAtTheStricterOne(t *testing.T) {
	t.Parallel()
	for _, io := range []log.WALIO{log.WALBuffered, log.WALDirect} {
		for _, policies := range [][2]string{{"interval", "always"}, {"never", "always"}, {"always", "interval"}, {"always", "never"}} {
			leader, follower := replicaSetup{policies[0], io}, replicaSetup{policies[1], io}
			testwait.Run(t, fmt.Sprintf("leader %v, follower %v", leader, follower), func(t *testing.T) {
				m := startMixedPair(t, leader, follower)
				release := holdSyncs(t, m.nodes[3].faults)
				m.replicate()
				m.wantUncommitted()
				release()
				m.awaitCommitted()
			})
		}
	}
}

func TestRelaxedPolicyWaitsForNoSync(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		m := startMixedPair(t, replicaSetup{"never", log.WALBuffered}, replicaSetup{"interval", log.WALDirect})
		holdSyncs(t, m.nodes[1].faults)
		holdSyncs(t, m.nodes[3].faults)
		m.replicate()
		m.awaitCommitted()
	})
}

func TestRelaxingATopicCommitsNoRecordInARing(t *testing.T) {
	t.Parallel()
	for name, slow := range map[string]int32{"leader": 1, "follower": 3} {
		testwait.Run(t, name, func(t *testing.T) {
			direct := replicaSetup{"always", log.WALDirect}
			m := startMixedPair(t, direct, direct)
			release := m.holdWALWrites(slow)
			m.replicate()
			m.setFlushConfig("flush.policy", "interval", "flush.ms", "3600000")
			m.wantUncommitted()
			if got := m.target(replication.AcksLeader); slow == 1 && got != m.committed {
				t.Errorf("acks=1 is acknowledged up to %d, but the file ends at %d", got, m.committed)
			}
			release()
			m.awaitCommitted()
		})
	}
}

// The log and the leader learn of a new policy one after the other. Here the log already leaves its appends in the ring.
func TestLeaderWithTheOldPolicyAcknowledgesNoRecordInItsRing(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		m := startMixedPair(t, replicaSetup{"never", log.WALDirect}, replicaSetup{"never", log.WALBuffered})
		m.leader.log().SetConfig(log.LogConfig{Policy: log.FlushAlways})
		release := m.holdWALWrites(1)
		m.replicate()
		m.wantUncommitted()
		if got := m.target(replication.AcksLeader); got != m.committed {
			t.Errorf("acks=1 is acknowledged up to %d, but the file ends at %d", got, m.committed)
		}
		release()
		m.awaitCommitted()
	})
}

// The follower has unsynced records when only its leader becomes durable, and stops syncing when the leader no longer is.
func TestFollowerSyncsWhileItsLeaderRequiresIt(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		m := startMixedPair(t, replicaSetup{"always", log.WALBuffered}, replicaSetup{"never", log.WALBuffered})
		for range 2 {
			m.setFlushConfig("flush.policy", "interval", "flush.ms", "3600000")
			m.mustProduce(m.id, "b")
			release := holdSyncs(t, m.nodes[3].faults)
			m.replicate()
			m.awaitCommitted()
			release()

			m.setFlushConfig()
			m.awaitCommitted()
			if ends := m.follower.log().Ends(); ends.Flushed != ends.Next {
				t.Fatalf("the follower's ends are %+v after the commit", ends)
			}
		}
	})
}

// Such a follower keeps fetching into its ring, so it never lags.
func TestFollowerThatCannotWriteLeavesTheISROfARelaxedLeader(t *testing.T) {
	t.Parallel()
	testwait.Bubble(t, func(t *testing.T) {
		m := startMixedPair(t, replicaSetup{"never", log.WALBuffered}, replicaSetup{"always", log.WALDirect},
			"replica.lag.time.max.ms=400", "replica.fetch.wait.max.ms=50")
		release := m.holdWALWrites(3)
		m.mustProduce(m.id, "b")
		if isr := m.state(m.id).ISR; len(isr) != 1 {
			t.Fatalf("the record is acknowledged with the ISR %v", isr)
		}
		release()
		m.inSync(m.id, 2)
	})
}
