package quorum

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// maxVoters is how many members get a vote by joining. Further ones are observers, unless they get one by request (voters.go): the leader
// sends them the log as well, but waits for none of them. Beyond maxStandbys of those, brokers are no members (tree.go).
const maxVoters = 5

const (
	joinTimeout  = 10 * time.Second
	silentAfter  = 30 * time.Second
	joinPause    = 100 * time.Millisecond
	catchUpPause = 10 * time.Millisecond
)

// join asks the members of a cluster to add this node, until the quorum's configuration has it with its current address and ServerID, or
// it is told to follow. It returns false if the cluster rejects it, or the quorum closes.
func (q *Quorum) join() bool {
	for !q.joined() {
		if q.leads() {
			q.stream.retrying("quorum_join", q.storeOwnAddress())
		} else if err := q.askToJoin(q.knownAddresses()); err != nil && !q.joined() {
			q.options.Logger.Error("cannot join the cluster: request rejected", "error", err)
			q.refuseJoin(err)
			return false
		}
		if q.follower.view.Load() != nil {
			return true
		}
		if !q.stream.pause(joinPause) {
			return false
		}
	}
	return true
}

// refuseJoin makes WaitReady return an error.
func (q *Quorum) refuseJoin(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.joinRefused = cmp.Or(q.joinRefused, err)
	close(q.changed)
	q.changed = make(chan struct{})
}

// joined returns true if the newest configuration in this node's log has this node with its current address.
func (q *Quorum) joined() bool {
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

// askToJoin sends a join request to one address after the other, until a member accepts it. The request is idempotent (roles.go), and only
// joined says whether it has taken effect. askToJoin reports temporary failures itself, and returns a rejection if no member has accepted.
func (q *Quorum) askToJoin(addresses []string) (rejection error) {
	for _, address := range addresses {
		if q.stream.isClosing() {
			return nil
		}
		switch err := q.sendJoin(address); {
		case err == nil:
			return nil
		case errors.Is(err, kafkaproto.ErrDuplicateBrokerRegistration),
			errors.Is(err, errRefused) && slices.Contains(q.configuredAddresses(), address): // a stored one may belong to another cluster by now
			rejection = cmp.Or(rejection, err)
		default:
			q.stream.retrying("quorum_join", err, "member", address)
		}
	}
	return rejection
}

// sendJoin sends the request to one member, which forwards it to the leader.
func (q *Quorum) sendJoin(address string) error {
	conn, _, err := q.stream.call(address, "", purposeAsk, dialTimeout)
	if err != nil {
		return err
	}
	l := newLink(conn)
	defer l.close()
	ctx, cancel := context.WithTimeout(context.Background(), joinTimeout)
	defer cancel()
	if q.options.MayFollow && !q.member() {
		if err := q.requestPlace(ctx, l, askPlace); !errors.Is(err, kafkaproto.ErrUnsupportedVersion) {
			return err
		} // else the member or the leader is of an earlier release
	}
	return q.requestPlace(ctx, l, askJoin)
}

// requestPlace sends askJoin or askPlace.
func (q *Quorum) requestPlace(ctx context.Context, l *link, kind byte) error {
	f, err := l.ask(ctx, kind, q.joinRequest(), q.closing)
	if err != nil {
		return err
	}
	index, rest, ok := f.indexed()
	switch {
	case f.kind == answerNotHere:
		return errRetry
	case !ok:
		return errUnknown
	case f.kind == answerFailure:
		failure, bad := controller.DecodeError(rest)
		return errors.Join(failure, bad)
	case len(rest) > 0:
		q.follower.needed.Store(index)
		q.follower.see(rest)
	}
	return nil
}

// joinRequest returns the body of askJoin: whether this node wants to vote, its ServerID and its address.
func (q *Quorum) joinRequest() []byte {
	vote := byte(1)
	if q.options.Observer {
		vote = 0
	}
	return append([]byte{vote, byte(len(q.id))}, string(q.id)+q.options.Advertise...)
}

// serveJoin adds a node to the quorum, or passes the request on to the leader.
func (q *Quorum) serveJoin(ctx context.Context, f frame, caller hello) frame {
	if len(f.body) < 2 || len(f.body) < 2+int(f.body[1]) {
		return answerFrame(f, 0, nil, kafkaproto.ErrInvalidRequest)
	}
	vote, id, address := f.body[0] == 1, raft.ServerID(f.body[2:2+f.body[1]]), string(f.body[2+f.body[1]:])
	if _, ok := nodeOf(id); !ok || len(address) > maxHelloText {
		return answerFrame(f, 0, nil, kafkaproto.ErrInvalidRequest)
	}
	q.memberFoundAt(string(id), address)
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	q.mu.Lock()
	leader := q.leader
	q.mu.Unlock()
	switch {
	case leader.leading:
		err := q.addMember(ctx, id, raft.ServerAddress(address), vote, f.kind == askPlace)
		if err == errNoRoom {
			return answerFrame(f, q.fsm.image.Load().LastIndex(), view{leader, q.servers()}.bytes(), nil)
		}
		if err == errRetry {
			break
		}
		if err != nil {
			q.stream.retrying("quorum_add_member", err, "node", id, "address", address)
			return answerFrame(f, 0, nil, err)
		}
		return answerFrame(f, 0, nil, nil)
	case leader.known && leader.server != string(q.id) && caller.serverID() == string(id): // it is passed on only once, so that it can't go in circles
		answer, err := q.askLeader(ctx, q.commandLinks, leader, f.kind, f.body)
		if err == nil {
			answer.id = f.id
			return answer
		}
	}
	return frame{id: f.id, kind: answerNotHere}
}

// addMember makes a node a member, or updates the address of a member. A member with the same node id and another directory is removed
// first: that directory was lost. errNoRoom: the node has to follow. errRetry: this node does not lead.
func (q *Quorum) addMember(ctx context.Context, id raft.ServerID, address raft.ServerAddress, wantsVote, mayFollow bool) error {
	c, err := q.beginChange(ctx)
	if err != nil {
		return err
	}
	defer c.end()
	node, _ := nodeOf(id)
	old, known := c.memberOf(node)
	if known {
		err := q.checkTakeover(old, raft.Server{ID: id, Address: address})
		if err != nil && (err != errHolderUncertain || !q.isSilent(old.ID)) {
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
		return errNoRoom
	}
	if known && !q.hasEnded(old) {
		return kafkaproto.ErrDuplicateBrokerRegistration.With("node id %d is taken by %s at %s, which may be alive", node, old.ID, old.Address)
	}
	if !known && role == controller.ObserverRole && c.pending[node] == controller.NoRole {
		return c.storeAddress(id, address) // a single entry, which needs no record
	}
	defer q.changes.roleStored()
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

// isSilent returns true if a member has not answered this leader for silentAfter.
func (q *Quorum) isSilent(id raft.ServerID) bool {
	q.mu.Lock()
	last := q.leaderSince
	q.mu.Unlock()
	if p, ok := q.progress.of(id, q.raft.Load().CurrentTerm()); ok && p.answered.After(last) {
		last = p.answered
	}
	return q.options.Env.Clock.Now().Sub(last) > silentAfter
}
