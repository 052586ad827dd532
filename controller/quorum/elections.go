package quorum

// Controller elections without Raft's timers.
//
// The fetch timeout has to outlast a slow network and a starved process. Raft derives all its timers from it: a
// follower campaigns after one to three timeouts, and a candidate retries after one to two. It cannot shorten them
// temporarily, because they must exceed the leader lease, which is fixed at startup. A bootstrap, a restart of the
// cluster, a silent leader and every lost election would take seconds longer than necessary. So the voters choose a
// candidate themselves, and Raft's timers are only the fallback:
//
//  1. A node considers its leader lost after exactly one fetch timeout of silence, or once the leader's process is dead
//     (failure_detection.go).
//  2. A voter without a leader requests the status of the other voters. This survey replaces Raft's pre-vote.
//  3. It campaigns if a majority responds, no response reports a leader, and it has the most up-to-date log. The lowest
//     server ID breaks a tie. The others get the same responses and do not campaign, so the vote is not split.
//  4. A campaign starts a new term, which would abort an election in progress. So a voter first waits until its term
//     has been stable for as long as an election should take, and it doubles that time with each attempt.
//
// For example, the leader of five voters, node 1, loses power in term 7. One fetch timeout later the others survey each
// other:
//
//	voter   last entry (term, index)   decision
//	2       (7, 40)                    waits: 3 and 4 are ahead
//	3       (7, 42)                    campaigns in term 8
//	4       (7, 42)                    waits: same log as 3, but a higher ID
//	5       (6, 45)                    waits: the term is compared before the index
//
// No responding voter is ahead of node 3, so Raft lets each of them grant its vote, and the first attempt succeeds.
//
// Safety does not depend on any of this: Raft and the voteGuard decide each vote.

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/internal/concurrency/backoff"
)

const (
	electionPoll = 50 * time.Millisecond
	// electionBackoff is the first wait of rule 4, excluding the time for the network and the disk. It is longer than
	// campaignStagger, so that replaceLeaderIfDead acts first.
	electionBackoff    = 150 * time.Millisecond
	maxElectionBackoff = time.Minute
	// absentVoterGrace lets a voter that starts a moment after the others take part, because it may have the most
	// up-to-date log.
	absentVoterGrace = 400 * time.Millisecond
	surveyTimeout    = 250 * time.Millisecond // excluding the time for the network
)

// elections decides when this node campaigns, by the rules above.
type elections struct {
	q          *Quorum
	deadLeader atomic.Pointer[deadLeader] // the most recent one
}

// deadLeader is a leader whose address has refused a connection.
type deadLeader struct {
	id raft.ServerID
	at time.Time
}

// leaderLost implements rule 1. Raft keeps reporting a leader until its own timer fires, so this overrides it. The
// record of a dead leader counts only if it is about the current leader and is newer than the last contact: a later
// message shows that the leader is running again.
func (e *elections) leaderLost() bool {
	r := e.q.raft.Load()
	if r.State() == raft.Leader {
		return false
	}
	contact := e.q.transport.lastContact()
	_, leader := r.LeaderWithID()
	if dead := e.deadLeader.Load(); dead != nil && dead.id == leader && dead.at.After(contact) {
		return true
	}
	return time.Since(contact) > e.q.options.Timeouts.withDefaults().Fetch
}

func (e *elections) markLeaderDead(id raft.ServerID) {
	e.deadLeader.Store(&deadLeader{id, time.Now()})
	e.q.driver.wake()
}

func (e *elections) hasLeader() bool {
	_, leader := e.q.raft.Load().LeaderWithID()
	return leader != "" && !e.leaderLost()
}

// run is the election loop, which applies the rules until the quorum closes.
func (e *elections) run() {
	q := e.q
	var (
		term        uint64
		stableSince time.Time
		attempts    int
	)
	for e.pause() {
		hasLeader := e.hasLeader()
		if _, _, known := q.Leader(); known != hasLeader && q.follower.view.Load() == nil {
			q.driver.wake() // Raft sends no observation when a leader falls silent or resumes
		}
		if hasLeader {
			stableSince = time.Time{}
			attempts = 0
			continue
		}
		if current := q.raft.Load().CurrentTerm(); stableSince.IsZero() || current != term {
			term = current
			stableSince = time.Now()
		}
		// Rule 4. The expected duration of an election includes its round trips and disk syncs.
		electionTime := electionBackoff + 2*q.RoundTrip() + syncsPerElection*q.transport.electionTimeout.localSync()
		stable := time.Since(stableSince)
		if stable < backoff.Delay(electionTime, maxElectionBackoff, attempts) || !e.shouldCampaign(stable) {
			continue
		}
		if e.hasLeader() || q.raft.Load().CurrentTerm() != term {
			continue // a leader or another candidate has appeared during the survey
		}
		e.campaign()
		stableSince = time.Time{}
		attempts++
	}
}

