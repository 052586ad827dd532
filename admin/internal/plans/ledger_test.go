package plans

import (
	"testing"
	"testing/synctest"
	"time"
)

func expect(t *testing.T, e Entry, want State) Entry {
	t.Helper()
	if e.State != want {
		t.Fatalf("the state is %q, want %q", e.State, want)
	}
	return e
}

func TestPlanIsClaimedOnce(t *testing.T) {
	l := New(1, nil)
	id := l.Issue("alice")
	expect(t, l.Claim(id, "bob", "a"), Unknown)
	claim := expect(t, l.Claim(id, "alice", "a"), Claimed)
	expect(t, l.Claim(id, "alice", "a"), Busy)
	claim.Result = []byte("done")
	l.Update(claim, Applied)
	expect(t, l.Claim(id, "alice", "a"), Applied)
	expect(t, l.Claim(id, "alice", "edited"), Unknown)
	expect(t, New(1, nil).Claim(id, "alice", "a"), Unknown)
}

func TestExpiredClaimResumesOnlyFromACheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(1, nil)
		plain := l.Claim(l.Issue("alice"), "alice", "a")
		replay := l.Claim(l.Issue("alice"), "alice", "a")
		replay.Result = []byte("checkpoint")
		l.Update(replay, Claimed)
		time.Sleep(Lease)
		expect(t, l.Claim(plain.ID, "alice", "a"), Unknown)
		successor := expect(t, l.Claim(replay.ID, "alice", "a"), Claimed)
		renewed := l.Update(replay, Claimed)
		if renewed || string(successor.Result) != "checkpoint" {
			t.Errorf("the expired claim was renewed: %v; its successor starts at %q", renewed, successor.Result)
		}
	})
}

func TestUserEvictsOnlyOwnPlans(t *testing.T) {
	l := New(1, nil)
	other := l.Issue("alice")
	oldest := l.Issue("bob")
	for range maxBytes / entryBytes {
		l.Issue("bob")
	}
	expect(t, l.Read(oldest, "bob"), Unknown)
	expect(t, l.Read(other, "alice"), Open)
}
