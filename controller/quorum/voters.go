package quorum

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// Adding and removing voters (KIP-853). A removed voter remains an observer, because its broker needs the metadata. The Raft configuration
// records it as a non-voter, which no join changes (roles.go).

// controllersCanBeRemovedAt is the level of metadata.version that has Kafka's record for it.
const controllersCanBeRemovedAt = 33

const handOverPause = 50 * time.Millisecond

// voterChangeWait is how long a change of the voters waits for the previous one, or for a join.
const voterChangeWait = 2 * time.Second

// alterMembership executes an operator's membership change on the leader. errRetry: this node does not lead.
func (q *Quorum) alterMembership(ctx context.Context, request controller.AlterQuorum) error {
	waiting, cancel := context.WithTimeout(ctx, voterChangeWait)
	defer cancel()
	c, err := q.beginChange(waiting)
	if err != nil {
		return err
	}
	defer c.end()
	id := raft.ServerID(serverID(request.ID, request.Directory))
	switch request.Change {
	case controller.AddVoter:
		return c.addVoter(ctx, id)
	case controller.RemoveVoter:
		return c.removeVoter(id)
	case controller.RemoveController:
		return c.removeController(request.ID)
	}
	return kafkaproto.ErrUnsupportedVersion.With("the active controller does not support quorum change type %d", request.Change)
}

// addVoter gives a vote to a member, once it has caught up. The member keeps the address that it gave itself when it joined: the leader
// reaches it there. No role is stored: as in Kafka, the operator gets an error for a promotion that is aborted.
func (c *memberChange) addVoter(ctx context.Context, id raft.ServerID) error {
	voters := votersOf(c.members)
	if slices.ContainsFunc(voters, func(s raft.Server) bool { return sameNode(s.ID, id) }) {
		return kafkaproto.ErrDuplicateVoter.With("The voter id for %s is already part of the set of voters %s.", replicaKey(id), replicaKeys(voters))
	}
	if err := c.admitFollower(id); err != nil {
		return err
	}
	lags := func(why string) error {
		return kafkaproto.ErrRequestTimedOut.With("Aborted add voter operation for %s since it is lagging behind: %s", replicaKey(id), why)
	}
	node, _ := nodeOf(id)
	s, isMember := c.memberOf(node)
	switch {
	case !isMember:
		return lags("it has not joined the cluster. Start it first")
	case s.ID != id:
		return lags("the node has joined with another directory, " + replicaKey(s.ID))
	}
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	for need := c.q.raft.Load().CommitIndex(); !c.canVote(id, need); {
		if err := c.checkTerm(); err != nil {
			return err
		}
		if ctx.Err() != nil || !c.q.stream.pause(catchUpPause) {
			return lags("it has not replicated all committed metadata")
		}
	}
	c.q.options.Logger.Info("adding voter to the metadata quorum on request", "node", id, "address", s.Address)
	return c.configure(raft.AddVoter, s)
}

// removeVoter takes a member's vote, unless the others would have no majority. A leader that takes its own steps down as soon as that is
// committed, so another one has to stand for election.
func (c *memberChange) removeVoter(id raft.ServerID) error {
	q := c.q
	voters := votersOf(c.members)
	rest := slices.DeleteFunc(slices.Clone(voters), func(s raft.Server) bool { return s.ID == id })
	node, _ := nodeOf(id)
	switch s, _ := c.memberOf(node); {
	case len(rest) == len(voters) && s.ID == id && c.pending[node] == controller.VoterRole:
		q.options.Logger.Info("cancelling the promotion of a quorum member on request", "node", id)
		return c.setPending(node, controller.NoRole)
	case len(rest) == len(voters):
		return kafkaproto.ErrVoterNotFound.With("Cannot remove voter %s from the set of voters %s", replicaKey(id), replicaKeys(voters))
	case len(rest) == 0:
		return kafkaproto.ErrInvalidRequest.With("Cannot remove voter %s: it is the only one.", replicaKey(id))
	}
	if living, silent := c.q.livingOf(rest); living <= len(rest)/2 {
		return kafkaproto.ErrInvalidRequest.With("Cannot remove voter %s: the others would have no majority, because only %d of %d are reachable. Unreachable: %s",
			replicaKey(id), living, len(rest), replicaKeys(silent))
	}
	q.options.Logger.Info("removing voter from the metadata quorum on request", "node", id)
	if err := c.setPending(node, controller.NoRole); err != nil { // the record of its promotion may still exist, and would repeat it
		return err
	}
	if err := c.configure(raft.DemoteVoter, raft.Server{ID: id}); err != nil {
		return err
	}
	if id == q.id {
		q.spawn(func() { c.q.handOver(rest) })
	}
	return nil
}

