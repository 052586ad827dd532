package quorum

import (
	"cmp"
	"context"
	"encoding/base64"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// describeTimeout limits how long Describe waits for the leader.
const describeTimeout = 3 * time.Second

// Describe requests the state of the quorum from the leader. It returns NOT_LEADER_OR_FOLLOWER if no leader responds.
func (q *Quorum) Describe() (controller.QuorumState, error) {
	ctx, cancel := context.WithTimeout(context.Background(), describeTimeout+2*q.RoundTrip())
	defer cancel()
	for attempt := 0; ; attempt++ {
		leader, err := q.leader.await(ctx)
		if err != nil {
			return controller.QuorumState{}, kafkaproto.ErrNotLeaderOrFollower.With("%w", err)
		}
		state, err := q.describeVia(ctx, leader)
		if err == nil {
			return state, nil
		}
		if err := q.forwarder.backOff(ctx, leader, q.forwarder.retryDelay(attempt, 0)); err != nil {
			return controller.QuorumState{}, kafkaproto.ErrNotLeaderOrFollower.With("%w", err)
		}
	}
}

func (q *Quorum) describeVia(ctx context.Context, leader leadership) (controller.QuorumState, error) {
	if leader.leading {
		return q.describe()
	}
	f, err := q.forwarder.request(ctx, leader, reqDescribe, nil)
	if err != nil {
		return controller.QuorumState{}, err
	}
	_, payload, ok := f.splitIndex()
	if !ok || f.kind != respValue {
		return controller.QuorumState{}, errUnknownOutcome
	}
	return controller.DecodeQuorumState(payload)
}

// describe returns the state of the quorum if this node is the leader, and NOT_LEADER_OR_FOLLOWER otherwise.
func (q *Quorum) describe() (controller.QuorumState, error) {
	leader, _ := q.leader.watch()
	r := q.raft.Load()
	if !leader.leading || r == nil {
		return controller.QuorumState{}, kafkaproto.ErrNotLeaderOrFollower
	}
	members := r.GetConfiguration()
	if err := members.Error(); err != nil {
		return controller.QuorumState{}, kafkaproto.ErrNotLeaderOrFollower.With("%w", err)
	}
	servers := members.Configuration().Servers
	if !slices.ContainsFunc(votersOf(servers), func(s raft.Server) bool { return s.ID == q.id }) {
		return controller.QuorumState{}, kafkaproto.ErrNotLeaderOrFollower // it was just removed as a voter, and is stepping down
	}
	q.progress.removeOthers(servers)
	s := controller.QuorumState{LeaderID: leader.id, LeaderEpoch: int32(leader.term), HighWatermark: int64(r.CommitIndex()) + 1}
	for _, server := range servers {
		m := quorumMember(server)
		if p, ok := q.progress.get(server.ID, leader.term); ok {
			m.LastFetch, m.LastCaughtUp = p.lastResponse, p.caughtUp
			if p.match > 0 {
				m.LogEndOffset = int64(p.match) + 1
			}
		}
		if server.ID == q.id {
			now := q.options.Env.Clock.Now()
			m.LogEndOffset, m.LastFetch, m.LastCaughtUp = int64(r.LastIndex())+1, now, now
		}
		if server.Suffrage == raft.Voter {
			s.Voters = append(s.Voters, m)
		} else {
			s.Observers = append(s.Observers, m)
		}
	}
	s.Observers = append(s.Observers, q.describeFollowers(servers, s.HighWatermark)...)
	slices.SortFunc(s.Voters, func(a, b controller.QuorumMember) int { return cmp.Compare(a.ID, b.ID) })
	return s, nil
}

// quorumMember describes a server whose log end offset is unknown.
func quorumMember(s raft.Server) controller.QuorumMember {
	id, _ := nodeOf(s.ID)
	return controller.QuorumMember{ID: id, DirectoryID: directoryOf(s.ID), Address: string(s.Address), LogEndOffset: -1}
}

// directoryOf returns the directory ID in a server ID, or zeros if it has none.
func directoryOf(id raft.ServerID) (directory [16]byte) {
	_, text, _ := strings.Cut(string(id), ".")
	if b, err := base64.RawURLEncoding.DecodeString(text); err == nil && len(b) == len(directory) {
		copy(directory[:], b)
	}
	return directory
}

// CountMembers returns the size of the quorum according to this node's log. Unlike Describe it needs no leader.
func (q *Quorum) CountMembers() (members, voters int) {
	servers := q.servers()
	return len(servers), len(votersOf(servers))
}
