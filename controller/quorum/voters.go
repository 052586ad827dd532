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

// minUnregisterControllerLevel is the level of metadata.version that introduces Kafka's record for unregistering a
// controller.
const minUnregisterControllerLevel = 33

const handOverDelay = 50 * time.Millisecond

// voterChangeTimeout is how long a change of the voters waits for the previous one, or for a join.
const voterChangeTimeout = 2 * time.Second

// alterMembership executes an operator's membership change on the leader. It returns errRetry if this node is not the
// leader.
func (m *membership) alterMembership(ctx context.Context, request controller.AlterQuorum) error {
	waiting, cancel := context.WithTimeout(ctx, voterChangeTimeout)
	defer cancel()
	c, err := m.beginChange(waiting)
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

// addVoter promotes a member to a voter, once it has caught up. The member keeps the address from its join request, at
// which the leader already reaches it. No pending role is stored: as in Kafka, the operator gets an error if the
// promotion is aborted.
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
	for minIndex := c.q.raft.Load().CommitIndex(); !c.canVote(id, minIndex); {
		if err := c.checkTerm(); err != nil {
			return err
		}
		if ctx.Err() != nil || !c.q.stream.pause(catchUpPollInterval) {
			return lags("it has not replicated all committed metadata")
		}
	}
	c.q.options.Logger.Info("adding voter to the metadata quorum on request", "node", id, "address", s.Address)
	return c.configure(raft.AddVoter, s)
}

// removeVoter demotes a voter to an observer, unless too few of the remaining voters are reachable to form a majority.
// A leader that demotes itself steps down as soon as that is committed, so it makes another voter campaign (handOver).
func (c *memberChange) removeVoter(id raft.ServerID) error {
	q := c.q
	voters := votersOf(c.members)
	remaining := slices.DeleteFunc(slices.Clone(voters), func(s raft.Server) bool { return s.ID == id })
	node, _ := nodeOf(id)
	switch s, _ := c.memberOf(node); {
	case len(remaining) == len(voters) && s.ID == id && c.pending[node] == controller.VoterRole:
		q.options.Logger.Info("cancelling the promotion of a quorum member on request", "node", id)
		return c.setPending(node, controller.NoRole)
	case len(remaining) == len(voters):
		return kafkaproto.ErrVoterNotFound.With("Cannot remove voter %s from the set of voters %s", replicaKey(id), replicaKeys(voters))
	case len(remaining) == 0:
		return kafkaproto.ErrInvalidRequest.With("Cannot remove voter %s: it is the only one.", replicaKey(id))
	}
	if reachable, silent := c.q.membership.probeMembers(remaining); reachable <= len(remaining)/2 {
		return kafkaproto.ErrInvalidRequest.With("Cannot remove voter %s: the others would have no majority, because only %d of %d are reachable. Unreachable: %s",
			replicaKey(id), reachable, len(remaining), replicaKeys(silent))
	}
	q.options.Logger.Info("removing voter from the metadata quorum on request", "node", id)
	// A pending role from its promotion may still exist, and would promote it again.
	if err := c.setPending(node, controller.NoRole); err != nil {
		return err
	}
	if err := c.configure(raft.DemoteVoter, raft.Server{ID: id}); err != nil {
		return err
	}
	if id == q.id {
		q.spawn(func() { c.q.membership.handOver(remaining) })
	}
	return nil
}

// handOver makes the voter with the highest match index campaign at once, instead of after the election timeout. It
// waits briefly first, because callers abandon their pending requests to this node when they learn of another leader.
func (m *membership) handOver(voters []raft.Server) {
	q := m.q
	if !q.stream.pause(handOverDelay) {
		return
	}
	next := slices.MaxFunc(voters, func(a, b raft.Server) int {
		return cmp.Compare(q.progress.matchIndex(a.ID), q.progress.matchIndex(b.ID))
	})
	if err := q.transport.TimeoutNow(next.ID, next.Address, q.transport.timeoutNow(q.id), &raft.TimeoutNowResponse{}); err != nil {
		q.options.Logger.Info("cannot transfer leadership of the metadata quorum", "to", next.ID, "error", err)
	}
}

