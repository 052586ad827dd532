package quorum

// The Raft leader opens the connections to its followers, whereas brokers open those to the active controller. A leader
// behind a firewall that blocks incoming connections therefore keeps its majority, receives no heartbeats, and fences
// every other broker for as long as that lasts.
//
// Each voter pings every other voter (standby.go). If a majority responds to the leader's Raft requests but sends no
// pings, the leader transfers its leadership, by default after half a broker session. Safety does not depend on this.

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const reachabilityPoll = 250 * time.Millisecond

// reachability tracks whether the other voters can connect to this node.
type reachability struct {
	mu sync.Mutex
	// unpinged counts each voter's consecutive polls with a Raft response but no ping. Polls are counted instead of time, because a pause
	// of this process leaves the pings unread. A voter has an entry once this node has connected to it.
	unpinged map[raft.ServerID]int
}

// expectPings starts counting for a voter. Reconnecting to the voter does not restart the count.
func (r *reachability) expectPings(id raft.ServerID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.unpinged == nil {
		r.unpinged = map[raft.ServerID]int{}
	}
	if _, ok := r.unpinged[id]; !ok {
		r.unpinged[id] = 0
	}
}

func (r *reachability) pinged(id raft.ServerID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, ok := r.unpinged[id]; ok {
		r.unpinged[id] = 0
	}
}

// poll counts one poll, and returns how many voters have responded to Raft without sending a ping for more than limit
// polls.
func (r *reachability) poll(responds func(raft.ServerID) bool, limit int) (cutOff int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id := range r.unpinged {
		if !responds(id) {
			r.unpinged[id] = 0
		} else if r.unpinged[id]++; r.unpinged[id] > limit {
			cutOff++
		}
	}
	return cutOff
}

func (r *reachability) reset() { r.poll(func(raft.ServerID) bool { return false }, 0) }

// resignIfUnreachable transfers the leadership whenever a majority cannot connect to this node, until the quorum
// closes.
func (s *standby) resignIfUnreachable() {
	q := s.q
	follows := func(l leadership) bool { return l.known && l.id != q.options.NodeID }
	for q.stream.pause(reachabilityPoll) {
		if leader, _ := q.leader.watch(); follows(leader) {
			s.reachability.reset()
			q.leader.sleepWhile(follows)
			continue
		}
		responding := map[raft.ServerID]bool{}
		voters := votersOf(q.servers())
		if q.raft.Load().State() == raft.Leader {
			for _, v := range q.transport.elections.responding(voters) {
				responding[v.ID] = true
			}
		}
		silence := pingInterval + max(q.options.Timeouts.withDefaults().Fetch, 2*pingInterval) + 2*q.RoundTrip()
		cutOff := s.reachability.poll(func(id raft.ServerID) bool { return responding[id] }, int(silence/reachabilityPoll))
		if cutOff > len(voters)/2 {
			q.options.Logger.Warn("other voters cannot connect to the active controller, transferring leadership", "address", q.options.Advertise)
			q.StepDown()
			s.reachability.reset() // so that a failed transfer is retried only after the same wait
		}
	}
}
