package quorum

// Roles: which members vote, and how a change of that survives lost responses and leader changes.
//
// A node's role is decided once, when it first becomes a member. Later joins change only its address, so a repeated or delayed join cannot
// undo a demotion. Two changes need more than one entry in Raft's log, and the leader stores their intended role in the metadata first
// (controller.SetPendingRole):
//
//   - A new voter is added as a non-voter, and promoted when it has caught up. Whichever node leads then promotes it (finishRoleChanges).
//   - A node that has lost its directory replaces its old member. The record keeps the role while neither is in the configuration.
//
// A record is deleted as soon as the configuration agrees with it, and it never takes a vote away. Leaders of releases up to 0.3.0 replay the
// records but don't update them, so a permanent record could contradict a change that such a leader has made since.

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/backoff"
	"github.com/streambus/streambus/kafkaproto"
)

// catchUpRound is how far a member may lag when it is promoted: it has everything that was committed at most this long ago, plus
// the time that the network takes.
const catchUpRound = time.Second

// changeQueue orders the membership changes of a node.
type changeQueue struct {
	slot chan struct{} // holds a token during a change
	wake chan struct{} // tells finishRoleChanges that a role was stored
}

func newChangeQueue() changeQueue {
	return changeQueue{slot: make(chan struct{}, 1), wake: make(chan struct{}, 1)}
}

func (c changeQueue) roleStored() {
	select {
	case c.wake <- struct{}{}:
	default: // an earlier signal is still waiting
	}
}

func (q *Quorum) pendingRoles() map[int32]controller.QuorumRole {
	return controller.ParsePendingRoles(q.fsm.image.Load().Config(controller.PendingRolesConfig, ""))
}

// memberChange is the leader's exclusive right to change the membership, together with the state that it decides on. It is valid for one term,
// because another leader may change that state.
type memberChange struct {
	q       *Quorum
	term    uint64
	members []raft.Server
	pending map[int32]controller.QuorumRole
}

// beginChange waits for the previous change. The caller must call end unless there is an error. errRetry: this node does not lead.
func (q *Quorum) beginChange(ctx context.Context) (*memberChange, error) {
	select {
	case q.changes.slot <- struct{}{}:
	case <-ctx.Done():
		return nil, kafkaproto.ErrRequestTimedOut.With("Request timed out waiting for leader to handle previous voter change request")
	case <-q.closing:
		return nil, errClosed
	}
	q.mu.Lock()
	leader := q.leader
	q.mu.Unlock()
	c := &memberChange{q: q, term: leader.term, members: q.servers(), pending: q.pendingRoles()}
	if !leader.leading || c.checkTerm() != nil {
		c.end()
		return nil, errRetry
	}
	return c, nil
}

func (c *memberChange) end() { <-c.q.changes.slot }

func (c *memberChange) checkTerm() error {
	if r := c.q.raft.Load(); r.State() != raft.Leader || r.CurrentTerm() != c.term {
		return notController(raft.ErrLeadershipLost)
	}
	return nil
}

// configure appends a configuration to Raft's log, and waits until it is committed.
func (c *memberChange) configure(command raft.ConfigurationChangeCommand, s raft.Server) error {
	if err := c.checkTerm(); err != nil {
		return err
	}
	r := c.q.raft.Load()
	var future raft.Future
	switch command {
	case raft.AddVoter:
		future = r.AddVoter(s.ID, s.Address, 0, joinTimeout)
	case raft.AddNonvoter: // of an existing member it changes only the address
		future = r.AddNonvoter(s.ID, s.Address, 0, joinTimeout)
	case raft.DemoteVoter:
		future = r.DemoteVoter(s.ID, 0, joinTimeout)
	default:
		future = r.RemoveServer(s.ID, 0, joinTimeout)
	}
	return notController(awaitFuture(future, c.q.closing))
}

// setPending stores a node's intended role. It has no timeout: a write that outlived its change could contradict the next one.
func (c *memberChange) setPending(node int32, role controller.QuorumRole) error {
	if c.pending[node] == role {
		return nil
	}
	if err := c.checkTerm(); err != nil {
		return err
	}
	call := newCall(controller.SetPendingRole{ID: node, Role: role})
	call.remote = true // the next change reads the newest image, not that of the watchers
	if err := c.q.askMachine(context.Background(), call).err; err != nil {
		if err == errRetry {
			return notController(raft.ErrLeadershipLost)
		}
		return err
	}
	c.pending[node] = role
	return nil
}

