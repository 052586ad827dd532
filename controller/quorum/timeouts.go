package quorum

import (
	"cmp"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Timeouts are the quorum's timeouts. A zero field selects its default. A broken connection reveals a dead leader at once, so they
// matter only when a node is silent or slow.
type Timeouts struct {
	// Fetch is how long a voter waits for the leader before it starts an election. A leader without a majority resigns after three
	// quarters of it.
	Fetch time.Duration
	// Election is how long a candidate waits for votes. Raft requires at least Fetch, so a lower value is raised.
	Election time.Duration
	// Request limits one Raft RPC.
	Request time.Duration
}

const (
	// defaultFetchTimeout is Kafka's default for controller.quorum.fetch.timeout.ms. Three quarters of it must exceed
	// the round-trip time plus the scheduling delays of both nodes.
	defaultFetchTimeout   = 2 * time.Second
	defaultRequestTimeout = 10 * time.Second
)

func (t Timeouts) withDefaults() Timeouts {
	t.Fetch = cmp.Or(t.Fetch, defaultFetchTimeout)
	t.Election = max(t.Election, t.Fetch)
	t.Request = cmp.Or(t.Request, defaultRequestTimeout)
	return t
}

// redial returns how long splitGuard.redial continues after a refused connection. It is longer than Raft's pauses between
// two heartbeats or elections, so the probes continue for as long as Raft keeps dialing.
func (t Timeouts) redial() time.Duration { return max(t.Election*5/2, time.Second) }

// responseWindow is the longest time between two responses of a healthy member to its leader, with a margin. Raft sends a heartbeat at most
// a fifth of the fetch timeout after the last response.
func (q *Quorum) responseWindow() time.Duration {
	return q.options.Timeouts.withDefaults().Fetch/3 + 2*q.RoundTrip()
}

const (
	// An election takes six consecutive syncs: the candidate and then the voter each store the term, the vote's term and the vote.
	syncsPerVote     = 3
	syncsPerElection = 2*syncsPerVote + 2 // with a margin

	maxElectionTimeout = 15 * time.Second
	// latencyLifetime is how long a latency measurement stays valid. An idle quorum makes no new ones that would
	// replace it.
	latencyLifetime = 30 * time.Second
)

// electionTimeout extends Raft's election timeout while disks are slow. With a fixed timeout, each candidate would
// start a new term before the votes for the previous one are durable, and no election would finish. For example, at 500
// ms per sync an election takes 3 s, so the default of 2 s is raised to 4 s.
type electionTimeout struct {
	mu         sync.Mutex
	raft       *raft.Raft // nil before start and after stop
	configured time.Duration
	local      time.Duration // duration of this node's last sync
	remote     time.Duration // duration of a sync on the last voter, estimated from its response time
	expiry     *time.Timer
}

func (e *electionTimeout) start(r *raft.Raft) {
	e.update(func() {
		e.raft = r
		e.configured = r.ReloadableConfig().ElectionTimeout
	})
}

func (e *electionTimeout) stop() { e.update(func() { e.raft = nil }) }

func (e *electionTimeout) observeSync(took time.Duration) { e.update(func() { e.local = took }) }

func (e *electionTimeout) localSync() time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.local
}

// observeVote records how long a vote request took. It ignores a response that arrives after the election has ended,
// since the election did not need it.
func (e *electionTimeout) observeVote(took time.Duration) {
	e.update(func() {
		if e.raft != nil && e.raft.State() == raft.Candidate {
			e.remote = took / syncsPerVote
		}
	})
}

func (e *electionTimeout) expire() {
	e.update(func() {
		e.local = 0
		e.remote = 0
	})
}

// update runs change under the lock and passes the resulting timeout to Raft.
func (e *electionTimeout) update(change func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	change()
	if e.expiry != nil {
		e.expiry.Stop()
	}
	if e.raft == nil {
		return
	}
	c := e.raft.ReloadableConfig()
	c.ElectionTimeout = max(e.configured, min(syncsPerElection*max(e.local, e.remote), maxElectionTimeout))
	_ = e.raft.ReloadConfig(c) // Raft has accepted the configured timeout, and has no upper limit
	if max(e.local, e.remote) > 0 {
		e.expiry = time.AfterFunc(latencyLifetime, e.expire)
	}
}
