package coordinator

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/groups"
	"github.com/streambus/streambus/groups/classic"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// coordinator starts a node on a real disk whose shards are group coordinators.
func coordinator(t testing.TB, partitions int) *node {
	n := startNode(t, func(n *node) {
		n.clock, n.disk = nil, t.TempDir()
		n.options.Timer = func(key string) any { return groups.TimerFired{Key: key} }
		n.newMachine = func(int32) Machine {
			return groups.New(groups.Options{
				Classic: classic.Options{MinSessionTimeout: time.Second, MaxSessionTimeout: time.Hour, MaxSize: 1000}, MaxMetadataBytes: 4096,
				OffsetRetention: 24 * time.Hour, RetentionCheck: time.Hour,
			})
		}
	})
	n.topic(partitions)
	return n
}

// member joins a group of its own and becomes its leader.
func (n *node) member(group string, partitions int32) (p int32, id string, generation int32) {
	n.t.Helper()
	p = kafkaproto.CoordinatorPartition(group, partitions)
	protocols := []classic.Protocol{{Name: "range", Metadata: []byte("m")}}
	a := n.request(p, classic.JoinGroup{
		Group: group, NewMemberID: "member-" + group, ProtocolType: "consumer", Protocols: protocols,
		SessionTimeout: 45 * time.Second, RebalanceTimeout: time.Minute,
	}).(classic.JoinGroupResponse)
	n.must(a.Err)
	s := n.request(p, classic.SyncGroup{Group: group, MemberID: a.MemberID, Generation: a.Generation,
		Assignments: []classic.Assignment{{MemberID: a.MemberID, Data: []byte("a")}}}).(classic.SyncGroupResponse)
	n.must(s.Err)
	return p, a.MemberID, a.Generation
}

func BenchmarkHeartbeat(b *testing.B) {
	n := coordinator(b, 50)
	const members = 3000
	type one struct {
		p  int32
		in classic.Heartbeat
	}
	var all []one
	for i := range members {
		group := fmt.Sprint("group-", i)
		p, id, generation := n.member(group, 50)
		all = append(all, one{p, classic.Heartbeat{Group: group, MemberID: id, Generation: generation}})
	}
	failed := 0
	b.ReportAllocs()
	b.ResetTimer()
	for i := range b.N {
		m := all[i%members]
		n.host.Submit(m.p, m.in, func(_ any, err error) {
			if err != nil {
				failed++
			}
		})
	}
	b.StopTimer()
	if failed > 0 {
		b.Fatalf("%d heartbeats failed", failed)
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "heartbeats/s")
}

func commitOf(group string, offset int) groups.OffsetCommit {
	return groups.OffsetCommit{Group: group, Generation: -1, Retention: -1, Offsets: []groups.CommitOffset{
		{Topic: "orders", Partition: 0, Offset: kafkaproto.Offset(offset), LeaderEpoch: -1},
	}}
}

// Measures serial commits, each with its own sync, against a loop that writes and syncs the same amount of data.
func BenchmarkSerialCommit(b *testing.B) {
	n := coordinator(b, 50)
	p := kafkaproto.CoordinatorPartition("g", 50)
	n.request(p, commitOf("g", 0))
	done := make(chan error, 1)
	times := make([]time.Duration, 0, b.N)
	b.ReportAllocs()
	b.ResetTimer()
	for i := range b.N {
		started := time.Now()
		n.host.Submit(p, commitOf("g", i), func(_ any, err error) { done <- err })
		n.must(<-done)
		times = append(times, time.Since(started))
	}
	b.StopTimer()
	report(b, times, "commit")
	report(b, bareLoop(b, b.N), "bare")
}

func report(b *testing.B, times []time.Duration, what string) {
	slices.Sort(times)
	b.ReportMetric(float64(times[len(times)/2].Microseconds()), what+"-p50-µs")
	b.ReportMetric(float64(times[len(times)*99/100].Microseconds()), what+"-p99-µs")
}

// bareLoop repeatedly writes the size of one commit to a preallocated file and syncs it.
func bareLoop(b *testing.B, rounds int) (times []time.Duration) {
	fs := env.System().FS
	f, err := fs.Create(filepath.Join(b.TempDir(), "bare"))
	if err != nil {
		b.Fatal(err)
	}
	defer f.Close()
	const size = 300
	if err := f.Preallocate(0, int64(rounds+1)*size); err != nil {
		b.Fatal(err)
	}
	if err := f.SyncData(); err != nil {
		b.Fatal(err)
	}
	for i := range rounds {
		started := time.Now()
		if _, err := f.WriteVAt([][]byte{make([]byte, size)}, int64(i)*size); err != nil {
			b.Fatal(err)
		}
		if err := f.SyncData(); err != nil {
			b.Fatal(err)
		}
		times = append(times, time.Since(started))
	}
	return times
}

// Measures concurrent commits of many groups, which share batches and syncs.
func BenchmarkConcurrentCommits(b *testing.B) {
	n := coordinator(b, 50)
	const inFlight = 256
	slots := make(chan struct{}, inFlight)
	failed := make(chan error, 1)
	b.ReportAllocs()
	b.ResetTimer()
	for i := range b.N {
		slots <- struct{}{}
		group := fmt.Sprint("group-", i%1000)
		n.host.Submit(kafkaproto.CoordinatorPartition(group, 50), commitOf(group, i), func(_ any, err error) {
			if err != nil {
				select {
				case failed <- err:
				default:
				}
			}
			<-slots
		})
	}
	for range inFlight {
		slots <- struct{}{}
	}
	b.StopTimer()
	select {
	case err := <-failed:
		b.Fatal(err)
	default:
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "commits/s")
}

// Measures a restart with 10,000 groups, from the first metadata update until every shard has replied.
func BenchmarkLoad(b *testing.B) {
	n := coordinator(b, 50)
	const many = 10_000
	slots := make(chan struct{}, 512)
	for round := range 5 {
		for i := range many {
			slots <- struct{}{}
			group := fmt.Sprint("group-", i)
			n.host.Submit(kafkaproto.CoordinatorPartition(group, 50), commitOf(group, round), func(_ any, err error) {
				if err != nil {
					b.Error(err)
				}
				<-slots
			})
		}
	}
	for range cap(slots) {
		slots <- struct{}{}
	}
	b.ResetTimer()
	for range b.N {
		b.StopTimer()
		n.close()
		n.img = n.elected(n.img)
		b.StartTimer()
		n.open()
		for i := range many {
			group := fmt.Sprint("group-", i)
			a := n.request(kafkaproto.CoordinatorPartition(group, 50), groups.OffsetFetch{Group: group, Topics: []groups.OffsetFetchTopic{
				{Topic: "orders", Partitions: []kafkaproto.PartitionID{0}}}}).(groups.OffsetFetchResponse)
			if got := a.Topics[0].Partitions[0].Offset; got != 4 {
				b.Fatalf("%s is at %d, want 4", group, got)
			}
		}
	}
	b.ReportMetric(b.Elapsed().Seconds()/float64(b.N), "s/restart")
}
