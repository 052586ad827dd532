package quorum

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

func alter(change controller.QuorumChange, of *Quorum) controller.AlterQuorum {
	return controller.AlterQuorum{Change: change, ID: of.options.NodeID, Directory: of.options.DirectoryID}
}

func mustAlter(t *testing.T, via *Quorum, c controller.AlterQuorum) {
	t.Helper()
	if _, err := via.Submit(testContext(t), c); err != nil {
		t.Fatalf("%+v: %v", c, err)
	}
}

// mustReject fails unless the command returns this error, with this text in its message.
func mustReject(t *testing.T, via *Quorum, c controller.AlterQuorum, want error, text string) {
	t.Helper()
	_, err := via.Submit(testContext(t), c)
	if !errors.Is(err, want) || !strings.Contains(err.Error(), text) {
		t.Errorf("%+v: got %v, want %v with %q", c, err, want, text)
	}
}

func TestVoterIsDemotedAndPromotedWhileRunning(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, quorums := openThreeNodes(t)
		register(t, leaderOf(t, quorums), 1)
		for _, voter := range []*Quorum{followerOf(t, quorums), leaderOf(t, quorums)} {
			others := slices.DeleteFunc(slices.Clone(quorums), func(q *Quorum) bool { return q == voter })
			mustAlter(t, others[0], alter(controller.RemoveVoter, voter))
			s := awaitMembers(t, others[1], 2, 1)
			if s.LeaderID == voter.options.NodeID || s.Observers[0].ID != voter.options.NodeID {
				t.Errorf("node %d has no vote: %+v", voter.options.NodeID, s)
			}
			mustReject(t, voter, alter(controller.RemoveVoter, voter), kafkaproto.ErrVoterNotFound, "Cannot remove voter ReplicaKey(id=")
			mustCreate(t, voter, "by-"+string(voter.id)) // its broker still submits commands and sees their effects
			mustAlter(t, voter, alter(controller.AddVoter, voter))
			awaitMembers(t, others[0], 3, 0)
			mustReject(t, others[0], alter(controller.AddVoter, voter), kafkaproto.ErrDuplicateVoter, "is already part of the set of voters [ReplicaKey(id=")
		}
	})
}

func TestInvalidVoterChangesAreRejected(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, quorums := openThreeNodes(t)
		leader, member := leaderOf(t, quorums), followerOf(t, quorums)
		other := alter(controller.RemoveVoter, member)
		other.Directory[0]++
		mustReject(t, leader, other, kafkaproto.ErrVoterNotFound, "")
		other.Change = controller.AddVoter // whatever its directory
		mustReject(t, leader, other, kafkaproto.ErrDuplicateVoter, "")
		mustReject(t, leader, controller.AlterQuorum{Change: controller.AddVoter, ID: 9, Directory: [16]byte{9}}, kafkaproto.ErrRequestTimedOut, "it has not joined the cluster")
		mustReject(t, leader, controller.AlterQuorum{Change: 99}, kafkaproto.ErrUnsupportedVersion, "")
		alone := ready(t, newTestNode(t, env.NewMem()).open())
		mustReject(t, alone, alter(controller.RemoveVoter, alone), kafkaproto.ErrInvalidRequest, "it is the only one")
	})
}

func TestOneChangeOfTheQuorumAtATime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, quorums := openThreeNodes(t)
		leader, member := leaderOf(t, quorums), followerOf(t, quorums)
		leader.membership.slot <- struct{}{}
		mustReject(t, member, alter(controller.RemoveVoter, member), kafkaproto.ErrRequestTimedOut, "previous voter change request")
		<-leader.membership.slot
		mustAlter(t, member, alter(controller.RemoveVoter, member))
	})
}

func TestRemoveVoterRequiresReachableMajority(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, quorums := openThreeNodes(t)
		leader, dead := leaderOf(t, quorums), followerOf(t, quorums)
		if err := dead.Close(); err != nil {
			t.Fatal(err)
		}
		living := quorums[slices.IndexFunc(quorums, func(q *Quorum) bool { return q != leader && q != dead })]
		for _, voter := range []*Quorum{living, leader} {
			mustReject(t, living, alter(controller.RemoveVoter, voter), kafkaproto.ErrInvalidRequest, "only 1 of 2 are reachable. Unreachable: ["+replicaKey(dead.id))
		}
		awaitMembers(t, living, 3, 0)
		mustAlter(t, living, alter(controller.RemoveVoter, dead))
		mustAlter(t, living, alter(controller.RemoveController, dead))
		awaitMembers(t, living, 2, 0)
		mustReject(t, living, alter(controller.RemoveController, dead), kafkaproto.ErrControllerIDNotRegistered, "Controller ID")
	})
}

