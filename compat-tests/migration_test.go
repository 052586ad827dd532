package compat

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A group under load goes from the classic protocol to that of consumer groups and back, one member after the other. Each member commits what
// it has read before it reads on.

const (
	migrationTopic      = "migrated"
	migrationGroup      = "migrants"
	migrationPartitions = 8
	migrationRate       = 1000 // records a second
)

// migration is what members have read and committed.
type migration struct {
	t *testing.T
	b *broker

	mu        sync.Mutex
	read      map[int32]map[int64]int // how often, by partition and offset
	committed map[int32]int64
	failed    int // commits that were refused: what they had may come again
	found     findings
}

type migrant struct {
	client  *kgo.Client
	ended   chan struct{}
	working chan struct{} // closed when it has committed something
}

func TestGroupProtocolMigrationUnderLoad(t *testing.T) {
	t.Parallel()
	notKafka(t) // which takes the heartbeats' interval for each step
	members := 2
	if full {
		members = 6
	}
	m := &migration{t: t, read: map[int32]map[int64]int{}, committed: map[int32]int64{}}
	m.b = startBroker(t, churnFlags...)
	createTopic(t, m.b, migrationTopic, migrationPartitions)
	stop := m.feed()
	admin := kadm.NewClient(openClient(t, m.b))
	var group []*migrant
	for range members {
		group = append(group, m.join())
	}
	for _, step := range []struct {
		kind string
		opts []kgo.Opt
	}{
		{"classic", nil},
		{"consumer", []kgo.Opt{kgo.ServerSideBalancer(), kgo.Balancers(kgo.StickyBalancer())}},
		{"classic", nil},
	} {
		for i, old := range group {
			group[i] = m.join(step.opts...)
			m.mustWork(group[i])
			old.leave()
		}
		mustBeOfType(t, admin, migrationGroup, step.kind)
	}
	// The load goes on: a member whose commit was refused commits again only with its next records.
	ends := endOffsets(t, m.b, migrationTopic, migrationPartitions)
	eventually(t, "all is committed", func() bool {
		m.mu.Lock()
		defer m.mu.Unlock()
		for p, end := range ends {
			if m.committed[int32(p)] < end {
				return false
			}
		}
		return true
	})
	stop()
	for _, member := range group {
		member.leave()
	}
	m.judge(ends)
}

// feed writes records until it is stopped.
func (m *migration) feed() (stop func()) {
	producer := openClient(m.t, m.b, kgo.DefaultProduceTopic(migrationTopic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	ctx, cancel := context.WithCancel(m.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		const tick = 10 * time.Millisecond
		for n := 0; ctx.Err() == nil; {
			for range migrationRate * tick / time.Second {
				producer.Produce(m.t.Context(), kgo.StringRecord(strconv.Itoa(n)), func(_ *kgo.Record, err error) {
					if err != nil {
						m.found.add("producing: %v", err)
					}
				})
				n++
			}
			time.Sleep(tick)
		}
		if err := producer.Flush(m.t.Context()); err != nil {
			m.found.add("producing: %v", err)
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

func (m *migration) join(opts ...kgo.Opt) *migrant {
	m.t.Helper()
	g := &migrant{ended: make(chan struct{}), working: make(chan struct{})}
	g.client = openClient(m.t, m.b, append([]kgo.Opt{
		kgo.ConsumerGroup(migrationGroup), kgo.ConsumeTopics(migrationTopic), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		kgo.HeartbeatInterval(churnBeat), kgo.SessionTimeout(churnSession), kgo.FetchMaxWait(100 * time.Millisecond),
	}, opts...)...)
	go func() {
		defer close(g.ended)
		defer g.client.AllowRebalance() // or the client of a test that has failed would never close
		for first := true; ; {
			fetches := g.client.PollFetches(m.t.Context())
			if fetches.IsClientClosed() || m.t.Context().Err() != nil {
				return
			}
			if m.take(g.client, fetches) && first {
				first = false
				close(g.working)
			}
			g.client.AllowRebalance()
		}
	}()
	return g
}

func (g *migrant) leave() {
	g.client.AllowRebalance()
	g.client.CloseAllowingRebalance()
	<-g.ended
}

func (m *migration) mustWork(g *migrant) {
	m.t.Helper()
	select {
	case <-g.working:
	case <-time.After(waitTimeout):
		m.t.Fatalf("a new member has nothing to do after %v", waitTimeout)
	}
}

// take notes what a member has read, and commits it. It tells whether there was anything.
func (m *migration) take(client *kgo.Client, fetches kgo.Fetches) (any bool) {
	next := map[int32]kgo.EpochOffset{}
	m.mu.Lock()
	fetches.EachRecord(func(r *kgo.Record) {
		if r.Offset < m.committed[r.Partition] {
			m.found.add("offset %d of partition %d is read after %d was committed", r.Offset, r.Partition, m.committed[r.Partition])
		}
		if m.read[r.Partition] == nil {
			m.read[r.Partition] = map[int64]int{}
		}
		m.read[r.Partition][r.Offset]++
		next[r.Partition] = kgo.EpochOffset{Epoch: r.LeaderEpoch, Offset: r.Offset + 1}
	})
	m.mu.Unlock()
	if len(next) == 0 {
		return false
	}
	client.CommitOffsetsSync(m.t.Context(), map[string]map[int32]kgo.EpochOffset{migrationTopic: next},
		func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
			m.mu.Lock()
			defer m.mu.Unlock()
			if err != nil {
				m.failed++
				return
			}
			for _, p := range resp.Topics[0].Partitions {
				if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
					m.t.Logf("commit: %v", err)
					m.failed++
				} else {
					m.committed[p.Partition] = next[p.Partition].Offset
				}
			}
		})
	return true
}

func (m *migration) judge(ends []int64) {
	m.t.Helper()
	var all, again int
	for p, end := range ends {
		for o := range end {
			times := m.read[int32(p)][o]
			all, again = all+1, again+max(0, times-1)
			if times == 0 {
				m.found.add("offset %d of partition %d is lost", o, p)
			}
		}
	}
	m.t.Logf("%d records, %d of them read again after one of %d commits that were refused", all, again, m.failed)
	if again > 0 && m.failed == 0 {
		m.found.add("%d records were read again, and no commit was refused", again)
	}
	if !m.found.none() {
		m.t.Errorf("%v", &m.found)
	}
}
