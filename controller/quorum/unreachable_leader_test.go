package quorum

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestOnlyRespondingVotersWithoutPingsAreCutOff(t *testing.T) {
	const limit = 3
	var r reachability
	for _, id := range []raft.ServerID{"blocked", "pinging", "down"} {
		r.expectPings(id)
	}
	responds := func(id raft.ServerID) bool { return id != "down" }
	for i, want := range []int{0, 0, 0, 1, 1} {
		r.pinged("pinging")
		r.expectPings("blocked")
		if got := r.poll(responds, limit); got != want {
			t.Errorf("poll %d: %d voters are cut off, want %d", i, got, want)
		}
	}
	r.pinged("blocked")
	if got := r.poll(responds, limit); got != 0 {
		t.Errorf("%d voters are cut off after a ping", got)
	}
}
