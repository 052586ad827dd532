package partition

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/replication"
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
	time.Sleep(3 * noteDelay)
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

func (m *mixedPair) wantNote(node int32, brokers ...int32) {
	m.t.Helper()
	u := UnsyncedBeforeCrash(m.image(), nil, m.nodes[node].dir)
	if !slices.Equal(u.Brokers, brokers) || slices.Contains(u.Topics, m.id.Topic) != (len(brokers) > 0) {
		m.t.Fatalf("node %d would register with %+v, want the brokers %v", node, u, brokers)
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
					m.wantNote(n.id, 1, 2, 3)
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
				time.Sleep(10 * time.Millisecond)
				wantFlushed(m.committed)
				time.Sleep(time.Second)
			}
		})
	}
}

func TestAdaptiveFallsBackAndWithdrawsItsNoteAfterTheSync(t *testing.T) {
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
			time.Sleep(3 * noteDelay)
			m.wantUncommitted()
			m.wantNote(1, 1, 2, 3)
			m.wantNote(2, 1, 2, 3)
			release()
			m.wantCommittedAtOnce()
			m.wantNote(1)
			m.wantNote(2)

			change[1](m)
			m.inSync(m.id, 3)
			release = m.holdAllSyncs() // this also keeps the notes from being written
			m.replicate()
			time.Sleep(noteDelay)
			synctest.Wait()
			m.wantUncommitted()
			release()
			time.Sleep(3 * noteDelay)
			m.holdAllSyncs()
			m.replicate()
			m.wantCommittedAtOnce()
		})
	}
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
			other := m.topicOn("other", 1, 2, 3)
			time.Sleep(3 * noteDelay)
			m.holdAllSyncs()
			m.replicate()
			m.wantUncommitted()
			if got := UnsyncedBeforeCrash(m.image(), m.nodes[1].dir).Topics; !slices.Equal(got, []kafkaproto.TopicID{other}) {
				t.Errorf("the note covers %v", got)
			}
		})
	}
}

func TestUnreadableNoteCoversEverything(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := startAdaptive(t, "t", log.WALBuffered, "flush.policy", "always")
		for _, text := range []string{coversAll, "1;some;", "x;only;", "1;only;x"} {
			if err := m.nodes[1].dir.SetNote(noteReliance, text); err != nil {
				t.Fatal(err)
			}
			m.wantNote(1, 1, 2, 3)
		}
	})
}
