package replication

import (
	"fmt"
	"testing"
	"time"
)

func TestSlowReplicasAreExcludedFromLargeEnoughISR(t *testing.T) {
	type ids = []int32
	for name, c := range map[string]struct {
		replicas, isr, slow ids
		minISR              int
		silent              int32 // has not fetched for longer than the lag
		unsynced            bool
		want                string // leaves, joins, counted for the high watermark before the proposal
	}{
		"leaves":                 {replicas: ids{1, 2, 3}, isr: ids{1, 2, 3}, slow: ids{3}, minISR: 2, want: "[3] [] []"},
		"stays out":              {replicas: ids{1, 2, 3}, isr: ids{1, 2}, slow: ids{3}, minISR: 2, want: "[] [] []"},
		"recovered":              {replicas: ids{1, 2, 3}, isr: ids{1, 2}, minISR: 2, want: "[] [3] [3]"},
		"needed for min ISR":     {replicas: ids{1, 2, 3}, isr: ids{1, 2, 3}, slow: ids{3}, minISR: 3, want: "[] [] []"},
		"rejoins when needed":    {replicas: ids{1, 2, 3}, isr: ids{1}, slow: ids{3}, minISR: 2, silent: 2, want: "[] [3] [3]"},
		"replaces a lost member": {replicas: ids{1, 2, 3}, isr: ids{1, 2}, slow: ids{3}, minISR: 2, silent: 2, want: "[2] [3] [3]"},
		"another leaves instead": {replicas: ids{1, 2, 3}, isr: ids{1, 2, 3}, slow: ids{3}, minISR: 2, silent: 2, want: "[2] [] []"},
		"no ISR of one":          {replicas: ids{1, 2}, isr: ids{1, 2}, slow: ids{2}, minISR: 1, want: "[] [] []"},
		"two of three":           {replicas: ids{1, 2, 3}, isr: ids{1, 2, 3}, slow: ids{2, 3}, minISR: 1, want: "[] [] []"},
		"two of five":            {replicas: ids{1, 2, 3, 4, 5}, isr: ids{1, 2, 3, 4, 5}, slow: ids{2, 3}, minISR: 3, want: "[2 3] [] []"},
		"the leader stays":       {replicas: ids{1, 2, 3}, isr: ids{1, 2, 3}, slow: ids{1}, minISR: 2, want: "[] [] []"},
		"topic is not synced":    {replicas: ids{1, 2, 3}, isr: ids{1, 2, 3}, slow: ids{3}, minISR: 2, unsynced: true, want: "[] [] []"},
	} {
		began := time.Unix(1000, 0)
		s := NewISR(1, Decided{Assignment: Assignment{Replicas: c.replicas, ISR: c.isr}}, began)
		v := View{Now: began.Add(time.Minute), Lag: time.Second, LeaderEnd: 10, High: 10, Durable: !c.unsynced, MinInSync: c.minISR, Slow: c.slow}
		for _, id := range c.replicas {
			v.Peers = append(v.Peers, Peer{ID: id, Epoch: 1, Active: true})
			if id == c.silent {
				continue
			}
			if _, err := s.RecordFetch(v.Now, id, 1, Ends{Written: 10, Flushed: 10}.buffered(), v.LeaderEnd); err != nil {
				t.Fatal(err)
			}
		}
		counted := s.CountedToo(v)
		p, _ := s.Propose(v)
		if got := fmt.Sprint(p.Leaves, p.Joins, counted); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
