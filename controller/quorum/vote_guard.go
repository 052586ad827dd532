package quorum

import (
	"math"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// The vote guard protects against voters that have lost part of their state.
//
// Raft assumes that a voter never forgets an entry or a term. A voter that was restored from a disk snapshot does, and
// it keeps its directory ID. For example, A and B have committed entries up to index 100 while C lags at 90. A is
// rolled back to 80, and all three restart:
//
//	A   last entry (5, 80)    rolled back
//	B   last entry (5, 100)
//	C   last entry (5, 90)    lagging
//
// Raft compares a candidate's log only with the voter's own, so A would vote for C. C would win, and overwrite the
// committed entries 91 to 100 on B.
//
// A voter cannot know from its own disk whether it was rolled back. So after every start, until it has caught up with a
// leader, it polls the other voters and restricts its vote, including that for itself:
//
//  1. It votes for no log that is behind that of any responding voter. In the example, A sees B's log and rejects C.
//     This restriction ends after maxVoteDelay, because the voter with the best log may be unable to win.
//  2. A broker applies its own registration before it is unfenced. So if another voter's log has unfenced this node's
//     broker in an epoch that the local log has not registered, this node was certainly rolled back. It then votes only
//     while all voters respond, and rule 1 has no time limit. In the example, if A's broker registered in entry 85 and
//     was unfenced in entry 86, C's log reveals the rollback even while B is down, and A waits for B.
//  3. A rollback within one broker epoch cannot be detected while the voter with the missing entries is down, and those
//     entries are then lost. The logs must still converge when that voter returns. If A has also forgotten a term 6 in
//     which B got entries, A and C could use term 6 again for different entries. Raft treats entries with the same term
//     and index as equal, so the nodes' metadata would diverge. Before an election without some voter, the term
//     therefore jumps to one derived from the clock (clockTerm), which the absent voter cannot have used. For the
//     same reason the new controller skips leader epochs and producer IDs (termJumpsAfter).
//
// Rule 3 needs correct clocks. It has no effect for about 12 days after a quorum recovery, which moves the term
// recoveredTerms ahead of the clock.
const (
	maxVoteDelay = 3 * time.Second
	// voteDelayRoundTrips extends maxVoteDelay on a slow network, by a poll on a new connection and an election.
	voteDelayRoundTrips = 10
	pollInterval        = 50 * time.Millisecond

	// termOrigin is 2026-01-01 in Unix seconds. Terms are controller epochs, which have only 31 bits, so the clock's
	// term counts from this date and is capped at half their range.
	termOrigin   = 1_767_225_600
	maxClockTerm = math.MaxInt32 / 2
)

// voteGuard restricts a restarted voter's vote, by the rules above.
type voteGuard struct {
	q      *Quorum
	active bool // the node has started with Raft state

	mu     sync.Mutex                   // locked before leaderTracker.mu
	voters map[raft.ServerID]*voterPoll // the other voters; nil before the first poll
	// rolledBack is set once rule 2 has detected a rollback.
	rolledBack bool
	// termRaised is set once rule 3 has been applied.
	termRaised bool
	// firstRejection is when the time limit of rules 1 and 3 began.
	firstRejection time.Time
}

// voterPoll is the result of the latest status request to a voter.
type voterPoll struct {
	pending    bool // a request is in flight
	seen       bool // it has responded at least once
	responds   bool
	epochKnown bool // a response has included CallerEpoch, so it need not be requested again
	status     nodeStatus
}

// allows reports whether this node may support a candidate whose log ends at the given position. For an incoming vote
// request, peer is the candidate. For this node's own candidacy, peer is the voter whose vote is being counted, or this
// node.
//
// The guard is off on a node that started without Raft state, which has nothing to forget, and on one that has caught
// up with a leader. Otherwise it uses two conditions:
//
//   - upToDate: no responding voter is ahead of the candidate, and peer has responded to the latest poll. A peer that
//     takes part in the election is running, so its status must be checked for a rollback first.
//   - allRespond: every other voter has responded to the latest poll, so no better log can be hidden.
//
// After a detected rollback, both must hold (rule 2). Otherwise upToDate is enough if all voters respond (rule 1), or
// once the term has been raised for an election without some voter (rule 3). Any other vote is withheld only until the
// time limit, so that a mere suspicion cannot leave the quorum without a leader.
func (g *voteGuard) allows(peer raft.ServerID, log logPosition) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.active || g.q.leader.isReady() {
		return true
	}
	allRespond := g.voters != nil
	upToDate := true
	for id, v := range g.voters {
		allRespond = allRespond && v.responds
		if v.responds && log.before(v.status.Log) || !v.responds && id == peer {
			upToDate = false
		}
	}
	if g.rolledBack {
		return upToDate && allRespond
	}
	if upToDate && (allRespond || g.termRaised) {
		return true
	}
	if g.firstRejection.IsZero() {
		g.firstRejection = time.Now()
	}
	return time.Since(g.firstRejection) > maxVoteDelay+voteDelayRoundTrips*g.q.RoundTrip()
}