// removeController removes a stopped, non-voting controller from the Raft configuration. A node that is registered as a
// broker remains a member for as long as it is registered.
func (c *memberChange) removeController(id int32) error {
	q := c.q
	image := q.fsm.image.Load()
	s, isMember := c.memberOf(id)
	switch _, broker := image.Broker(id); {
	case id == q.options.NodeID:
		return kafkaproto.ErrInvalidRequest.With("Controller cannot unregister itself while it is active.")
	case image.Features()[controller.MetadataVersion] < minUnregisterControllerLevel:
		return kafkaproto.ErrUnsupportedVersion.With("The current MetadataVersion is too old to support controller unregistration.")
	case !isMember:
		return kafkaproto.ErrControllerIDNotRegistered.With("Controller ID %d is not currently registered.", id)
	case s.Suffrage == raft.Voter:
		return kafkaproto.ErrInvalidRequest.With("Controller %d is a voter in the metadata quorum: remove the voter %s first.", id, replicaKey(s.ID))
	case broker:
		return nil
	case c.q.membership.responds(s):
		return kafkaproto.ErrInvalidRequest.With("Controller %d may be alive at %s: stop it first.", id, s.Address)
	}
	return c.removeMember(s)
}

// removeUnregisteredBroker removes the member of an unregistered broker, if it is neither a voter nor running. The
// leader would otherwise try to replicate to it forever.
func (m *membership) removeUnregisteredBroker(ctx context.Context, id int32) error {
	c, err := m.beginChange(ctx)
	if err == nil {
		defer c.end()
		if s, isMember := c.memberOf(id); isMember && s.Suffrage != raft.Voter && !m.responds(s) {
			err = c.removeMember(s)
		}
	}
	if err != nil { // not retriable, because a repeated request would find no broker
		return kafkaproto.ErrUnknownServerError.With("Broker %d is unregistered, but may still be a member of the metadata quorum (%v): remove the node again.", id, err)
	}
	return nil
}

// responds probes a non-voter that an operator wants to remove. Unlike checkStopped it needs no proof of death, which the
// address of a deleted machine never gives. That is safe because no majority depends on the member, and it joins again
// if it was only unreachable (rejoin.go).
func (m *membership) responds(s raft.Server) bool {
	return errUnlessRunning(m.q.stream.dialPeer(string(s.Address), string(s.ID), purposeProbe, probeTimeout)) == nil
}

// removeMember removes a member and its pending role. If the node joins again, it is treated as a new member.
func (c *memberChange) removeMember(s raft.Server) error {
	node, _ := nodeOf(s.ID)
	if err := c.setPending(node, controller.NoRole); err != nil {
		return err
	}
	c.q.options.Logger.Info("node removed from the metadata quorum", "node", s.ID, "address", s.Address)
	return c.configure(raft.RemoveServer, s)
}

// checkStopped returns nil if a member's process has stopped: no process listens at its address, or another node does.
// If the address is unreachable, the result is errHolderUncertain until the member has been silent for silentAfter. That
// is the usual case for a replaced pod, whose name resolves to its previous IP address until DNS caches expire.
func (m *membership) checkStopped(s raft.Server) error {
	err := errUnlessRunning(m.q.stream.dialPeer(string(s.Address), string(s.ID), purposeProbe, dialTimeout))
	switch {
	case err == nil:
		return errIdentityTaken(s)
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, errRejected), m.isSilent(s.ID):
		return nil
	}
	return errHolderUncertain
}

// probeMembers probes the given members. It returns how many respond, and those that do not.
func (m *membership) probeMembers(servers []raft.Server) (reachable int, silent []raft.Server) {
	var nodes []probeTarget
	for _, s := range servers {
		id, _ := nodeOf(s.ID)
		nodes = append(nodes, probeTarget{id, string(s.Address)})
	}
	for i, a := range m.q.bootstrapper.probe(nodes) {
		if a.err == nil && a.serverID() == string(servers[i].ID) {
			reachable++
		} else {
			silent = append(silent, servers[i])
		}
	}
	return reachable, silent
}

func votersOf(servers []raft.Server) []raft.Server {
	return slices.DeleteFunc(slices.Clone(servers), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
}

// replicaKey formats a server ID as Kafka's messages do.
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
