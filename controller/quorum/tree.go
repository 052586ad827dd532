package quorum

// The distribution tree of metadata followers, which are brokers that are not Raft members.
//
// The Raft leader sends its log to each member, which does not scale to a thousand brokers. So only the voters and a
// few observers are members, and the leader directs any further broker to follow instead (mustFollow). A follower gets
// the committed batches from a source, which is a member or another follower, and relays them to its own followers:
// tree_follow.go receives, and tree_serve.go sends. It stores no metadata, and fetches a snapshot at each start. Its
// commands and heartbeats go directly to the active controller.
//
// Sources are not assigned centrally. Each follower computes its own from the members and the registered brokers
// (sourcesOf). If that source fails, it follows a member until the source is back. Any source is safe: only committed
// batches are sent, and each applies only on top of its predecessor, so a bad choice can only delay the metadata.
//
// Raft also runs on a follower, but without members. A follower can therefore become a voter without a restart: the
// leader adds it, and once it finds itself in its Raft log, it stops following. The batches that it then receives twice
// are ignored, because their base is not its last batch.

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
)

const (
	maxObserverMembers = 4  // non-voting members; further brokers are metadata followers
	treeDegree         = 32 // max followers of one source, while all sources work
)

// mustFollow reports whether a joining node must be a metadata follower instead of a member. All of these must hold:
//
//   - The quorum has no vacancy for it, either as a voter, if it is to be one, or as an observer.
//   - The cluster's feature level supports Sites, by which followers find each other.
//   - Its node ID is not a member's. A member stays one, even with a new directory.
func mustFollow(image *controller.Image, servers []raft.Server, id raft.ServerID, vote bool) bool {
	voters := len(votersOf(servers))
	vacancy := vote && voters < maxVoters || len(servers)-voters < maxObserverMembers
	return !vacancy && image.KnowsSites() && !slices.ContainsFunc(servers, func(s raft.Server) bool { return sameNode(s.ID, id) })
}

// followersOf returns the metadata followers, sorted by ID: the registered brokers that have a Site and are not
// members.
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

// serverOf returns the server ID and address that a broker would have in the Raft configuration.
func serverOf(b *controller.Broker) raft.Server {
	return raft.Server{Suffrage: raft.Nonvoter, ID: raft.ServerID(serverID(b.ID, b.Site.Directory)), Address: raft.ServerAddress(b.Site.Address)}
}

// sourcesOf returns the sources of a follower in order of preference: its parent in the tree, and then the members as
// fallbacks.
//
// The followers are numbered by position in the order of their IDs. Each member serves treeDegree of the first
// followers, and each follower serves treeDegree of the later ones. For example, with 7 members:
//
//	positions   0 to 223   member (position % 7)
//	positions 224 to 255   the follower at position 0
//	positions 256 to 287   the follower at position 1
//
// A follower's parent is a member or has a lower ID, so there is no cycle even while nodes have different images. A
// fenced broker keeps its position, and is only skipped as a parent. Its restart therefore moves only its own
// followers, instead of shifting the whole tree.
func sourcesOf(self int32, members []raft.Server, followers []*controller.Broker) (sources []raft.Server) {
	position := slices.IndexFunc(followers, func(b *controller.Broker) bool { return b.ID == self })
	if below := position - treeDegree*len(members); below >= 0 && followers[below/treeDegree].Active() {
		sources = append(sources, serverOf(followers[below/treeDegree]))
	}
	if position < 0 {
		position = int(self) // it has not registered yet
	}
	first := position % len(members)
	sources = append(sources, members[first])
	others := slices.Delete(slices.Clone(members), first, first+1)
	for i := range others { // the followers of a failed member spread over all other members
		sources = append(sources, others[(position/len(members)+i)%len(others)])
	}
	return sources
}

// view is the state of the quorum that a source sends to a metadata follower, which has no Raft log to learn it from.
type view struct {
	leader  leadership
	members []raft.Server // including the leader
}

// Fallback for release 0.10.0: it ignores the roles in a view unless the otherwise unused high watermark field has this value.
const viewWithRoles = 1

// currentView returns the view that this node sends to others.
func (q *Quorum) currentView(leader leadership) view {
	if v := q.follower.view.Load(); v != nil {
		return view{leader: leader, members: v.members}
	}
	return view{leader: leader, members: q.servers()}
}

// bytes encodes the view as a QuorumState. Its Voters are all members, in the order from which all nodes compute the same tree.
// Its Observers repeat the non-voting ones.
func (v view) bytes() []byte {
	s := controller.QuorumState{LeaderID: v.leader.id, LeaderEpoch: int32(v.leader.term), HighWatermark: viewWithRoles}
	for _, server := range v.members {
		s.Voters = append(s.Voters, quorumMember(server))
		if server.Suffrage != raft.Voter {
			s.Observers = append(s.Observers, quorumMember(server))
		}
	}
	return controller.EncodeQuorumState(nil, s)
}

// parseView decodes a view. It returns false if the bytes are malformed, or if the leader is not among the members.
func parseView(b []byte) (v view, ok bool) {
	s, err := controller.DecodeQuorumState(b)
	nonvoters := map[string]bool{}
	for _, m := range s.Observers {
		nonvoters[serverID(m.ID, m.DirectoryID)] = true
	}
	for _, m := range s.Voters {
		id := serverID(m.ID, m.DirectoryID)
		server := raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(id), Address: raft.ServerAddress(m.Address)}
		if nonvoters[id] {
			server.Suffrage = raft.Nonvoter
		}
		v.members = append(v.members, server)
		if m.ID == s.LeaderID {
			v.leader = leadership{id: m.ID, term: uint64(s.LeaderEpoch), known: true, server: id, address: m.Address}
		}
	}
	return v, err == nil && v.leader.known
}

// servers returns the members as this node knows them: from its Raft log or, on a metadata follower, from its view.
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

// admitFollower adds a running metadata follower as a non-voting member, so that it can be promoted. It does nothing
// for any other node.
func (c *memberChange) admitFollower(id raft.ServerID) error {
	for _, b := range followersOf(c.q.fsm.image.Load(), c.members) {
		if s := serverOf(b); s.ID == id && !b.Fenced {
			c.members = append(slices.Clip(c.members), s)
			return c.configure(raft.AddNonvoter, s)
		}
	}
	return nil
}

// describeFollowers describes the metadata followers as observers, with the progress that they have reported to this
// leader along with their heartbeats. end is the end offset of the Raft log. Followers receive only the entries that
// are batches, so one that has the last batch is reported at end.
func (q *Quorum) describeFollowers(servers []raft.Server, end int64) (observers []controller.QuorumMember) {
	reported := map[int32]memberProgress{}
	for _, s := range q.inbound.list() {
		s.mu.Lock()
		if s.progress.lastResponse.After(reported[s.caller.NodeID].lastResponse) {
			reported[s.caller.NodeID] = s.progress
		}
		s.mu.Unlock()
	}
	image := q.fsm.image.Load()
	for _, b := range followersOf(image, servers) {
		o, p := quorumMember(serverOf(b)), reported[b.ID]
		o.LastFetch, o.LastCaughtUp = p.lastResponse, p.caughtUp
		if p.match >= image.LastIndex() {
			o.LogEndOffset = end
		} else if p.match > 0 {
			o.LogEndOffset = int64(p.match) + 1
		}
		observers = append(observers, o)
	}
	return observers
}

// Site returns the address and directory ID that this node's broker registers, so that other nodes can reach it even if
// it is not a member.
func (q *Quorum) Site() controller.Site {
	return controller.Site{Address: q.options.Advertise, Directory: q.options.DirectoryID}
}
