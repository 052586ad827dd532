package quorum

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestSilenceCountsFromTheLastChanceOfALease(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		c := &leaderContacts{current: leaderContact{at: time.Now()}}
		request := func(term uint64) { c.received(raft.RPC{Command: &raft.AppendEntriesRequest{Term: term}}) }
		expect := func(what string, raftTerm uint64, want time.Duration) {
			t.Helper()
			if _, got := c.silence(raftTerm); got != want {
				t.Errorf("%s: %v, want %v", what, got, want)
			}
			time.Sleep(time.Second)
		}
		time.Sleep(time.Second)
		request(1)
		expect("after the start", 1, time.Second)
		request(1)
		time.Sleep(2 * time.Second)
		request(2)
		expect("while Raft may still accept the old leader", 1, 0)
		expect("after a silent leader", 2, 3*time.Second)
		request(1)
		expect("after a late request", 2, 0)
		_, first := c.lead(3, "self")
		_, again := c.lead(3, "self")
		if !first || again {
			t.Errorf("the first takeover in a term: %v, the second: %v", first, again)
		}
		time.Sleep(time.Minute)
		request(4)
		expect("after its own leadership", 4, 0)
	})
}
