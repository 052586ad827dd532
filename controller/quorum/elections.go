package quorum

// Elections without Raft's timers.
//
// The fetch timeout has to outlast a slow network and a starved process. Raft derives all its timers from it: a follower campaigns after
// one to three timeouts, and a candidate retries after one to two. It cannot shorten them temporarily, because they must exceed the leader
// lease, which is fixed at the start. A bootstrap, a restart of the cluster, a silent leader and every lost election would take seconds
// longer than necessary. So the voters choose a candidate themselves, and Raft's timers are only the fallback:
//
//  1. A node considers its leader lost after exactly one fetch timeout of silence, or once the leader's process is dead (alive.go).
//  2. A voter without a leader asks the other voters for their status. This takes the place of Raft's pre-vote.
//  3. It campaigns if a majority responds, no response names a leader, and it has the most complete log. The lowest id breaks a tie. The
//     others see the same responses and stay quiet, so the vote is not split.
//  4. A campaign starts a new term, which would abort an election in progress. So a voter first waits until its term has been stable for
//     as long as an election should take, and it doubles that time with each attempt.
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

	"github.com/streambus/streambus/internal/backoff"
)

const (
	electionPoll = 50 * time.Millisecond
	// electionQuiet is the first wait of rule 4, without the time for the network and the disk. It is longer than campaignTurn.
	electionQuiet    = 150 * time.Millisecond
	maxElectionQuiet = time.Minute
	// absentVoterGrace lets a voter that starts a moment after the others take part, because it may have the most complete log.
	absentVoterGrace = 400 * time.Millisecond
	surveyTimeout    = 250 * time.Millisecond // without the time for the network
)

// elections applies these rules.
type elections struct {
	q          *Quorum
	deadLeader atomic.Pointer[deadLeader] // the last one
}

// deadLeader is a leader whose address has refused a connection.
type deadLeader struct {
	id raft.ServerID
	at time.Time
}

// leaderLost implements rule 1 for a node that follows a leader in Raft. Any later message from a leader ends the condition.
func (e *elections) leaderLost() bool {
	r := e.q.raft.Load()
	if r.State() == raft.Leader {
		return false
	}
	contact := r.LastContact()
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

// run applies the rules until the quorum closes.
func (e *elections) run() {
	q := e.q
	var (
		term        uint64
		stableSince time.Time
		attempts    int
	)
	for q.stream.pause(electionPoll) {
		hasLeader := e.hasLeader()
		if _, _, known := q.Leader(); known != hasLeader && q.follower.view.Load() == nil {
			q.driver.wake() // Raft reports neither silence nor its end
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
		quiet := electionQuiet + 2*q.RoundTrip() + syncsPerElection*q.transport.election.localSync()
		stable := time.Since(stableSince)
		if stable < backoff.Delay(quiet, maxElectionQuiet, attempts) || !e.shouldCampaign(stable) {
			continue
		}
		if e.hasLeader() || q.raft.Load().CurrentTerm() != term {
			continue // that has changed during the survey
		}
		e.campaign()
		stableSince = time.Time{}
		attempts++
	}
}

// shouldCampaign implements rules 2 and 3.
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
		// Releases before 0.4.0 have no status, and timers that are short enough. A pending vote may be waiting for the voter's disk.
		if better || status.HasLeader || status.Process == 0 || q.transport.awaitsVote(id) {
			return false
		}
	}
	responding := len(statuses) + 1
	if responding <= len(voters)/2 || responding < len(voters) && !q.isReady() && stable < absentVoterGrace {
		return false
	}
	return q.transport.votes.allows(q.id, own)
}

// survey returns the status of the other voters that respond. It does not wait for the leader that was lost.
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

// successor returns the responding voter that has most of this leader's log, or false if the responding voters are too few to elect it.
func (e *elections) successor() (raft.Server, bool) {
	q := e.q
	voters := votersOf(q.servers())
	responding := e.responding(voters)
	if len(responding) == 0 || len(responding)+1 <= len(voters)/2 {
		return raft.Server{}, false
	}
	return slices.MaxFunc(responding, func(a, b raft.Server) int { return cmp.Compare(q.progress.last(a.ID), q.progress.last(b.ID)) }), true
}

// responding returns the other voters that have recently responded to this leader.
func (e *elections) responding(voters []raft.Server) []raft.Server {
	q := e.q
	term := q.raft.Load().CurrentTerm()
	return slices.DeleteFunc(slices.Clone(voters), func(s raft.Server) bool {
		p, ok := q.progress.of(s.ID, term)
		return s.ID == q.id || !ok || p.failed || q.options.Env.Clock.Now().Sub(p.answered) > q.responseWindow()
	})
}
