package quorum

import (
	"maps"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// awaitRoles waits until no stored role is left that could still change the members, and then checks who votes.
func awaitRoles(t *testing.T, q *Quorum, want map[int32]bool) {
	t.Helper()
	testwait.Until(t, "all role changes are finished", func() bool { return len(q.membership.pendingRoles()) == 0 })
	if got := q.Members(); !maps.Equal(got, want) {
		t.Errorf("votes by node: got %v, want %v", got, want)
	}
}

func TestRoleOfNewMember(t *testing.T) {
	const voter, observer = controller.VoterRole, controller.ObserverRole
	type roles = map[int32]controller.QuorumRole
	for name, row := range map[string]struct {
		members, pending roles
		want             controller.QuorumRole
	}{
		"vacancy":                            {roles{1: voter}, nil, voter},
		"five voters":                        {roles{1: voter, 2: voter, 3: voter, 4: voter, 5: voter}, nil, observer},
		"a pending voter has the last place": {roles{1: voter, 2: voter, 3: voter, 4: voter, 5: observer}, roles{5: voter}, observer},
		"replaces one of five voters":        {roles{1: voter, 2: voter, 3: voter, 4: voter, 9: voter}, nil, voter},
		"replaces a pending voter":           {roles{1: voter, 9: observer}, roles{9: voter}, voter},
		"replaces an observer":               {roles{1: voter, 9: observer}, nil, observer},
		"the observer is already removed":    {roles{1: voter}, roles{9: observer}, observer},
	} {
		c := &memberChange{pending: row.pending}
		for node, role := range row.members {
			s := raft.Server{ID: raft.ServerID(serverID(node, [16]byte{1})), Suffrage: raft.Nonvoter}
			if role == voter {
				s.Suffrage = raft.Voter
			}
			c.members = append(c.members, s)
		}
		id := raft.ServerID(serverID(9, [16]byte{2}))
		if got := c.roleOfNew(id, true); got != row.want {
			t.Errorf("%s: got %q, want %q", name, got, row.want)
		}
		if got := c.roleOfNew(id, false); got != observer {
			t.Errorf("%s: a node that wants no vote is a %q", name, got)
		}
	}
}

// The leader has removed the lost directory of an observer, and restarts before it adds the new one.
func TestInterruptedReplacementDoesNotPromoteObserver(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newTestNode(t, env.NewMem())
		leader := ready(t, n.open())
		submit[any](t, leader, controller.SetPendingRole{ID: 2, Role: controller.ObserverRole})
		if err := leader.Close(); err != nil {
			t.Fatal(err)
		}
		leader = ready(t, n.open())
		ready(t, joiner(t, 2, leader, nil))
		awaitRoles(t, leader, map[int32]bool{1: true, 2: false})
	})
}

func TestDemotionDeletesTheRecordOfThePromotion(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader := ready(t, newTestNode(t, env.NewMem()).open())
		second := ready(t, joiner(t, 2, leader, nil))
		awaitRoles(t, leader, map[int32]bool{1: true, 2: true})
		testwait.Until(t, "the voter is demoted while its record exists", func() bool {
			c, err := leaderOf(t, []*Quorum{leader, second}).membership.beginChange(testContext(t))
			if err != nil {
				return false
			}
			defer c.end()
			if c.q.Members()[2] && c.setPending(2, controller.VoterRole) != nil {
				return false
			}
			return c.removeVoter(second.id) == nil || !c.q.Members()[2]
		})
		mustCreateNothing(t, leader)
		awaitRoles(t, leader, map[int32]bool{1: true, 2: false})
	})
}

func TestStoppedPendingVoterIsNotPromoted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader := ready(t, newTestNode(t, env.NewMem()).open())
		l := bubble.Listen(t)
		defer l.Close()
		if err := leader.membership.addMember(testContext(t), raft.ServerID(serverID(2, [16]byte{2})), raft.ServerAddress(l.Addr().String()), true, false); err != nil {
			t.Fatal(err)
		}
		if done, err := leader.membership.applyPendingRoles(0); done || err != nil || leader.Members()[2] {
			t.Fatalf("done %v, error %v, votes %v", done, err, leader.Members())
		}
		ready(t, joiner(t, 3, leader, nil)) // the pending promotion blocks no other
		testwait.Until(t, "node 3 votes", func() bool { return leader.Members()[3] })
		if err := leader.membership.alterMembership(testContext(t), controller.AlterQuorum{Change: controller.RemoveVoter, ID: 2, Directory: [16]byte{2}}); err != nil {
			t.Fatal(err)
		}
		if role := leader.membership.pendingRoles()[2]; role != controller.NoRole {
			t.Errorf("node 2 still has the pending role %q after its removal as a voter", role)
		}
	})
}

func TestChangeEndsWithItsTerm(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader := ready(t, newTestNode(t, env.NewMem()).open())
		c, err := leader.membership.beginChange(testContext(t))
		if err != nil {
			t.Fatal(err)
		}
		defer c.end()
		c.term-- // as if this node had lost the leadership and won it back
		if c.setPending(2, controller.VoterRole) == nil || c.configure(raft.AddNonvoter, raft.Server{ID: "2.x", Address: "127.0.0.1:1"}) == nil {
			t.Error("a change of an earlier term was applied")
		}
	})
}
