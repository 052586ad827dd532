package replication

import (
	"errors"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// AnyBrokerEpoch stands for an unknown broker epoch. It is accepted in place of any other (KIP-903).
const AnyBrokerEpoch int64 = -1

// Peer is a broker with a replica of the partition, as the metadata has it.
type Peer struct {
	ID     int32
	Epoch  int64 // of its registration
	Active bool  // neither fenced nor shutting down
}

// ISRMember is a member of a proposed ISR: a broker and the epoch of its registration with which it has fetched.
type ISRMember struct {
	ID    int32
	Epoch int64
}

// Proposal is an ISR that a leader proposes to the controller (AlterPartition).
type Proposal struct {
	LeaderEpoch    kafkaproto.LeaderEpoch
	PartitionEpoch int32 // of the state that the proposal changes
	ISR            []ISRMember
	Joins, Leaves  []int32
}

// Decided is a decision of the controller on a partition.
type Decided struct {
	Assignment
	PartitionEpoch int32
}

// View is the input for decisions on the ISR at one moment.
type View struct {
	Now        time.Time
	Lag        time.Duration // replica.lag.time.max.ms
	LeaderEnd  kafkaproto.Offset
	EpochStart kafkaproto.Offset
	High       kafkaproto.Offset
	Durable    bool
	Peers      []Peer
	MinInSync  int
	// Slow are the replicas, possibly including the leader, whose disks sync far more slowly than others.
	Slow []int32
}

// tracked is a follower with the times at which it fetched and was caught up.
type tracked struct {
	id          int32
	brokerEpoch int64
	positions   kafkaproto.Positions // of its last fetch
	caughtUp    time.Time            // the last time at which its log is known to have had all records of the leader's
	fetched     time.Time            // its last fetch, not counting repetitions while it was behind
	leaderEnd   kafkaproto.Offset    // the leader's end at that fetch
	toFile      flushTimer
	toDurable   flushTimer
	// removed is set from its removal from the ISR until its next fetch. applying is set by a fetch, until Propose has considered it.
	removed, applying bool
}

// queued returns the offset from which the follower last fetched.
func (t *tracked) queued() kafkaproto.Offset { return kafkaproto.Offset(t.positions.Queued) }

// flushTimer measures how long a follower's queued records take to reach a later position.
type flushTimer struct {
	target kafkaproto.Offset
	since  time.Time     // when it reported target as queued; zero if everything has reached the position
	took   time.Duration // to reach the previous target
}

func (f *flushTimer) observe(now time.Time, queued, reached kafkaproto.Offset) {
	switch pending := !f.since.IsZero(); {
	case pending && reached < min(f.target, queued):
		return
	case pending:
		f.took = now.Sub(f.since)
	case reached > f.target: // queued and flushed between two fetches
		f.took = 0
	}
	f.target, f.since = queued, time.Time{}
	if reached < queued {
		f.since = now
	}
}

// flush returns the timer of the position that counts.
func (t *tracked) flush(v View) *flushTimer {
	if v.Durable {
		return &t.toDurable
	}
	return &t.toFile
}

// ISR decides for the leader which replicas should leave the ISR and which may join, in one leader epoch. One proposal is in flight at a
// time. Until the controller's answer or newer metadata arrives, the leader does not know whether the old ISR or the proposed one is valid.
// Meanwhile the replicas of CountedToo count for the high watermark in addition to the ISR. The zero value proposes nothing. It is not safe
// for concurrent use.
type ISR struct {
	self    int32
	decided Decided // the last decision that is known
	pending *Proposal
	tracked []tracked
}

// NewISR returns the state at the beginning of a leader epoch. Members of the ISR have View.Lag to catch up, as have replicas that join it
// later.
func NewISR(self int32, d Decided, now time.Time) ISR {
	s := ISR{self: self}
	s.applyDecision(d, now)
	return s
}

// Members returns the ISR of the last known decision.
func (s *ISR) Members() []int32 { return s.decided.ISR }

// PartitionEpoch returns the partition epoch of that decision.
func (s *ISR) PartitionEpoch() int32 { return s.decided.PartitionEpoch }

// Pending returns the proposal in flight, nil if there is none.
func (s *ISR) Pending() *Proposal { return s.pending }

// applyDecision replaces the known decision, and ends the proposal in flight. Replicas that stay keep their state.
func (s *ISR) applyDecision(d Decided, now time.Time) {
	next := make([]tracked, 0, len(d.Replicas))
	for _, id := range d.Replicas {
		if id == s.self {
			continue
		}
		t := tracked{id: id, brokerEpoch: AnyBrokerEpoch, positions: unknownPositions, leaderEnd: kafkaproto.NoOffset}
		if known := s.find(id); known != nil {
			t = *known
		}
		if slices.Contains(d.ISR, id) && !slices.Contains(s.decided.ISR, id) && now.After(t.caughtUp) {
			// A replica may join before it has reached the leader's end. Without this it would have to leave again at once.
			t.caughtUp = now
		}
		if !slices.Contains(d.ISR, id) && slices.Contains(s.decided.ISR, id) {
			t.removed = true
		}
		next = append(next, t)
	}
	s.decided, s.tracked, s.pending = d, next, nil
}

func (s *ISR) find(id int32) *tracked {
	for i := range s.tracked {
		if s.tracked[i].id == id {
			return &s.tracked[i]
		}
	}
	return nil
}

// RecordFetch records a follower's fetch: the epoch of its broker's registration (AnyBrokerEpoch if unknown), the positions of its log, and the
// leader's queued position. newRegistration is set if the broker has registered again since its last fetch. The caller must then call Leader.Forget,
// because the ends that the leader knows may be too high. A fetch of an older registration is refused with NOT_LEADER_OR_FOLLOWER, and the
// caller must ignore its ends.
func (s *ISR) RecordFetch(now time.Time, id int32, brokerEpoch int64, p kafkaproto.Positions, leaderEnd kafkaproto.Offset) (newRegistration bool, err error) {
	t := s.find(id)
	if t == nil {
		return false, nil
	}
	if brokerEpoch != AnyBrokerEpoch && brokerEpoch < t.brokerEpoch {
		return false, kafkaproto.ErrNotLeaderOrFollower.With("broker %d fetched with broker epoch %d, expected %d", id, brokerEpoch, t.brokerEpoch)
	}
	if newRegistration = t.brokerEpoch != AnyBrokerEpoch && brokerEpoch > t.brokerEpoch; newRegistration {
		*t = tracked{id: id, positions: unknownPositions, leaderEnd: kafkaproto.NoOffset}
	}
	p = p.Ordered()
	queued := kafkaproto.Offset(p.Queued)
	switch {
	case queued >= leaderEnd:
		t.caughtUp = now
	case t.leaderEnd >= 0 && queued >= t.leaderEnd && t.fetched.After(t.caughtUp):
		t.caughtUp = t.fetched
	}
	t.removed = false
	t.applying = true
	t.toFile.observe(now, queued, kafkaproto.Offset(p.InFile))
	t.toDurable.observe(now, queued, kafkaproto.Offset(p.Durable))
	t.brokerEpoch = max(t.brokerEpoch, brokerEpoch)
	// A pipelined fetch repeats the offset while the records up to t.leaderEnd are in transit. If it raised t.leaderEnd, a follower of a
	// busy partition would never reach it.
	if repeated := queued == t.queued() && queued < t.leaderEnd; !repeated {
		t.fetched, t.leaderEnd = now, max(t.leaderEnd, leaderEnd)
	}
	t.positions = p
	return newRegistration, nil
}

// keepsUp returns whether a replica has all records of the leader, or had them less than View.Lag ago.
func (t *tracked) keepsUp(v View) bool {
	return t.queued() == v.LeaderEnd || !t.caughtUp.IsZero() && v.Now.Sub(t.caughtUp) <= v.Lag
}

// flushStalled returns whether a replica has kept records short of the position that counts for View.Lag. A follower with a hung disk
// still fetches into its page cache or its ring, and so keeps up, but the high watermark waits for it.
func (t *tracked) flushStalled(v View) bool {
	since := t.flush(v).since
	return !since.IsZero() && v.Now.Sub(since) > v.Lag
}

// fellBehind returns whether a member has to leave the ISR.
func (t *tracked) fellBehind(v View) bool {
	return !t.keepsUp(v) || t.flushStalled(v) && v.High < t.queued()
}

// eligible returns whether a replica's broker may be in an ISR, and whether the replica flushes and has fetched since it was removed
// and since its broker last registered.
func (t *tracked) eligible(v View) bool {
	if t.removed && !planted.Is(planted.JoinsWithoutFetch) {
		return false
	}
	i := slices.IndexFunc(v.Peers, func(p Peer) bool { return p.ID == t.id })
	return i >= 0 && v.Peers[i].Active && (t.brokerEpoch == AnyBrokerEpoch || t.brokerEpoch == v.Peers[i].Epoch) && !t.flushStalled(v)
}

// hasCommitted returns whether a replica has all committed records: up to the high watermark, and up to the start of the leader epoch,
// because earlier leaders may have committed those. They must have reached the position that counts, or a crash would
// leave a member of the ISR without them.
func (t *tracked) hasCommitted(v View) bool {
	if planted.Is(planted.JoinsBehind) {
		return !t.fetched.IsZero()
	}
	return counted(t.positions, v.Durable) >= max(v.High, v.EpochStart) && !t.fetched.IsZero()
}

// Propose returns a proposal if the ISR should change, and false if it should not or if a proposal is in flight already. The returned
// proposal is then in flight.
//
// A replica joins only in response to a fetch, and each fetch is considered once. The ends of an older fetch do not show that the
// follower is still there: they keep satisfying hasCommitted while the partition is idle, or while it is under min ISR and the high
// watermark stands still. A follower outside the ISR is read in each of its fetch requests, so it applies again within
// replica.fetch.wait.max.ms.
func (s *ISR) Propose(v View) (Proposal, bool) {
	if s.pending != nil {
		return Proposal{}, false
	}
	p := Proposal{LeaderEpoch: s.decided.Epoch, PartitionEpoch: s.decided.PartitionEpoch}
	spared := s.spared(v)
	for _, id := range s.decided.Replicas {
		t, in := s.find(id), slices.Contains(s.decided.ISR, id)
		switch {
		case t == nil:
			p.ISR = append(p.ISR, ISRMember{id, s.selfEpoch(v)})
		case in && (t.fellBehind(v) || slices.Contains(spared, id)):
			p.Leaves = append(p.Leaves, id)
		case in:
			p.ISR = append(p.ISR, ISRMember{id, t.brokerEpoch})
		case slices.Contains(spared, id):
		case (t.applying || planted.Is(planted.JoinsWithoutFetch)) && t.eligible(v) && t.hasCommitted(v):
			p.Joins = append(p.Joins, id)
			p.ISR = append(p.ISR, ISRMember{id, t.brokerEpoch})
		}
	}
	for i := range s.tracked {
		s.tracked[i].applying = false
	}
	if len(p.Joins)+len(p.Leaves) == 0 {
		return Proposal{}, false
	}
	s.pending = &p
	return p, true
}

// minWithoutSlow is the smallest ISR that can spare a slow replica, even if min.insync.replicas is 1. With an ISR of one, acknowledged
// records would be on a single disk: losing it would lose them, and the partition would be offline whenever that broker is. A failure may
// force that risk on a partition. Lower latency is no reason to choose it while a second replica works.
const minWithoutSlow = 2

// spared returns the slow replicas if the ISR can do without them, because enough of its other members keep up. They then leave the ISR,
// do not join it, and hold back no high watermark. Otherwise they are followers like any other. It is all or none: writes wait for the
// slowest member, so removing only some would cost redundancy and gain nothing.
func (s *ISR) spared(v View) []int32 {
	if len(v.Slow) == 0 || !v.Durable {
		return nil
	}
	fast := 0
	for _, id := range s.decided.ISR {
		if t := s.find(id); !slices.Contains(v.Slow, id) && (t == nil || !t.fellBehind(v)) {
			fast++
		}
	}
	if fast < max(v.MinInSync, minWithoutSlow) {
		return nil
	}
	return v.Slow
}

func (s *ISR) selfEpoch(v View) int64 {
	for _, p := range v.Peers {
		if p.ID == s.self {
			return p.Epoch
		}
	}
	return AnyBrokerEpoch
}

// CountedToo returns the replicas for Leader.CountToo: they are not in the known ISR, but the high watermark must wait for them. These are
// the replicas that the proposal in flight adds, because they may be in the ISR already (the maximal ISR of KIP-497). And these are the
// replicas that have caught up and are about to join: else the high watermark could always rise before they reach it.
func (s *ISR) CountedToo(v View) []int32 {
	var out []int32
	spared := s.spared(v)
	for i := range s.tracked {
		t := &s.tracked[i]
		if slices.Contains(s.decided.ISR, t.id) {
			continue
		}
		joins := s.pending != nil && slices.Contains(s.pending.Joins, t.id)
		slowDisk := t.flush(v).took > v.Lag // waiting for it would stall writes again after each of its syncs
		if joins || t.keepsUp(v) && t.eligible(v) && !slowDisk && !slices.Contains(spared, t.id) {
			out = append(out, t.id)
		}
	}
	return out
}

// Answered handles the controller's answer to a proposal: a decision, or an error. If changed is set, the caller must pass the ISR to the
// Leader (Assign, CountToo). If retry is set, the caller must send the same proposal again, because the controller may or may not have
// executed it. With other errors the proposal stays in flight until newer metadata arrives (Decide).
func (s *ISR) Answered(p Proposal, d Decided, err error, now time.Time) (changed, retry bool) {
	if s.pending == nil || p.LeaderEpoch != s.pending.LeaderEpoch || p.PartitionEpoch != s.pending.PartitionEpoch {
		return false, false
	}
	switch {
	case err == nil:
		if d.Epoch != s.decided.Epoch || d.PartitionEpoch < s.decided.PartitionEpoch {
			return false, false // from another leader epoch, or older than the known decision
		}
		s.applyDecision(d, now)
		return true, false
	case errors.Is(err, kafkaproto.ErrIneligibleReplica), errors.Is(err, kafkaproto.ErrOperationNotAttempted):
		s.pending = nil // these errors guarantee that the proposal has changed nothing, and never will
		return true, false
	case oneOf(err, kafkaproto.ErrUnknownTopicOrPartition, kafkaproto.ErrUnknownTopicID, kafkaproto.ErrFencedLeaderEpoch,
		kafkaproto.ErrInvalidUpdateVersion, kafkaproto.ErrInvalidRequest, kafkaproto.ErrNewLeaderElected):
		return false, false
	default:
		return false, true
	}
}

func oneOf(err error, kinds ...error) bool {
	return slices.ContainsFunc(kinds, func(k error) bool { return errors.Is(err, k) })
}

// Decide applies a decision from the metadata, and returns whether it is of the same leader epoch and newer than the known one. It then also
// ends the proposal in flight, because the decision shows its result.
func (s *ISR) Decide(d Decided, now time.Time) bool {
	if d.Epoch != s.decided.Epoch || d.PartitionEpoch <= s.decided.PartitionEpoch {
		return false
	}
	s.applyDecision(d, now)
	return true
}
