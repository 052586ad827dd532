package quorum

import (
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/testing/bubble"
)

// idlePair returns the leader and a follower of a quorum that has committed its whole log.
func idlePair(t *testing.T) (leader, follower *Quorum) {
	quorums := openThree(t)
	for _, q := range quorums {
		ready(t, q)
	}
	time.Sleep(time.Second)
	synctest.Wait()
	return leaderOf(t, quorums), followerOf(t, quorums)
}

func mustAppend(t *testing.T, from, to *Quorum, req raft.AppendEntriesRequest) {
	t.Helper()
	req.RPCHeader = from.transport.timeoutNow(from.id).RPCHeader
	var resp raft.AppendEntriesResponse
	address := addressFor(to.id, raft.ServerAddress(to.options.Advertise))
	if err := from.transport.NetworkTransport.AppendEntries(to.id, address, &req, &resp); err != nil || !resp.Success {
		t.Errorf("%+v, error %v", resp, err)
	}
}

func TestFollowerDoesNotCommitEntryOfDeposedLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader, follower := idlePair(t)
		r := follower.raft.Load()
		term, last := r.CurrentTerm(), r.LastIndex()
		mustAppend(t, leader, follower, raft.AppendEntriesRequest{
			Term: term, PrevLogEntry: last, PrevLogTerm: term, Entries: []*raft.Log{{Index: last + 1, Term: term, Type: raft.LogNoop}},
		})
		// The next leader has committed another entry at that index.
		mustAppend(t, leader, follower, raft.AppendEntriesRequest{Term: term + 1, PrevLogEntry: last, PrevLogTerm: term, LeaderCommitIndex: last + 1})
		if got := r.CommitIndex(); got != last {
			t.Errorf("the commit index is %d, want %d", got, last)
		}
	})
}

// blockMainLoop makes Raft's main loop wait with the response to an outdated request.
func blockMainLoop(q *Quorum) (resume func()) {
	response := make(chan raft.RPCResponse)
	q.transport.messages <- raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: q.transport.timeoutNow(q.id).RPCHeader}, RespChan: response}
	return func() { <-response }
}

func TestHeartbeatDoesNotChangeTheTermOfABusyLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader, follower := idlePair(t)
		r := leader.raft.Load()
		term := r.CurrentTerm()
		resume := blockMainLoop(leader)
		var sending sync.WaitGroup
		sending.Go(func() { mustAppend(t, follower, leader, raft.AppendEntriesRequest{Term: term + 1}) })
		synctest.Wait()
		if r.CurrentTerm() != term {
			t.Error("the leader could append an entry in its successor's term")
		}
		if leader.confirmations.confirmLeadership() {
			t.Error("the leader has confirmed its leadership after its successor's heartbeat")
		}
		resume()
		sending.Wait()
		if r.CurrentTerm() == term {
			t.Error("the heartbeat has not deposed the leader")
		}
	})
}

func TestBusyFollowerRespondsToHeartbeats(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader, follower := idlePair(t)
		defer blockMainLoop(follower)()
		mustAppend(t, leader, follower, raft.AppendEntriesRequest{Term: leader.raft.Load().CurrentTerm()})
	})
}

func TestLateSnapshotIsNotInstalled(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader, follower := idlePair(t)
		r := leader.raft.Load()
		if err := r.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		list, _ := leader.snapshots.List()
		meta, data, err := leader.snapshots.Open(list[0].ID)
		if err != nil {
			t.Fatal(err)
		}
		defer data.Close()
		register(t, leader, 1)
		mustCreate(t, leader, "later")
		awaitTopic(t, follower, "later")
		var resp raft.InstallSnapshotResponse
		err = leader.transport.InstallSnapshot(follower.id, raft.ServerAddress(follower.options.Advertise), &raft.InstallSnapshotRequest{
			RPCHeader: leader.transport.header(), SnapshotVersion: 1, Term: r.CurrentTerm(), LastLogIndex: meta.Index, LastLogTerm: meta.Term,
			Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex, Size: meta.Size,
		}, &resp, data)
		if applied := follower.raft.Load().AppliedIndex(); err != nil || !resp.Success || applied <= meta.Index {
			t.Errorf("%+v, error %v: the follower is at index %d after a snapshot of index %d", resp, err, applied, meta.Index)
		}
	})
}

func TestVoterRecoversFromAStalledSnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader, follower := idlePair(t)
		r := leader.raft.Load()
		data, sender := io.Pipe()
		var sending sync.WaitGroup
		defer sending.Wait()
		defer sender.Close()
		sending.Go(func() {
			_ = leader.transport.NetworkTransport.InstallSnapshot(follower.id, addressFor(follower.id, raft.ServerAddress(follower.options.Advertise)), &raft.InstallSnapshotRequest{
				RPCHeader: leader.transport.header(), SnapshotVersion: 1, Term: r.CurrentTerm(), LastLogIndex: r.LastIndex() + 1, LastLogTerm: r.CurrentTerm(),
				Configuration: raft.EncodeConfiguration(r.GetConfiguration().Configuration()), Size: 2 << 20,
			}, &raft.InstallSnapshotResponse{}, data)
		})
		if _, err := sender.Write(make([]byte, 1<<20)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * defaultRequestTimeout)
		register(t, leader, 1)
		mustCreate(t, leader, "later")
		awaitTopic(t, follower, "later")
	})
}

// Raft ignores the term in the response to a heartbeat, so it learns of a higher one only from its next snapshot.
func TestFailedSnapshotIsRetriedForAMemberWithAHigherTerm(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader, follower := idlePair(t)
		term := leader.raft.Load().CurrentTerm()
		p := &progress{now: time.Now, lastIndex: leader.progress.lastIndex}
		heartbeat := &raft.AppendEntriesRequest{Term: term}
		p.record(follower.id, time.Now(), heartbeat, &raft.AppendEntriesResponse{Term: term, Success: true})
		accepted := time.Now()
		p.recordFailure(follower.id)
		time.Sleep(time.Second)
		p.record(follower.id, time.Now(), heartbeat, &raft.AppendEntriesResponse{Term: term + 1})
		if m, ok := p.get(follower.id, term); !ok || m.failed || m.ackedSendTime.After(accepted) {
			t.Errorf("the member must count as reachable, but not as accepting the leader: %+v", m)
		}
	})
}