// filter makes Raft reject an incoming vote or pre-vote request that the guard does not allow. Raft has no hook for
// that, so filter rewrites the request to present the candidate's log as empty.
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
	for g.active && !q.leader.isReady() {
		g.pollAll()
		if !q.stream.pause(pollInterval) {
			return
		}
		if g.electionLacksVoter() {
			g.raiseTerm()
		}
	}
}

// pollAll sends a status request to each other voter that has none in flight, unless a leader is known. It does not
// wait for the responses, so that a silent voter delays nothing.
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

// poll requests one voter's status, and checks it for evidence of a rollback (rule 2). Only a log that is ahead of the
// local one can hold such evidence, so the local log is searched only then.
func (g *voteGuard) poll(s raft.Server, v *voterPoll) {
	q := g.q
	if found := q.stream.addresses.lookup(string(s.ID)); found != "" {
		s.Address = raft.ServerAddress(found)
	}
	status, err := q.statusOf(s, !v.epochKnown)
	rolledBack := false
	if status.CallerEpoch > 0 && q.store.lastPosition().before(status.Log) {
		registered, _ := q.brokerEpochs(q.options.NodeID)
		rolledBack = registered < status.CallerEpoch && !q.fatal.failed()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if err == nil && !v.seen {
		g.firstRejection = time.Time{} // a voter that starts late gets the full time limit to win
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

// electionLacksVoter reports whether rule 3 is due: the term has not been raised yet, a majority is running, and some
// voter is not. It is not due if a voter knows a leader, which a higher term would depose.
func (g *voteGuard) electionLacksVoter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	running := 1
	for _, v := range g.voters {
		if v.status.HasLeader {
			return false
		}
		if v.responds {
			running++
		}
	}
	all := len(g.voters) + 1
	return !g.termRaised && running > all/2 && running < all
}

// clockTerm returns the term of rule 3: the seconds since termOrigin. Elections are far rarer than one per second, so
// it exceeds every term that earlier elections have reached.
func clockTerm(now time.Time) uint64 {
	return uint64(min(max(now.Unix()-termOrigin, 0), maxClockTerm))
}

// minTermJump tells a term of rule 3 from one after a few failed elections.
const minTermJump = 10

// termJumpsAfter reports whether the term has jumped since the entry with the given index, which is the last batch. The
// log shows that to any later leader too, in case the first one fails before it commits a batch.
func (g *voteGuard) termJumpsAfter(index uint64) bool {
	var entry raft.Log
	var later uint64
	for i, _ := g.q.store.LastIndex(); i >= max(index, 1); i-- {
		if g.q.store.GetLog(i, &entry) != nil { // the rest is in the snapshot
			list, _ := g.q.snapshots.List()
			return len(list) > 0 && later > list[0].Term+minTermJump
		}
		if later > entry.Term+minTermJump {
			return true
		}
		later = entry.Term
	}
	return false
}

// raiseTerm implements rule 3, if this node is a voter and Raft knows no leader.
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
	g.termRaised = true
}