func TestNeededControllersCannotBeUnregistered(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, quorums := openThreeNodes(t)
		leader, member := leaderOf(t, quorums), followerOf(t, quorums)
		mustReject(t, member, alter(controller.RemoveController, leader), kafkaproto.ErrInvalidRequest, "while it is active")
		mustReject(t, leader, alter(controller.RemoveController, member), kafkaproto.ErrInvalidRequest, "remove the voter ReplicaKey(id=")
		mustAlter(t, leader, alter(controller.RemoveVoter, member))
		mustReject(t, leader, alter(controller.RemoveController, member), kafkaproto.ErrInvalidRequest, "stop it first")
		registerAs(t, leader, member.options.NodeID, 1)
		mustAlter(t, leader, alter(controller.RemoveController, member)) // it is a broker, and no longer a controller
		awaitMembers(t, leader, 2, 1)
	})
}

// A demoted node stays an observer when it returns with a new address or a new directory.
func TestDemotedNodeRejoinsAsObserver(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		nodes, quorums := openThreeNodes(t)
		leader, demoted := leaderOf(t, quorums), followerOf(t, quorums)
		mustAlter(t, leader, alter(controller.RemoveVoter, demoted))
		awaitMembers(t, demoted, 2, 1)
		n := nodes[demoted.options.NodeID-1]
		n.voters = nil
		for _, emptied := range []bool{false, true} {
			if err := demoted.Close(); err != nil {
				t.Fatal(err)
			}
			if emptied {
				n.fs = env.NewMem()
			}
			n.change = func(o *Options) {
				o.Join = []string{leader.options.Advertise}
				if emptied {
					o.DirectoryID[2] = 99
				}
			}
			demoted = ready(t, n.open())
			awaitMember(t, leader, demoted)
			if s := awaitMembers(t, leader, 2, 1); s.Observers[0].ID != n.id {
				t.Errorf("emptied %v: %+v", emptied, s)
			}
		}
	})
}

// awaitMember waits until the leader knows a node by its directory and address.
func awaitMember(t *testing.T, leader, q *Quorum) {
	t.Helper()
	ctx := testContext(t)
	for {
		members := leader.raft.Load().GetConfiguration().Configuration().Servers
		if slices.ContainsFunc(members, func(s raft.Server) bool { return s.ID == q.id && string(s.Address) == q.options.Advertise }) {
			return
		}
		if !q.stream.pause(10*time.Millisecond) || ctx.Err() != nil {
			t.Fatalf("%s at %s is missing in %v", q.id, q.options.Advertise, members)
		}
	}
}

// A stopped broker that is unregistered is no longer a member. If it returns, it joins again by itself.
func TestUnregisteredBrokerIsRemovedAndMayRejoin(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		first := ready(t, newTestNode(t, env.NewMem()).open())
		register(t, first, 1)
		n := newTestNode(t, env.NewMem())
		n.id = 2
		n.change = func(o *Options) { o.Observer, o.Join = true, []string{first.options.Advertise} }
		broker := ready(t, n.open())
		epoch := registerAs(t, first, 2, 1)
		awaitMembers(t, first, 1, 1)
		if err := broker.Close(); err != nil {
			t.Fatal(err)
		}
		submit[any](t, first, controller.FenceBroker{ID: 2, Epoch: epoch})
		submit[any](t, first, controller.UnregisterBroker{ID: 2})
		awaitMembers(t, first, 1, 0)
		n.change = func(o *Options) { o.Observer = true }
		back, err := Open(context.Background(), n.options(listenAt(t, broker.options.Advertise)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = back.Close() })
		ready(t, back)
		awaitMembers(t, first, 1, 1)
		mustCreate(t, back, "after-the-return")
	})
}

func TestUnregisteredBrokerAtASilentAddressLeavesTheQuorum(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		first := ready(t, newTestNode(t, env.NewMem()).open())
		register(t, first, 1)
		n := newTestNode(t, env.NewMem())
		n.id = 2
		n.change = func(o *Options) {
			o.Observer = true
			o.Join = []string{first.options.Advertise}
		}
		broker := ready(t, n.open())
		epoch := registerAs(t, first, 2, 1)
		_ = broker.Close()
		silent := listenAt(t, broker.options.Advertise) // accepts connections and never responds
		defer silent.Close()
		submit[any](t, first, controller.FenceBroker{ID: 2, Epoch: epoch})
		submit[any](t, first, controller.UnregisterBroker{ID: 2})
		if members, _ := first.CountMembers(); members != 1 {
			t.Errorf("the quorum has %d members", members)
		}
	})
}