// memberOf returns the member with a node id, whatever its directory.
func (c *memberChange) memberOf(node int32) (raft.Server, bool) {
	for _, s := range c.members {
		if id, ok := nodeOf(s.ID); ok && id == node {
			return s, true
		}
	}
	return raft.Server{}, false
}

// intended returns the members as they will be after all pending promotions.
func (c *memberChange) intended() []raft.Server {
	members := slices.Clone(c.members)
	for i, s := range members {
		if node, _ := nodeOf(s.ID); c.pending[node] == controller.VoterRole {
			members[i].Suffrage = raft.Voter
		}
	}
	return members
}

// roleOfNew returns the role of a node whose directory is not a member yet. A node that was an observer with another directory stays one.
func (c *memberChange) roleOfNew(id raft.ServerID, wantsVote bool) controller.QuorumRole {
	node, _ := nodeOf(id)
	_, replaces := c.memberOf(node)
	wasObserver := replaces || c.pending[node] == controller.ObserverRole
	others := 0
	for _, s := range votersOf(c.intended()) {
		if sameNode(s.ID, id) {
			wasObserver = false
		} else {
			others++
		}
	}
	if !wantsVote || wasObserver || others >= maxVoters {
		return controller.ObserverRole
	}
	return controller.VoterRole
}

// finishRoleChanges completes the stored role changes whenever this node leads, until the quorum closes.
func (q *Quorum) finishRoleChanges() {
	var need uint64
	var roundEnd time.Time
	polls := 0 // since nothing was pending
	for {
		q.mu.Lock()
		leading, leaderChanged := q.leader.leading, q.changed
		q.mu.Unlock()
		if leading && len(q.pendingRoles()) > 0 {
			if now := q.options.Env.Clock.Now(); now.After(roundEnd) {
				need = q.raft.Load().CommitIndex()
				roundEnd = now.Add(catchUpRound + 2*q.RoundTrip())
			}
			done, err := q.applyPendingRoles(need)
			pause := backoff.Delay(catchUpPause, catchUpRound/4, polls/100) // a pending voter may be down for long
			polls++
			if err != nil && err != errRetry {
				q.stream.retrying("quorum_add_member", err)
				pause = joinPause
			}
			if !done {
				if !q.stream.pause(pause) {
					return
				}
				continue
			}
		}
		polls = 0
		select {
		case <-leaderChanged:
		case <-q.changes.wake:
		case <-q.closing:
			return
		}
	}
}

// applyPendingRoles promotes the pending voters that are running and have the log up to need, and deletes the records that are no longer
// needed. It returns true if nothing is left for the leader to do.
func (q *Quorum) applyPendingRoles(need uint64) (done bool, err error) {
	c, err := q.beginChange(context.Background())
	if err != nil {
		return false, err
	}
	defer c.end()
	done = true
	for node, role := range c.pending {
		s, isMember := c.memberOf(node)
		switch {
		case role == controller.ObserverRole && !isMember:
			continue // the node has yet to repeat its join
		case role == controller.VoterRole && isMember && s.Suffrage != raft.Voter:
			if !c.canVote(s.ID, need) {
				done = false
				continue
			}
			if err := c.configure(raft.AddVoter, s); err != nil {
				return false, err
			}
			q.options.Logger.Info("voter added to the metadata quorum", "node", s.ID, "address", s.Address)
		}
		if err := c.setPending(node, controller.NoRole); err != nil {
			return false, err
		}
	}
	return done, nil
}

// canVote reports whether a member has the log up to need and still responds. Otherwise commits could have to wait for its vote.
func (c *memberChange) canVote(id raft.ServerID, need uint64) bool {
	o := &c.q.options
	p, ok := c.q.progress.of(id, c.term)
	return ok && !p.failed && p.match >= need && o.Env.Clock.Now().Sub(p.answered) < c.q.responseWindow()
}

// notController turns Raft's errors for a membership change into NOT_CONTROLLER, after which the caller retries with the current leader.
func notController(err error) error {
	if err == nil {
		return nil
	}
	return kafkaproto.ErrNotController.With("%w", err)
}
