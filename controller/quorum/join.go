package quorum

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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

// join asks the members of a cluster, one after the other, to add this node, until the quorum's configuration has it with its current
// address and ServerID, or it is told to follow. It returns false if the cluster refuses that, or the quorum closes.
// Besides the configured addresses it tries the stored ones, which may belong to other clusters by now.
func (q *Quorum) join(configured []string) bool {
	for try := 0; ; try++ {
		if q.joined() {
			return true
		}
		addresses := slices.Concat(configured, membership{q}.knownAddresses()) // the stored ones change as other members move
		var address string
		var err error
		if q.leads() {
			err = membership{q}.storeOwnAddress()
		} else if len(addresses) > 0 {
			address = addresses[try%len(addresses)]
			err = q.askToJoin(address)
		}
		if q.follower.view.Load() != nil {
			return true
		}
		if errors.Is(err, kafkaproto.ErrDuplicateBrokerRegistration) || errors.Is(err, errRefused) && slices.Contains(configured, address) {
			q.options.Logger.Error("cannot join the cluster: request rejected", "member", address, "error", err)
			q.refuseJoin(err)
			return false
		}
		q.stream.retrying("quorum_join", err, "member", address)
		// An accepted request is not repeated while its result is replicated: the leader would take the repetition for an interrupted
		// first join, and give back a vote that was removed.
		wait := joinPause
		if address != "" && err == nil {
			wait = joinTimeout / 2
		}
		for ; wait > 0; wait -= joinPause {
			if !q.stream.pause(joinPause) {
				return false
			}
			if q.joined() {
				return true
			}
		}
	}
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

// askToJoin sends the request to one member, which passes it on to the leader. Whether this node has joined, only joined says.
func (q *Quorum) askToJoin(address string) error {
	conn, _, err := q.stream.call(address, "", purposeAsk, dialTimeout)
	if err != nil {
		return err
	}
	l := newLink(conn)
	defer l.close()
	ctx, cancel := context.WithTimeout(context.Background(), joinTimeout)
	defer cancel()
	if q.options.MayFollow && !q.member() {
		if err := (membership{q}).requestPlace(ctx, l, askPlace); !errors.Is(err, kafkaproto.ErrUnsupportedVersion) {
			return err
		} // else the member or the leader is of an earlier release
	}
	return membership{q}.requestPlace(ctx, l, askJoin)
}

// requestPlace sends askJoin or askPlace.
func (m membership) requestPlace(ctx context.Context, l *link, kind byte) error {
	q := m.q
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
	membership{q}.foundAt(string(id), address)
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	q.mu.Lock()
	leader := q.leader
	q.mu.Unlock()
	switch {
	case leader.leading:
		err := q.addMember(ctx, id, raft.ServerAddress(address), vote, f.kind == askPlace)
		if err == errNoRoom {
			return answerFrame(f, q.fsm.image.Load().LastIndex(), view{leader, membership{q}.servers()}.bytes(), nil)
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

// addMember makes a node a member. A member with the same node id and another directory is removed first: that directory
// was lost. A node that was a member without a vote, and comes with another address or directory, gets none: it may have been taken from
// it by request (voters.go). errNoRoom: the node has to follow.
func (q *Quorum) addMember(ctx context.Context, id raft.ServerID, address raft.ServerAddress, vote, mayFollow bool) error {
	select {
	case q.joinSlot <- struct{}{}:
		defer func() { <-q.joinSlot }()
	case <-ctx.Done():
		return errTimeout(ctx.Err())
	}
	r := q.raft.Load()
	members := r.GetConfiguration()
	if err := members.Error(); err != nil {
		return kafkaproto.ErrNotController.With("%w", err)
	}
	if mayFollow && mustFollow(q.fsm.image.Load(), members.Configuration().Servers, id, vote) {
		return errNoRoom
	}
	if err := (membership{q}).releaseAddress(id, address); err != nil {
		return err
	}
	voters, votes := 0, false
	for _, s := range members.Configuration().Servers {
		if s.ID != id && sameNode(s.ID, id) {
			if err := q.removeLostMember(s); err != nil {
				return err
			}
			vote = vote && s.Suffrage == raft.Voter
			continue
		}
		if s.ID == id && s.Address != address {
			vote = vote && s.Suffrage == raft.Voter
		}
		if s.Suffrage == raft.Voter {
			voters++
			votes = votes || s.ID == id
		}
	}
	switch {
	case votes:
		return notController(r.AddVoter(id, address, 0, joinTimeout).Error()) // it may have a new address
	case !vote || voters >= maxVoters:
		return notController(r.AddNonvoter(id, address, 0, joinTimeout).Error())
	}
	if err := r.AddNonvoter(id, address, 0, joinTimeout).Error(); err != nil {
		return notController(err)
	}
	if err := q.awaitCaughtUp(ctx, id); err != nil {
		return err
	}
	q.options.Logger.Info("voter added to the metadata quorum", "node", id, "address", address)
	return notController(r.AddVoter(id, address, 0, joinTimeout).Error())
}

func sameNode(a, b raft.ServerID) bool {
	x, ok := nodeOf(a)
	y, also := nodeOf(b)
	return ok && also && x == y
}

// removeLostMember removes a member whose node came back with another directory. The old process must have ended.
func (q *Quorum) removeLostMember(old raft.Server) error {
	if !(membership{q}).hasEnded(old) {
		id, _ := nodeOf(old.ID)
		return kafkaproto.ErrDuplicateBrokerRegistration.With("node id %d is taken by %s at %s, which may be alive", id, old.ID, old.Address)
	}
	q.options.Logger.Warn("removing quorum member that lost its data directory", "node", old.ID, "address", old.Address)
	return notController(q.raft.Load().RemoveServer(old.ID, 0, joinTimeout).Error())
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

// awaitCaughtUp waits until a new member has everything that was committed before the call. Otherwise commits could have to wait for it
// once it votes.
func (q *Quorum) awaitCaughtUp(ctx context.Context, id raft.ServerID) error {
	r := q.raft.Load()
	need := r.CommitIndex()
	for {
		if p, ok := q.progress.of(id, r.CurrentTerm()); ok && p.match >= need {
			return nil
		}
		if ctx.Err() != nil || !q.stream.pause(catchUpPause) {
			return errTimeout(fmt.Errorf("%s has not caught up with the log", id))
		}
	}
}

// notController turns raft's errors for a change of members into NOT_CONTROLLER, after which the caller tries again with the leader of
// then.
func notController(err error) error {
	if err == nil {
		return nil
	}
	return kafkaproto.ErrNotController.With("%w", err)
}
