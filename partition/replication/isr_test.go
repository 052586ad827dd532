package replication

import (
	"slices"
	"testing"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// A follower whose fsync hangs keeps fetching into its page cache. It must not block the high watermark for longer than
// replica.lag.time.max.ms.
func TestFollowerWithStalledFlushLeavesISR(t *testing.T) {
	for _, c := range []struct {
		name                     string
		durable, flushes, leaves bool
	}{
		{"stalled", true, false, true},
		{"one flush behind", true, true, false},
		{"topic is not synced", false, false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := View{Now: time.Unix(1000, 0), Lag: 30 * time.Second, Durable: c.durable, Peers: []Peer{{1, 1, true}, {2, 1, true}}}
			d := Decided{Assignment: Assignment{Replicas: []int32{1, 2}, ISR: []int32{1, 2}}}
			s := NewISR(1, d, v.Now)
			fetch := func() (Proposal, bool) {
				if _, err := s.RecordFetch(v.Now, 2, 1, Ends{Written: v.LeaderEnd, Flushed: v.High}.buffered(), v.LeaderEnd); err != nil {
					t.Fatal(err)
				}
				return s.Propose(v)
			}
			fetch()
			v.Now = v.Now.Add(time.Hour) // idle time is no stall
			for second := range 32 {
				v.Now = v.Now.Add(time.Second)
				if c.flushes {
					v.High = v.LeaderEnd
				}
				v.LeaderEnd++
				if p, _ := fetch(); slices.Contains(p.Leaves, 2) != (c.leaves && second == 31) {
					t.Fatalf("after %d s: %+v", second, p)
				}
			}
			if !c.leaves {
				return
			}
			d.ISR = []int32{1}
			d.PartitionEpoch++
			s.Decide(d, v.Now)
			if p, due := fetch(); due || len(s.CountedToo(v)) > 0 {
				t.Fatalf("still stalled: proposal %+v, counted %v", p, s.CountedToo(v))
			}
			v.High = v.LeaderEnd
			if p, _ := fetch(); !slices.Contains(p.Joins, 2) {
				t.Fatalf("after the flush: %+v", p)
			}
		})
	}
}

func TestRepeatedFetchOffsets(t *testing.T) {
	for name, c := range map[string]struct {
		step   kafkaproto.Offset // of the follower, while the leader advances by 10
		leaves bool
	}{"pipelined": {10, false}, "slow": {5, true}, "stuck": {0, true}} {
		now := time.Unix(1, 0)
		isr := NewISR(1, Decided{Assignment: Assignment{Replicas: []int32{1, 2}, ISR: []int32{1, 2}}}, now)
		for i := range kafkaproto.Offset(100) {
			now = now.Add(time.Second)
			for _, leaderEnd := range []kafkaproto.Offset{10*i + 10, 10*i + 15} {
				if _, err := isr.RecordFetch(now, 2, AnyBrokerEpoch, Ends{Written: i * c.step}.buffered(), leaderEnd); err != nil {
					t.Fatal(err)
				}
			}
		}
		if _, leaves := isr.Propose(View{Now: now, Lag: 30 * time.Second, LeaderEnd: 1005}); leaves != c.leaves {
			t.Errorf("%s follower: leaves the ISR: %v", name, leaves)
		}
	}
}

func TestHighWatermarkDoesNotWaitForSlowDiskOutsideISR(t *testing.T) {
	v := View{Now: time.Unix(1000, 0), Lag: 5 * time.Second, Durable: true, Peers: []Peer{{1, 1, true}, {2, 1, true}}}
	s := NewISR(1, Decided{Assignment: Assignment{Replicas: []int32{1, 2}, ISR: []int32{1}}}, v.Now)
	var flushed, syncing kafkaproto.Offset
	for _, syncSeconds := range []int{8, 1} {
		for second := range 60 {
			v.Now = v.Now.Add(time.Second)
			if v.LeaderEnd++; second%syncSeconds == 0 {
				flushed, syncing = syncing, v.LeaderEnd
			}
			if _, err := s.RecordFetch(v.Now, 2, 1, Ends{Written: v.LeaderEnd, Flushed: flushed}.buffered(), v.LeaderEnd); err != nil {
				t.Fatal(err)
			}
			if counted := len(s.CountedToo(v)) > 0; second > 5 && counted != (syncSeconds == 1) {
				t.Fatalf("syncs of %d s, after %d s: counted %v", syncSeconds, second, counted)
			}
		}
	}
}
