package quorum

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// maxVoters is the max number of members that become voters by joining. Further members are observers, unless an
// operator promotes them (voters.go): the leader replicates the log to them too, but does not wait for them. Beyond
// maxObserverMembers observers, brokers are metadata followers instead of members (tree.go).
const maxVoters = 5

const (
	joinTimeout         = 10 * time.Second
	silentAfter         = 30 * time.Second
	joinBackoff         = 100 * time.Millisecond
	catchUpPollInterval = 10 * time.Millisecond
)

// enrollment makes this node a member or a metadata follower, and keeps it one (rejoin.go).
type enrollment struct{ q *Quorum }

// join sends join requests until the Raft configuration has this node with its current address and server ID, or until
// the leader directs it to be a metadata follower. It returns false if the cluster rejects the node, or if the quorum
// closes.
func (e *enrollment) join() bool {
	q := e.q
	for !e.joined() {
		if q.leader.isActiveController() {
			q.stream.reportRetry("quorum_join", q.membership.storeOwnAddress())
		} else if err := e.requestJoin(e.knownAddresses()); err != nil && !e.joined() {
			q.options.Logger.Error("cannot join the cluster: request rejected", "error", err)
			q.leader.failStart(err)
			return false
		}
		if q.follower.view.Load() != nil {
			return true
		}
		if !q.stream.pause(joinBackoff) {
			return false
		}
	}
	return true
}

// joined reports whether the newest configuration in this node's log has this node with its current address.
func (e *enrollment) joined() bool {
	q := e.q
	members := q.raft.Load().GetConfiguration()
	if members.Error() != nil {
		return false
	}
	for _, s := range members.Configuration().Servers {
		if s.ID == q.id {
			return string(s.Address) == q.options.Advertise
		}
	}
	return false
}

// requestJoin sends a join request to each address in order, until a member accepts it. The request is idempotent
// (roles.go), and only joined shows whether it has taken effect. requestJoin reports retriable errors itself. It
// returns the first rejection if no member has accepted the request.
func (e *enrollment) requestJoin(addresses []string) (rejection error) {
	for _, address := range addresses {
		if e.q.stream.isClosing() {
			return nil
		}
		switch err := e.sendJoin(address); {
		case err == nil:
			return nil
		case errors.Is(err, kafkaproto.ErrDuplicateBrokerRegistration),
			// Only a configured address counts, because a stored one may belong to another cluster by now.
			errors.Is(err, errRejected) && slices.Contains(e.configuredAddresses(), address):
			rejection = cmp.Or(rejection, err)
		default:
			e.q.stream.reportRetry("quorum_join", markTransient(err), "member", address)
		}
	}
	return rejection
}

// markTransient gives the errors of a cluster that is still starting the codes that are logged only if they persist.
func markTransient(err error) error {
	switch {
	case errors.Is(err, errRetry):
		return kafkaproto.ErrNotController.With("the cluster has no active controller")
	case errors.Is(err, syscall.ECONNREFUSED):
		return kafkaproto.ErrNetworkException.With("%w", err)
	}
	return err
}

// sendJoin sends the request to one member, which forwards it to the leader.
func (e *enrollment) sendJoin(address string) error {
	q := e.q
	conn, _, err := q.stream.dialPeer(address, "", purposeRequest, dialTimeout)
	if err != nil {
		return err
	}
	l := newLink(conn)
	defer l.close()
	ctx, cancel := context.WithTimeout(context.Background(), joinTimeout)
	defer cancel()
	if q.options.MayFollow && !q.hasRaftState() {
		return e.sendJoinFrame(ctx, l, reqJoinOrFollow)
	}
	return e.sendJoinFrame(ctx, l, reqJoin)
}

// sendJoinFrame sends reqJoin or reqJoinOrFollow. If the response is a view, this node becomes a metadata follower.
func (e *enrollment) sendJoinFrame(ctx context.Context, l *link, kind byte) error {
	q := e.q
	f, err := l.request(ctx, kind, e.joinRequest(), q.closing)
	if err != nil {
		return err
	}
	index, payload, ok := f.splitIndex()
	switch {
	case f.kind == respNotLeader:
		return errRetry
	case !ok:
		return errUnknownOutcome
	case f.kind == respFailure:
		failure, decodeErr := controller.DecodeError(payload)
		return errors.Join(failure, decodeErr)
	case len(payload) > 0:
		q.follower.committedIndex.Store(index)
		q.follower.acceptView(payload)
	}
	return nil
}

// joinRequest returns the body of reqJoin: whether this node wants to be a voter, its server ID and its address.
func (e *enrollment) joinRequest() []byte {
	q := e.q
	vote := byte(1)
	if q.options.Observer {
		vote = 0
	}
	return append([]byte{vote, byte(len(q.id))}, string(q.id)+q.options.Advertise...)
}

