package plans

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/testing/testwait"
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

func TestExpiredClaimIsNeverReopened(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		l := New(1, nil)
		claim := l.Claim(l.Issue("alice"), "alice", "a")
		claim.Result = []byte("checkpoint")
		l.Update(claim, Claimed)
		time.Sleep(lease)
		seen := expect(t, l.Claim(claim.ID, "alice", "a"), Unknown)
		if string(seen.Result) != "checkpoint" {
			t.Errorf("the checkpoint is %q", seen.Result)
		}
		l.Update(seen, Open)
		l.Update(claim, Open)
		expect(t, l.Claim(claim.ID, "alice", "a"), Unknown)
	})
}

func TestHeldClaimOutlastsItsLease(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		l := New(1, nil)
		claim := l.Claim(l.Issue("alice"), "alice", "a")
		release := l.Hold(claim)
		time.Sleep(10 * lease)
		l.Update(expect(t, l.Claim(claim.ID, "alice", "a"), Busy), Open)
		expect(t, l.Claim(claim.ID, "alice", "a"), Busy)
		release()
		time.Sleep(2 * lease)
		expect(t, l.Claim(claim.ID, "alice", "a"), Unknown)
	})
}

func TestUserEvictsOnlyOwnPlans(t *testing.T) {
	l := New(1, nil)
	other := l.Issue("alice")
	oldest := l.Issue("bob")
	for range maxBytes / entryBytes {
		l.Issue("bob")
	}
	expect(t, l.Claim(oldest, "bob", ""), Unknown)
	expect(t, l.Claim(other, "alice", ""), Claimed)
}