// pause waits until the rules may have to be applied again, and returns false if the quorum closes first.
//
// It polls only while a member has no leader. A known leader is lost either when it has been silent for the fetch
// timeout, which is a known time, or through an event that the driver passes to the leaderTracker. In case the driver is
// blocked, a pause lasts at most a quarter of the fetch timeout.
func (e *elections) pause() bool {
	q := e.q
	leader, changed := q.leader.watch()
	fetch := q.options.Timeouts.withDefaults().Fetch
	wait := fetch / 4
	switch {
	case q.follower.view.Load() != nil: // a metadata follower takes no part in elections
	case !leader.known || !e.hasLeader():
		return q.stream.pause(electionPoll)
	case !leader.leading:
		wait = min(wait, fetch-time.Since(q.transport.lastContact()))
	}
	timer := time.NewTimer(max(wait, electionPoll))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-changed:
	case <-q.closing:
	}
	return !q.stream.isClosing()
}

// shouldCampaign implements rules 2 and 3. stable is how long the term has not changed. A voter does not campaign if
// any responding voter:
//
//   - has a more up-to-date log, or the same log and a lower ID. That voter is the candidate.
//   - still has a leader. Then only this node has lost contact, and a new term would depose a working leader.
//   - has not responded to this node's last vote request yet. The vote may be waiting for that voter's disk, and a new
//     term would waste it.
//
// The responding voters, including this one, must be a majority, because the election could not succeed otherwise. If
// some voter is absent and this node has not been ready since its start, the whole cluster may be starting, so it waits
// for absentVoterGrace. A failover in a running cluster has no such delay. Finally, the voteGuard must allow the node
// to vote for itself.
func (e *elections) shouldCampaign(stable time.Duration) bool {
	q := e.q
	voters := votersOf(q.servers())
	if !slices.ContainsFunc(voters, func(s raft.Server) bool { return s.ID == q.id }) {
		return false
	}
	own := q.store.lastPosition()
	statuses := e.survey(voters)
	for id, status := range statuses {
		better := own.before(status.Log) || own == status.Log && id < q.id
		if better || status.HasLeader || q.transport.awaitsVote(id) {
			return false
		}
	}
	responding := len(statuses) + 1
	if responding <= len(voters)/2 || responding < len(voters) && !q.leader.isReady() && stable < absentVoterGrace {
		return false
	}
	return q.transport.votes.allows(q.id, own)
}

// survey returns the status of the other voters that respond on their standby links. It skips the lost leader, which
// would delay every survey until the timeout.
func (e *elections) survey(voters []raft.Server) map[raft.ServerID]nodeStatus {
	q := e.q
	ctx, cancel := context.WithTimeout(context.Background(), surveyTimeout+2*q.RoundTrip())
	defer cancel()
	_, lost := q.raft.Load().LeaderWithID()
	var (
		mu       sync.Mutex
		requests sync.WaitGroup
	)
	statuses := map[raft.ServerID]nodeStatus{}
	for _, voter := range voters {
		l := q.stream.standby.link(voter.ID)
		if l == nil || voter.ID == lost {
			continue
		}
		requests.Go(func() {
			if status, err := requestStatus(ctx, l, false, q.closing); err == nil {
				mu.Lock()
				defer mu.Unlock()
				statuses[voter.ID] = status
			}
		})
	}
	requests.Wait()
	return statuses
}

// campaign starts an election. Raft ignores the request while this node is a candidate, so a new term first makes it a follower.
func (e *elections) campaign() {
	q := e.q
	if r := q.raft.Load(); r.State() == raft.Candidate {
		q.transport.adoptTerm(q.id, r.CurrentTerm()+1)
	}
	q.transport.campaign(q.id)
}

// successor returns the voter that this leader should transfer its leadership to: the responding one that has
// replicated the most entries. It returns false if the responding voters and this node are too few to elect it.
func (e *elections) successor() (raft.Server, bool) {
	q := e.q
	voters := votersOf(q.servers())
	responding := e.responding(voters)
	if len(responding) == 0 || len(responding)+1 <= len(voters)/2 {
		return raft.Server{}, false
	}
	return slices.MaxFunc(responding, func(a, b raft.Server) int {
		return cmp.Compare(q.progress.matchIndex(a.ID), q.progress.matchIndex(b.ID))
	}), true
}

// responding returns the other voters that have responded to this leader within responseWindow, with no failed request
// since.
func (e *elections) responding(voters []raft.Server) []raft.Server {
	q := e.q
	term := q.raft.Load().CurrentTerm()
	return slices.DeleteFunc(slices.Clone(voters), func(s raft.Server) bool {
		p, ok := q.progress.get(s.ID, term)
		return s.ID == q.id || !ok || p.failed || q.options.Env.Clock.Now().Sub(p.lastResponse) > q.responseWindow()
	})
}