// handOver lets the voter that has most of the log stand for election at once, instead of after the election timeout. It waits a moment,
// because whoever waits for this node's answers gives up when there is another leader.
func (q *Quorum) handOver(voters []raft.Server) {
	if !q.stream.pause(handOverPause) {
		return
	}
	next := slices.MaxFunc(voters, func(a, b raft.Server) int { return cmp.Compare(q.progress.last(a.ID), q.progress.last(b.ID)) })
	if err := q.transport.TimeoutNow(next.ID, next.Address, q.transport.timeoutNow(q.id), &raft.TimeoutNowResponse{}); err != nil {
		q.options.Logger.Info("cannot transfer leadership of the metadata quorum", "to", next.ID, "error", err)
	}
}

// removeController forgets a member that was a controller and has ended. A node that is registered as a broker stays a member as long as
// it is.
func (c *memberChange) removeController(id int32) error {
	q := c.q
	image := q.fsm.image.Load()
	s, isMember := c.memberOf(id)
	switch _, broker := image.Broker(id); {
	case id == q.options.NodeID:
		return kafkaproto.ErrInvalidRequest.With("Controller cannot unregister itself while it is active.")
	case image.Features()[controller.MetadataVersion] < controllersCanBeRemovedAt:
		return kafkaproto.ErrUnsupportedVersion.With("The current MetadataVersion is too old to support controller unregistration.")
	case !isMember:
		return kafkaproto.ErrControllerIDNotRegistered.With("Controller ID %d is not currently registered.", id)
	case s.Suffrage == raft.Voter:
		return kafkaproto.ErrInvalidRequest.With("Controller %d is a voter in the metadata quorum: remove the voter %s first.", id, replicaKey(s.ID))
	case broker:
		return nil
	case c.q.responds(s):
		return kafkaproto.ErrInvalidRequest.With("Controller %d may be alive at %s: stop it first.", id, s.Address)
	}
	return c.removeMember(s)
}

// forgetBroker removes a member whose broker was unregistered, if it neither votes nor runs: the leader would send it the log for ever.
func (q *Quorum) forgetBroker(ctx context.Context, id int32) error {
	c, err := q.beginChange(ctx)
	if err == nil {
		defer c.end()
		if s, isMember := c.memberOf(id); isMember && s.Suffrage != raft.Voter && !c.q.responds(s) {
			err = c.removeMember(s)
		}
	}
	if err != nil { // not retriable, because a repeated request would find no broker
		return kafkaproto.ErrUnknownServerError.With("Broker %d is unregistered, but may still be a member of the metadata quorum (%v): remove the node again.", id, err)
	}
	return nil
}

// responds probes a non-voter that an operator wants to remove. Unlike hasEnded it needs no proof of death, which the address of a deleted
// machine never gives: no majority depends on the member, and it joins again if it was only unreachable (rejoin.go).
func (q *Quorum) responds(s raft.Server) bool {
	c, _, err := q.stream.call(string(s.Address), string(s.ID), purposeProbe, probeTimeout)
	if err == nil {
		_ = c.Close()
	}
	return err == nil
}

// removeMember forgets a member and its role. If the node joins again, it is a new one.
func (c *memberChange) removeMember(s raft.Server) error {
	node, _ := nodeOf(s.ID)
	if err := c.setPending(node, controller.NoRole); err != nil {
		return err
	}
	c.q.options.Logger.Info("node removed from the metadata quorum", "node", s.ID, "address", s.Address)
	return c.configure(raft.RemoveServer, s)
}

// hasEnded returns true if a member's process has certainly ended: no process listens at its address, or another node does. If the address
// can't be reached, the member must have been silent for silentAfter.
func (q *Quorum) hasEnded(s raft.Server) bool {
	c, _, err := q.stream.call(string(s.Address), string(s.ID), purposeProbe, dialTimeout)
	if err == nil {
		_ = c.Close()
		return false
	}
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, errRefused) || q.isSilent(s.ID)
}

// livingOf asks members whether they run. It returns how many do, and the others.
func (q *Quorum) livingOf(servers []raft.Server) (living int, silent []raft.Server) {
	var nodes []founder
	for _, s := range servers {
		id, _ := nodeOf(s.ID)
		nodes = append(nodes, founder{id, string(s.Address)})
	}
	for i, a := range q.founding.probe(nodes) {
		if a.err == nil && a.serverID() == string(servers[i].ID) {
			living++
		} else {
			silent = append(silent, servers[i])
		}
	}
	return living, silent
}

func votersOf(servers []raft.Server) []raft.Server {
	return slices.DeleteFunc(slices.Clone(servers), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
}

// replicaKey writes a member as Kafka's messages do.
func replicaKey(id raft.ServerID) string {
	node, directory, _ := strings.Cut(string(id), ".")
	return fmt.Sprintf("ReplicaKey(id=%s, directoryId=%s)", node, directory)
}

func replicaKeys(servers []raft.Server) string {
	var keys []string
	for _, s := range servers {
		keys = append(keys, replicaKey(s.ID))
	}
	return "[" + strings.Join(keys, ", ") + "]"
}
