package quorum

// Roles: which members are voters, and how a role change survives lost responses and leader changes.
//
// A node's role is decided once, when it first becomes a member. Later joins change only its address, so a repeated or
// delayed join cannot undo a demotion. Two changes need more than one entry in the Raft log. For these, the leader
// first stores the intended role in the metadata, as a pending role (controller.SetPendingRole):
//
//   - A new voter is added as a non-voter, and promoted when it has caught up. Whichever node leads at that time
//     promotes it (finishRoleChanges).
//   - A node that has lost its directory replaces its old member. The pending role preserves its role while neither is
//     in the configuration.
//
// A pending role is deleted as soon as the configuration agrees with it, and it never demotes a voter.

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/kafkaproto"
)

// maxPromotionLag is how far a member may lag when it is promoted: it must have every entry that was committed this
// long ago, plus the time for the network.
const maxPromotionLag = time.Second

// membership changes the Raft configuration on the leader, one change at a time.
type membership struct {
	q    *Quorum
	slot chan struct{} // holds a token during a change
	wake chan struct{} // notifies finishRoleChanges that a pending role was stored
}

func (m *membership) roleStored() {
	select {
	case m.wake <- struct{}{}:
	default: // an earlier signal is still pending
	}
}

func (m *membership) pendingRoles() map[int32]controller.QuorumRole {
	return controller.ParsePendingRoles(m.q.fsm.image.Load().Config(controller.PendingRolesConfig, ""))
}

// memberChange is the leader's exclusive right to change the membership, together with the state that the change is
// based on. It is valid for one term, because another leader may change that state.
type memberChange struct {
	q       *Quorum
	term    uint64
	members []raft.Server
	pending map[int32]controller.QuorumRole
}

// beginChange waits for the previous membership change and starts a new one. The caller must call end unless there is
// an error. The error is errRetry if this node is not the leader.
func (m *membership) beginChange(ctx context.Context) (*memberChange, error) {
	q := m.q
	select {
	case m.slot <- struct{}{}:
	case <-ctx.Done():
		return nil, kafkaproto.ErrRequestTimedOut.With("Request timed out waiting for leader to handle previous voter change request")
	case <-q.closing:
		return nil, errClosed
	}
	leader, _ := q.leader.watch()
	c := &memberChange{q: q, term: leader.term, members: q.servers(), pending: m.pendingRoles()}
	if !leader.leading || c.checkTerm() != nil {
		c.end()
		return nil, errRetry
	}
	return c, nil
}

func (c *memberChange) end() { <-c.q.membership.slot }

func (c *memberChange) checkTerm() error {
	if !c.q.transport.leadsIn(c.term) {
		return notController(raft.ErrLeadershipLost)
	}
	return nil
}

// configure appends a configuration change to the Raft log, and waits until it is committed.
func (c *memberChange) configure(command raft.ConfigurationChangeCommand, s raft.Server) error {
	if err := c.checkTerm(); err != nil {
		return err
	}
	r := c.q.raft.Load()
	var future raft.Future
	switch command {
	case raft.AddVoter:
		future = r.AddVoter(s.ID, s.Address, 0, joinTimeout)
	case raft.AddNonvoter: // for an existing member, this changes only the address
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
	call.remote = true // the next change reads the latest image, so it need not wait for the watchers
	if err := c.q.submitToDriver(context.Background(), call).err; err != nil {
		if err == errRetry {
			return notController(raft.ErrLeadershipLost)
		}
		return err
	}
	c.pending[node] = role
	return nil
}

// memberOf returns the member with the given node ID, regardless of its directory ID.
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

// roleOfNew returns the role of a node whose directory is not a member yet. The node becomes a voter if it wants to,
// and if there are fewer than maxVoters others, counting pending promotions. A node that was an observer with a
// previous directory stays one, so that replacing a disk does not undo a demotion.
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

// finishRoleChanges completes the pending role changes whenever this node leads, until the quorum closes. The index
// that a new voter must reach is renewed only every maxPromotionLag, because a member might never catch up with a
// commit index that keeps moving.
func (m *membership) finishRoleChanges() {
	q := m.q
	var minIndex uint64
	var minIndexExpiry time.Time
	polls := 0 // consecutive passes with pending roles
	for {
		leader, leaderChanged := q.leader.watch()
		leading := leader.leading
		if leading && len(m.pendingRoles()) > 0 {
			if now := q.options.Env.Clock.Now(); now.After(minIndexExpiry) {
				minIndex = q.raft.Load().CommitIndex()
				minIndexExpiry = now.Add(maxPromotionLag + 2*q.RoundTrip())
			}
			done, err := m.applyPendingRoles(minIndex)
			pause := backoff.Delay(catchUpPollInterval, maxPromotionLag/4, polls/100) // a pending voter may be down for a long time
			polls++
			if err != nil && err != errRetry {
				q.stream.reportRetry("quorum_add_member", err)
				pause = joinBackoff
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
		case <-m.wake:
		case <-q.closing:
			return
		}
	}
}

// applyPendingRoles promotes the pending voters that are running and have replicated up to minIndex, and deletes the
// pending roles that are no longer needed. It reports whether the leader has nothing left to do.
func (m *membership) applyPendingRoles(minIndex uint64) (done bool, err error) {
	c, err := m.beginChange(context.Background())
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
			if !c.canVote(s.ID, minIndex) {
				done = false
				continue
			}
			if err := c.configure(raft.AddVoter, s); err != nil {
				return false, err
			}
			m.q.options.Logger.Info("voter added to the metadata quorum", "node", s.ID, "address", s.Address)
		}
		if err := c.setPending(node, controller.NoRole); err != nil {
			return false, err
		}
	}
	return done, nil
}

// canVote reports whether a member has replicated up to minIndex and still responds. Promoting any other member could
// stall commits, because the new majority may need it.
func (c *memberChange) canVote(id raft.ServerID, minIndex uint64) bool {
	o := &c.q.options
	p, ok := c.q.progress.get(id, c.term)
	return ok && !p.failed && p.match >= minIndex && o.Env.Clock.Now().Sub(p.lastResponse) < c.q.responseWindow()
}

// notController turns Raft's errors for a membership change into NOT_CONTROLLER, after which the caller retries with the current leader.
func notController(err error) error {
	if err == nil {
		return nil
	}
	return kafkaproto.ErrNotController.With("%w", err)
}
