package quorum

import (
	"math"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Raft assumes that a voter never forgets. One that was restored from a disk snapshot does: together with a voter that lags, it can elect
// a leader without entries that it has helped to commit. So from its start until a leader has brought it up to date, a voter polls the
// other voters, and restricts its vote, also for itself:
//
//  1. It votes for no log that is behind that of a responding voter. This ends after maxVoteDelay, because that voter may be unable to win.
//  2. A broker applies its registration before it is unfenced. If another log has unfenced it in an epoch that its own log lacks, it was
//     certainly rolled back. Then it votes only while all voters respond, and rule 1 has no time limit.
//  3. A rollback within one broker epoch cannot be detected while the voter with the missing entries is down. Before an election without
//     that voter, the term therefore jumps to one derived from the clock. If a forgotten term were used again, raft would take
//     different entries for equal when that voter returns, and the nodes' metadata would diverge.
const (
	maxVoteDelay = 3 * time.Second
	// voteDelayRoundTrips extends maxVoteDelay on a slow network, by a poll on a new connection and an election.
	voteDelayRoundTrips = 10
	pollInterval        = 50 * time.Millisecond

	// termOrigin is 2026-01-01 in Unix seconds. Terms are controller epochs, which have 31 bits.
	termOrigin   = 1_767_225_600
	maxClockTerm = math.MaxInt32 / 2
)

// voteGuard applies these rules.
type voteGuard struct {
	q      *Quorum
	active bool // the node has started with a raft log

	mu           sync.Mutex                   // locked before Quorum.mu
	voters       map[raft.ServerID]*voterPoll // the other voters; nil before the first poll
	rolledBack   bool
	termIsFresh  bool
	firstRefusal time.Time
}

// voterPoll is the result of the latest request to a voter.
type voterPoll struct {
	pending    bool // a request is in flight
	seen       bool // it has responded at least once
	responds   bool
	epochKnown bool // a response has had CallerEpoch
	status     nodeStatus
}

// allows reports whether this node may support a candidate with that log. peer is the candidate, or the voter that this node asks.
func (g *voteGuard) allows(peer raft.ServerID, log logPosition) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.active || g.q.isReady() {
		return true
	}
	allRespond := g.voters != nil
	best := true
	for id, v := range g.voters {
		if v.responds && v.status.Process == 0 && !g.rolledBack {
			return true // an older release does not describe its log
		}
		allRespond = allRespond && v.responds
		if v.responds && log.before(v.status.Log) || !v.responds && id == peer {
			best = false
		}
	}
	if g.rolledBack {
		return best && allRespond
	}
	if best && (allRespond || g.termIsFresh) {
		return true
	}
	if g.firstRefusal.IsZero() {
		g.firstRefusal = time.Now()
	}
	return time.Since(g.firstRefusal) > maxVoteDelay+voteDelayRoundTrips*g.q.RoundTrip()
}

// filter makes raft refuse a vote that the guard does not allow, by presenting the candidate's log as empty.
func (g *voteGuard) filter(rpc raft.RPC) {
	check := func(candidate []byte, term, index *uint64) {
		if !g.allows(raft.ServerID(candidate), logPosition{*term, *index}) {
			*term = 0
			*index = 0
		}
	}
	switch r := rpc.Command.(type) {
	case *raft.RequestPreVoteRequest:
		check(r.ID, &r.LastLogTerm, &r.LastLogIndex)
	case *raft.RequestVoteRequest:
		check(r.ID, &r.LastLogTerm, &r.LastLogIndex)
	}
}

// run polls the voters until this node has caught up with a leader.
func (g *voteGuard) run() {
	q := g.q
	for g.active && !q.isReady() {
		g.pollAll()
		if !q.stream.pause(pollInterval) {
			return
		}
		if g.electionLacksVoter() {
			g.raiseTerm()
		}
	}
}

// pollAll does not wait for the responses, so that a silent voter delays nothing.
func (g *voteGuard) pollAll() {
	q := g.q
	servers := votersOf(q.servers())
	_, _, hasLeader := q.Leader()
	g.mu.Lock()
	defer g.mu.Unlock()
	voters := map[raft.ServerID]*voterPoll{}
	for _, s := range servers {
		if s.ID == q.id {
			continue
		}
		v := g.voters[s.ID]
		if v == nil {
			v = &voterPoll{}
		}
		voters[s.ID] = v
		if !v.pending && !hasLeader {
			v.pending = true
			q.spawn(func() { g.poll(s, v) })
		}
	}
	g.voters = voters
}

func (g *voteGuard) poll(s raft.Server, v *voterPoll) {
	q := g.q
	if found := q.stream.addresses.lookup(string(s.ID)); found != "" {
		s.Address = raft.ServerAddress(found)
	}
	status, err := q.statusOf(s, !v.epochKnown)
	rolledBack := false
	if status.CallerEpoch > 0 && q.store.lastPosition().before(status.Log) {
		registered, _ := q.brokerEpochs(q.options.NodeID)
		rolledBack = registered < status.CallerEpoch
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if err == nil && !v.seen {
		g.firstRefusal = time.Time{} // a voter that starts late gets its time to win
	}
	*v = voterPoll{seen: v.seen || err == nil, responds: err == nil, epochKnown: v.epochKnown || err == nil && !status.HasLeader, status: status}
	if rolledBack && !g.rolledBack {
		g.rolledBack = true
		q.options.Logger.Warn(rolledBackHint, "voter", s.ID, "missing_broker_epoch", status.CallerEpoch)
	}
}

const rolledBackHint = "this node's metadata is an older copy, so it votes only when all other voters are running"

func (g *voteGuard) isRolledBack() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.rolledBack
}

// electionLacksVoter reports whether rule 3 is due: a majority is running without a leader, and a voter is not.
func (g *voteGuard) electionLacksVoter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	running := 1
	for _, v := range g.voters {
		if v.status.HasLeader || v.responds && v.status.Process == 0 {
			return false
		}
		if v.responds {
			running++
		}
	}
	all := len(g.voters) + 1
	return !g.termIsFresh && running > all/2 && running < all
}

// clockTerm returns the term of rule 3.
func clockTerm(now time.Time) uint64 {
	return uint64(min(max(now.Unix()-termOrigin, 0), maxClockTerm))
}

// raiseTerm implements rule 3.
func (g *voteGuard) raiseTerm() {
	q := g.q
	if self, ok := q.findMember(q.id); !ok || self.Suffrage != raft.Voter {
		return
	}
	if _, leader := q.raft.Load().LeaderWithID(); leader != "" {
		return
	}
	q.transport.adoptTerm(q.id, clockTerm(q.options.Env.Clock.Now()))
	g.mu.Lock()
	defer g.mu.Unlock()
	g.termIsFresh = true
}