// serveJoin adds a node to the quorum, or forwards the request to the leader.
func (m *membership) serveJoin(ctx context.Context, f frame, caller hello) frame {
	q := m.q
	if len(f.body) < 2 || len(f.body) < 2+int(f.body[1]) {
		return responseFrame(f, 0, nil, kafkaproto.ErrInvalidRequest)
	}
	vote, id, address := f.body[0] == 1, raft.ServerID(f.body[2:2+f.body[1]]), string(f.body[2+f.body[1]:])
	if _, ok := nodeOf(id); !ok || len(address) > maxHelloText {
		return responseFrame(f, 0, nil, kafkaproto.ErrInvalidRequest)
	}
	// Fallback for release 0.10.0: it may also forward the request of an older node. That node's next hello is rejected, which ends its attempts.
	if caller.Release == 0 && q.stream.probeRelease(id, address, dialTimeout) {
		return responseFrame(f, 0, nil, kafkaproto.ErrUnsupportedVersion.With("the node at %s %v", address, errOldRelease))
	}
	m.recordAddress(string(id), address)
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	leader, _ := q.leader.watch()
	switch {
	case leader.leading:
		err := m.addMember(ctx, id, raft.ServerAddress(address), vote, f.kind == reqJoinOrFollow)
		if err == errQuorumFull {
			return responseFrame(f, q.fsm.image.Load().LastIndex(), q.currentView(leader).bytes(), nil)
		}
		if err == errRetry {
			break
		}
		if err != nil {
			q.stream.reportRetry("quorum_add_member", err, "node", id, "address", address)
			return responseFrame(f, 0, nil, err)
		}
		return responseFrame(f, 0, nil, nil)
	// Only a request that comes from the joining node itself is forwarded, so that it cannot loop.
	case leader.known && leader.server != string(q.id) && caller.serverID() == string(id):
		resp, err := q.forwarder.request(ctx, leader, f.kind, f.body)
		if err == nil {
			resp.id = f.id
			return resp
		}
	}
	return frame{id: f.id, kind: respNotLeader}
}

// addMember adds a node to the quorum, or updates the address of a member. It returns errQuorumFull if the node must be
// a metadata follower instead, and errRetry if this node is not the leader.
//
// A member with the same node ID and another directory ID has lost its disk, and is removed first. That needs more
// evidence than a change of address: the old process must have stopped (checkStopped). In both cases an uncertain
// checkTakeover is overruled once the member has not responded to this leader for silentAfter.
func (m *membership) addMember(ctx context.Context, id raft.ServerID, address raft.ServerAddress, wantsVote, mayFollow bool) error {
	q := m.q
	c, err := m.beginChange(ctx)
	if err != nil {
		return err
	}
	defer c.end()
	node, _ := nodeOf(id)
	old, known := c.memberOf(node)
	if known {
		err := q.identities.checkTakeover(old, raft.Server{ID: id, Address: address})
		if err != nil && (err != errHolderUncertain || !m.isSilent(old.ID)) {
			return err
		}
	}
	if known && old.ID == id {
		if old.Address == address {
			return nil
		}
		return c.storeAddress(id, address)
	}
	role := c.roleOfNew(id, wantsVote)
	if mayFollow && mustFollow(q.fsm.image.Load(), c.intended(), id, role == controller.VoterRole) {
		return errQuorumFull
	}
	if known {
		if err := m.checkStopped(old); err != nil {
			return err
		}
	}
	if !known && role == controller.ObserverRole && c.pending[node] == controller.NoRole {
		return c.storeAddress(id, address) // a single Raft entry, which needs no pending role
	}
	defer m.roleStored()
	if err := c.setPending(node, role); err != nil {
		return err
	}
	if known {
		q.options.Logger.Warn("removing quorum member that lost its data directory", "node", old.ID, "address", old.Address)
		if err := c.configure(raft.RemoveServer, old); err != nil {
			return err
		}
	}
	return c.storeAddress(id, address)
}

func sameNode(a, b raft.ServerID) bool {
	x, ok := nodeOf(a)
	y, also := nodeOf(b)
	return ok && also && x == y
}

// isSilent reports whether a member has not responded to this leader for silentAfter. The time before this node became
// the leader does not count.
func (m *membership) isSilent(id raft.ServerID) bool {
	q := m.q
	last := q.leader.leadingSince()
	if p, ok := q.progress.get(id, q.raft.Load().CurrentTerm()); ok && p.lastResponse.After(last) {
		last = p.lastResponse
	}
	return q.options.Env.Clock.Now().Sub(last) > silentAfter
}
