package backup

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/partition"
)

// TestNodesThatAreLateMeetAgain: whatever their rounds take, two nodes have rounds at the same times.
func TestNodesThatAreLateMeetAgain(t *testing.T) {
	begin := time.Date(2026, 5, 1, 0, 0, 0, 0, time.UTC)
	rounds := func(took time.Duration) map[time.Time]bool {
		w := NewWriter(Options{Interval: 10 * time.Second})
		out := map[time.Time]bool{}
		last := time.Duration(0)
		for now := begin.Add(3 * time.Second); now.Before(begin.Add(20 * time.Minute)); {
			next := w.next(now, last)
			out[next], now, last = true, next.Add(took), took
		}
		return out
	}
	quick := rounds(time.Second)
	if len(quick) != 120 {
		t.Errorf("a quick node has %d rounds in 20 minutes", len(quick))
	}
	for _, took := range []time.Duration{9 * time.Second, 11 * time.Second, 25 * time.Second, 70 * time.Second} {
		for _, other := range []time.Duration{time.Second, 13 * time.Second, 39 * time.Second} {
			a, b, common := rounds(took), rounds(other), 0
			for at := range a {
				if b[at] {
					common++
				}
			}
			if common < min(len(a), len(b))/2 {
				t.Errorf("rounds of %v and %v: %d and %d, and only %d at the same time", took, other, len(a), len(b), common)
			}
		}
	}
}

// TestANewTopicIsNotLookedForInTheBackup: nobody can have put a log of the first leader epoch.
func TestANewTopicIsNotLookedForInTheBackup(t *testing.T) {
	bucket := objstore.NewMem(env.System().Clock)
	lists := 0
	bucket.SetFaults(func(call, _ string) objstore.Fault {
		if call == "list" {
			lists++
		}
		return objstore.Fault{}
	})
	w := NewWriter(Options{Store: bucket.Store("", objstore.Options{Env: env.System(), Attempts: 1}), Interval: 10 * time.Second})
	w.root = "C"
	for epoch, looks := range []bool{false, true} {
		lists = 0
		all := []led{{p: new(partition.Partition), Span: partition.Span{Epoch: kafkaproto.LeaderEpoch(epoch), Acknowledged: 5}}}
		if err := w.findPositions(t.Context(), all, 1_000_000_000); err != nil || (lists > 0) != looks {
			t.Errorf("leader epoch %d: %d requests, %v", epoch, lists, err)
		}
	}
}
