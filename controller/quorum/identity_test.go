package quorum

import (
	"errors"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

func (n *testNode) diskSnapshot() *env.MemFS { return n.fs.(*env.MemFS).Crash(0, nil) }

// reopen starts a closed node at its old address.
func (n *testNode) reopen(closed *Quorum) *Quorum {
	q, err := Open(testContext(n.t), n.options(listenAt(n.t, closed.options.Advertise)))
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { _ = q.Close() })
	return q
}

func TestCopyDoesNotTakeOverARunningNode(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, quorums := openThreeNodes(t)
		leader, original := leaderOf(t, quorums), ready(t, followerOf(t, quorums))
		id := original.options.NodeID
		wantRejection := func(path string, err error) {
			t.Helper()
			if !errors.Is(err, kafkaproto.ErrDuplicateBrokerRegistration) {
				t.Errorf("%s: %v", path, err)
			}
		}
		registerAt := func(site controller.Site, incarnation byte) error {
			_, err := leader.Submit(testContext(t), controller.RegisterBroker{ID: id, Incarnation: [16]byte{incarnation}, Directories: [][16]byte{site.Directory}, Site: site})
			return err
		}
		if err := registerAt(original.Site(), 1); err != nil {
			t.Fatal(err)
		}

		for _, voters := range [][]Voter{nil, nodes[0].voters} {
			clone := newTestNode(t, nodes[id-1].diskSnapshot())
			clone.id, clone.voters = id, voters
			_, err := Open(testContext(t), clone.options(bubble.Listen(t)))
			wantRejection("start", err)
		}

		clone := joiner(t, id, leader, nil) // without a raft log it does not know the original's address
		wantRejection("join", clone.WaitReady(testContext(t)))
		wantRejection("registration", registerAt(clone.Site(), 2))
		if found := leader.stream.addresses.lookup(string(original.id)); found != "" {
			t.Errorf("the leader dials the node at %s", found)
		}

		alias := original.Site()
		alias.Address = strings.Replace(alias.Address, ":", ":0", 1)
		if err := registerAt(alias, 3); err != nil {
			t.Errorf("registration under another name of the same process: %v", err)
		}
		_ = original.Close()
		if err := registerAt(clone.Site(), 4); err != nil {
			t.Errorf("registration after the original has stopped: %v", err)
		}
	})
}

func TestMemberCorrectsItsStoredAddress(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, quorums := openThreeNodes(t)
		leader, original := leaderOf(t, quorums), ready(t, followerOf(t, quorums))
		n := nodes[original.options.NodeID-1]
		_ = original.Close()
		clone := newTestNode(t, n.diskSnapshot())
		clone.id = n.id
		moved := ready(t, clone.open())
		testwait.Until(t, "the copy has joined", moved.enrollment.joined)
		_ = moved.Close()
		back := ready(t, n.reopen(original))
		testwait.Until(t, "the address is corrected", func() bool {
			s, _ := leader.findMember(back.id)
			return s.Address == raft.ServerAddress(back.options.Advertise)
		})
	})
}

func TestMembersMoveAwayFromAddressesThatStillAcceptConnections(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, old := stoppedQuorum(t, 2)
		for _, address := range old {
			l := listenAt(t, address)
			t.Cleanup(func() { _ = l.Close() })
		}
		a, b := bubble.Listen(t), bubble.Listen(t)
		awaitStoredVoters(t, []*Quorum{reopen(t, nodes[0], a, b.Addr().String()), reopen(t, nodes[1], b, a.Addr().String())})
	})
}

// rollBackVoter commits the topic "late" on nodes 1 and 2 only, and restarts nodes 1 and 3 with an older disk on node 1.
func rollBackVoter(t *testing.T, snapshotBeforeRegistration bool) ([]*testNode, []*Quorum) {
	nodes, quorums := openThreeNodes(t)
	ready(t, quorums[0])
	snapshot := nodes[0].diskSnapshot()
	register(t, quorums[0], 1)
	if !snapshotBeforeRegistration {
		snapshot = nodes[0].diskSnapshot()
	}
	mustCreate(t, quorums[2], "early")
	_ = quorums[2].Close()
	leaderOf(t, quorums[:2]).StepDown() // so that node 3 misses a term
	mustCreate(t, leaderOf(t, quorums[:2]), "late")
	_ = quorums[1].Close()
	_ = quorums[0].Close()
	nodes[0].fs = snapshot
	for _, i := range []int{0, 2} {
		quorums[i] = nodes[i].reopen(quorums[i])
	}
	return nodes, quorums
}

func TestRolledBackVoterWaitsForAllVoters(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, quorums := rollBackVoter(t, true)
		votes := quorums[0].transport.votes
		testwait.Until(t, "the rollback is detected", votes.isRolledBack)
		lagging := quorums[2]
		last := lagging.store.lastPosition()
		request := raft.RequestVoteRequest{RPCHeader: lagging.transport.timeoutNow(lagging.id).RPCHeader, Term: maxClockTerm + 1, LastLogTerm: last.Term, LastLogIndex: last.Index}
		var response raft.RequestVoteResponse
		err := lagging.transport.NetworkTransport.RequestVote(quorums[0].id, raft.ServerAddress(quorums[0].options.Advertise), &request, &response)
		if err != nil || response.Granted {
			t.Fatalf("vote for the lagging voter: %+v, %v", response, err)
		}
		quorums[1] = nodes[1].reopen(quorums[1])
		for _, q := range quorums {
			awaitTopic(t, q, "late")
		}
	})
}

func TestMetadataConvergesAfterAnUndetectedRollback(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		nodes, quorums := rollBackVoter(t, false)
		forgotten := quorums[1].raft.Load().CurrentTerm()
		mustCreate(t, ready(t, quorums[0]), "after")
		if term := quorums[0].raft.Load().CurrentTerm(); term <= forgotten {
			t.Errorf("term %d is used again: node 2 was in term %d", term, forgotten)
		}
		awaitTopic(t, nodes[1].reopen(quorums[1]), "after")
	})
}
