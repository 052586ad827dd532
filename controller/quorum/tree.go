package quorum

// Metadata followers: brokers that are not Raft members.
//
// Raft's leader sends its log to each member, so only the voters and a few standbys are members. A broker that joins later is told to follow
// instead (mustFollow). It gets the committed batches from a source, which is a member or another follower, and passes them on to its own
// followers: tree_follow.go receives, tree_serve.go sends. It stores no metadata, and fetches a snapshot at each start. Its commands and
// heartbeats go straight to the active controller.
//
// Sources are not assigned centrally. Each follower computes its own from the members and the registered brokers (sourcesOf). If that one
// fails, it follows a member until the source is back. Any source is safe: only committed batches are sent, and each applies only on top of
// its predecessor.
//
// Raft runs on a follower, too, but without members. So a follower can become a voter while it runs: the leader adds it, and once it finds
// itself in raft's log, it stops following. The batches that it then gets twice are ignored, as their base is not its last batch.

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
)

const (
	maxStandbys = 4  // members without a vote, beyond which brokers follow
	treeDegree  = 32 // followers of one source, while all sources work
)

// mustFollow returns true if the quorum has no room for a node that can follow. A node that is a member stays one.
func mustFollow(image *controller.Image, servers []raft.Server, id raft.ServerID, vote bool) bool {
	voters := len(votersOf(servers))
	room := vote && voters < maxVoters || len(servers)-voters < maxStandbys
	return !room && image.KnowsSites() && !slices.ContainsFunc(servers, func(s raft.Server) bool { return sameNode(s.ID, id) })
}

// followersOf returns the registered brokers that are no members, sorted by id.
func followersOf(image *controller.Image, members []raft.Server) (followers []*controller.Broker) {
	ids := make([]int32, len(members))
	for i, s := range members {
		ids[i], _ = nodeOf(s.ID)
	}
	for b := range image.Brokers() {
		if b.Site.Address != "" && !slices.Contains(ids, b.ID) {
			followers = append(followers, b)
		}
	}
	return followers
}

// serverOf names a follower as raft would name it.
func serverOf(b *controller.Broker) raft.Server {
	return raft.Server{Suffrage: raft.Nonvoter, ID: raft.ServerID(serverID(b.ID, b.Site.Directory)), Address: raft.ServerAddress(b.Site.Address)}
}

// sourcesOf returns the sources of a follower, the best one first. The members serve the followers with the lowest ids, and those serve the
// next ones. A source has a lower id than its followers, so there is no circle even while nodes have different images. Fenced brokers keep
// their places: a restart moves only the followers of that broker.
func sourcesOf(self int32, members []raft.Server, followers []*controller.Broker) (sources []raft.Server) {
	place := slices.IndexFunc(followers, func(b *controller.Broker) bool { return b.ID == self })
	if below := place - treeDegree*len(members); below >= 0 && followers[below/treeDegree].Active() {
		sources = append(sources, serverOf(followers[below/treeDegree]))
	}
	if place < 0 {
		place = int(self) // it has not registered yet
	}
	first := place % len(members)
	sources = append(sources, members[first])
	others := slices.Delete(slices.Clone(members), first, first+1)
	for i := range others { // the followers of a member that fails spread over all others
		sources = append(sources, others[(place/len(members)+i)%len(others)])
	}
	return sources
}

// view is what a follower is told of the quorum.
type view struct {
	leader  leadership
	members []raft.Server // with the leader
}

func (v view) bytes() []byte {
	s := controller.QuorumState{LeaderID: v.leader.id, LeaderEpoch: int32(v.leader.term)}
	for _, server := range v.members {
		s.Voters = append(s.Voters, quorumMember(server))
	}
	return controller.EncodeQuorumState(nil, s)
}

// parseView returns false if the bytes are no view, or its leader is no member.
func parseView(b []byte) (v view, ok bool) {
	s, err := controller.DecodeQuorumState(b)
	for _, m := range s.Voters {
		id := serverID(m.ID, m.DirectoryID)
		v.members = append(v.members, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(m.Address)})
		if m.ID == s.LeaderID {
			v.leader = leadership{id: m.ID, term: uint64(s.LeaderEpoch), known: true, server: id, address: m.Address}
		}
	}
	return v, err == nil && v.leader.known
}

// servers returns the members as this node knows them: by its log, or as its source has told it.
func (q *Quorum) servers() []raft.Server {
	if v := q.follower.view.Load(); v != nil {
		return v.members
	}
	if r := q.raft.Load(); r != nil {
		if members := r.GetConfiguration(); members.Error() == nil {
			return members.Configuration().Servers
		}
	}
	return nil
}

// admitFollower makes a member of a running follower that is to get a vote.
func (c *memberChange) admitFollower(id raft.ServerID) error {
	for _, b := range followersOf(c.q.fsm.image.Load(), c.members) {
		if s := serverOf(b); s.ID == id && !b.Fenced {
			c.members = append(slices.Clip(c.members), s)
			return c.configure(raft.AddNonvoter, s)
		}
	}
	return nil
}

// describeFollowers returns the followers as observers, with what they have told this node, the leader, beside their heartbeats. end is the end
// of raft's log, of which followers get only the batches.
func (q *Quorum) describeFollowers(servers []raft.Server, end int64) (observers []controller.QuorumMember) {
	told := map[int32]memberProgress{}
	q.mu.Lock()
	for s := range q.served {
		s.mu.Lock()
		if s.progress.answered.After(told[s.caller.NodeID].answered) {
			told[s.caller.NodeID] = s.progress
		}
		s.mu.Unlock()
	}
	q.mu.Unlock()
	image := q.fsm.image.Load()
	for _, b := range followersOf(image, servers) {
		o, p := quorumMember(serverOf(b)), told[b.ID]
		o.LastFetch, o.LastCaughtUp = p.answered, p.caughtUp
		if p.match >= image.LastIndex() {
			o.LogEndOffset = end
		} else if p.match > 0 {
			o.LogEndOffset = int64(p.match) + 1
		}
		observers = append(observers, o)
	}
	return observers
}

// Site is what this node's broker registers, so that others find it if it is no member.
func (q *Quorum) Site() controller.Site {
	return controller.Site{Address: q.options.Advertise, Directory: q.options.DirectoryID}
}
