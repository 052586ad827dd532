package replication

import (
	"errors"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// AnyBrokerEpoch represents an unknown broker epoch. It matches every other epoch (KIP-903).
const AnyBrokerEpoch int64 = -1

// Peer is the metadata of a broker that has a replica of the partition.
type Peer struct {
	ID     int32
	Epoch  int64 // broker epoch
	Active bool  // neither fenced nor shutting down
}

// ISRMember is a member of a proposed ISR: a broker, and the broker epoch with which it has fetched. The controller
// uses the epoch to detect that the broker has restarted since, and may have lost records (KIP-903).
type ISRMember struct {
	ID    int32
	Epoch int64
}

// Proposal is an ISR that a leader proposes to the controller (AlterPartition).
type Proposal struct {
	LeaderEpoch    kafkaproto.LeaderEpoch
	PartitionEpoch int32 // the version of the partition state on which the proposal is based
	ISR            []ISRMember
	Joins, Leaves  []int32
	Protectors     []int32 // see adaptive.go
}

// Decided is the state of a partition as the controller has committed it.
type Decided struct {
	Assignment
	PartitionEpoch int32
	Protectors     []int32 // see adaptive.go
}

// View is a snapshot of the inputs for ISR decisions. LeaderEnd is the leader's written position, EpochStart is the
// start offset of the leader epoch, and High is the high watermark. Durable is from the topic's Rules, and MinInSync is
// Leader.MinInSync.
type View struct {
	Now        time.Time
	Lag        time.Duration // replica.lag.time.max.ms
	LeaderEnd  kafkaproto.Offset
	EpochStart kafkaproto.Offset
	High       kafkaproto.Offset
	Durable    bool
	Peers      []Peer
	MinInSync  int
	// Slow lists the replicas, possibly including the leader, whose disks sync far more slowly than those of other
	// brokers.
	Slow []int32
}

// followerProgress is what the leader has learned from one follower's fetches. It corresponds to Kafka's ReplicaState.
type followerProgress struct {
	id                 int32
	brokerEpoch        int64
	positions          kafkaproto.Positions // reported in its last fetch
	lastCaughtUpTime   time.Time            // when it is last known to have had all of the leader's records
	joinTime           time.Time            // when it last became a member of the ISR
	lastFetchTime      time.Time            // ignores repeated fetch offsets while it is behind
	lastFetchLeaderEnd kafkaproto.Offset    // the leader's written position at lastFetchTime
	toFile             flushTimer
	toFlushed          flushTimer
	// removed is set from the follower's removal from the ISR until its next fetch. joinCandidate is set by each fetch,
	// and cleared when Propose has considered that fetch.
	removed, joinCandidate bool
}

// written returns the follower's last fetch offset.
func (t *followerProgress) written() kafkaproto.Offset { return kafkaproto.Offset(t.positions.Queued) }

// flushTimer measures how long a follower's written records take to reach the file, or to be flushed. It times one
// offset, target, at a time.
type flushTimer struct {
	target kafkaproto.Offset
	since  time.Time     // when the follower reported target as written; zero if no record is outstanding
	took   time.Duration // how long the previous target took
}

// observe updates the timer with the positions of a fetch. reached is the position that the timer measures.
func (f *flushTimer) observe(now time.Time, written, reached kafkaproto.Offset) {
	switch pending := !f.since.IsZero(); {
	case pending && reached < min(f.target, written):
		return
	case pending:
		f.took = now.Sub(f.since)
	case reached > f.target: // written and flushed between two fetches
		f.took = 0
	}
	f.target, f.since = written, time.Time{}
	if reached < written {
		f.since = now
	}
}

// flush returns the timer for the follower's counted offset.
func (t *followerProgress) flush(v View) *flushTimer {
	if v.Durable {
		return &t.toFlushed
	}
	return &t.toFile
}

// ISR decides, for a leader in one leader epoch, which replicas should leave the ISR and which may join it. It
// corresponds to maybeShrinkIsr, maybeExpandIsr and the pending partition states of Kafka's Partition.
//
// The invariant is that every replica that the controller considers in sync has all committed records, because the
// controller may elect any of them. Only the controller changes the ISR. The leader sends it a Proposal, one at a time.
// Until the response or newer metadata arrives, the leader does not know whether the old or the proposed ISR is in
// effect. The high watermark therefore waits for the union of both, the maximal ISR (KIP-497):
//
//   - A replica that is leaving counts until the controller has confirmed its removal. Otherwise it could be elected
//     without the records that were committed in the meantime.
//   - A replica that is joining counts from the moment of the proposal (CountedToo), because the controller may already
//     have added it.
//
// For example, broker 1 leads with the ISR {1, 2} and the high watermark 100. Broker 3 reaches offset 100, so 1
// proposes {1, 2, 3}. The controller commits that, but its response is delayed. Brokers 1 and 2 now reach 110. If 1
// acknowledged those records and failed, the controller could elect 3, and offsets 100 to 109 would be lost. So the
// high watermark stays at 100 until 3 has them too.
//
// The zero value proposes nothing. An ISR is not safe for concurrent use.
type ISR struct {
	self      int32
	decided   Decided // the latest known decision of the controller
	pending   *Proposal
	followers []followerProgress
}

// NewISR returns the state at the start of a leader epoch. Each member of the ISR has View.Lag to catch up, as does
// each replica that joins later.
func NewISR(self int32, d Decided, now time.Time) ISR {
	s := ISR{self: self}
	s.applyDecision(d, now)
	return s
}

// Members returns the ISR of the latest known decision.
func (s *ISR) Members() []int32 { return s.decided.ISR }

// Assignment returns that of the latest known decision.
func (s *ISR) Assignment() Assignment { return s.decided.Assignment }

// PartitionEpoch returns the partition epoch of the latest known decision.
func (s *ISR) PartitionEpoch() int32 { return s.decided.PartitionEpoch }

// LastCaughtUp returns when a follower is last known to have had all of the leader's records, or the zero time.
func (s *ISR) LastCaughtUp(id int32) time.Time {
	if t := s.find(id); t != nil {
		return t.lastCaughtUpTime
	}
	return time.Time{}
}

// Pending returns the proposal in flight, or nil if there is none.
func (s *ISR) Pending() *Proposal { return s.pending }

// applyDecision replaces the known decision and clears the proposal in flight. Replicas that remain assigned keep their
// progress.
func (s *ISR) applyDecision(d Decided, now time.Time) {
	next := make([]followerProgress, 0, len(d.Replicas))
	for _, id := range d.Replicas {
		if id == s.self {
			continue
		}
		t := followerProgress{id: id, brokerEpoch: AnyBrokerEpoch, positions: unknownPositions, lastFetchLeaderEnd: kafkaproto.NoOffset}
		if known := s.find(id); known != nil {
			t = *known
		}
		if slices.Contains(d.ISR, id) && !slices.Contains(s.decided.ISR, id) {
			// A replica may join before it has reached the leader's log end offset. Without this grace period, it would
			// be removed again immediately.
			t.joinTime = now
		}
		if !slices.Contains(d.ISR, id) && slices.Contains(s.decided.ISR, id) {
			t.removed = true
		}
		next = append(next, t)
	}
	s.decided, s.followers, s.pending = d, next, nil
}

func (s *ISR) find(id int32) *followerProgress {
	for i := range s.followers {
		if s.followers[i].id == id {
			return &s.followers[i]
		}
	}
	return nil
}

// RecordFetch records a follower's fetch: its broker epoch (AnyBrokerEpoch if unknown), the positions of its log, and
// the leader's written position. It corresponds to Kafka's Replica.updateFetchStateOrThrow.
//
// newRegistration is true if the broker has registered again since its last fetch. The caller must then call
// Leader.Forget, because a restart may have shortened the follower's log. A fetch with an older broker epoch is
// rejected with NOT_LEADER_OR_FOLLOWER, and the caller must ignore its positions.
//
// A follower is caught up now if it fetches at the leader's log end offset. Under constant writes that may never
// happen, so a second rule applies: a follower that has reached the log end offset that the leader had at its previous
// fetch was caught up at the time of that fetch. For example:
//
//	time   fetch offset   leader's end   result
//	1 s    90             100            remember (1 s, 100)
//	2 s    100            130            caught up as of 1 s; remember (2 s, 130)
//	3 s    100            150            repeated offset; keep (2 s, 130)
//	4 s    130            170            caught up as of 2 s; remember (4 s, 170)
func (s *ISR) RecordFetch(now time.Time, id int32, brokerEpoch int64, p kafkaproto.Positions, leaderEnd kafkaproto.Offset) (newRegistration bool, err error) {
	t := s.find(id)
	if t == nil {
		return false, nil
	}
	if brokerEpoch != AnyBrokerEpoch && brokerEpoch < t.brokerEpoch {
		return false, kafkaproto.ErrNotLeaderOrFollower.With("broker %d fetched with broker epoch %d, expected %d", id, brokerEpoch, t.brokerEpoch)
	}
	if newRegistration = t.brokerEpoch != AnyBrokerEpoch && brokerEpoch > t.brokerEpoch; newRegistration {
		*t = followerProgress{id: id, positions: unknownPositions, lastFetchLeaderEnd: kafkaproto.NoOffset}
	}
	p = p.Ordered()
	written := kafkaproto.Offset(p.Queued)
	switch {
	case written >= leaderEnd:
		t.lastCaughtUpTime = now
	case t.lastFetchLeaderEnd >= 0 && written >= t.lastFetchLeaderEnd && t.lastFetchTime.After(t.lastCaughtUpTime):
		t.lastCaughtUpTime = t.lastFetchTime
	}
	t.removed = false
	t.joinCandidate = true
	t.toFile.observe(now, written, kafkaproto.Offset(p.InFile))
	t.toFlushed.observe(now, written, kafkaproto.Offset(p.Durable))
	t.brokerEpoch = max(t.brokerEpoch, brokerEpoch)
	// A pipelined fetch repeats its offset while the records up to t.lastFetchLeaderEnd are in transit. If such a fetch
	// raised that target, the follower of a busy partition would never reach it.
	if repeated := written == t.written() && written < t.lastFetchLeaderEnd; !repeated {
		t.lastFetchTime, t.lastFetchLeaderEnd = now, max(t.lastFetchLeaderEnd, leaderEnd)
	}
	t.positions = p
	return newRegistration, nil
}

// isCaughtUp reports whether a replica has all of the leader's records, or had them or joined within the last View.Lag. The first
// term keeps the follower of an idle partition in the ISR: its fetches skip the partition, so lastCaughtUpTime does not
// advance.
func (t *followerProgress) isCaughtUp(v View) bool {
	recent := func(at time.Time) bool { return !at.IsZero() && v.Now.Sub(at) <= v.Lag }
	return t.written() == v.LeaderEnd || recent(t.lastCaughtUpTime) || recent(t.joinTime)
}

// flushStalled reports whether a replica has had written records that have not reached its counted offset for longer
// than View.Lag. A follower with a hung disk still fetches into its page cache or its write buffer, so it appears
// caught up while the high watermark waits for it.
func (t *followerProgress) flushStalled(v View) bool {
	since := t.flush(v).since
	return !since.IsZero() && v.Now.Sub(since) > v.Lag
}

// isOutOfSync reports whether a member must leave the ISR. There are two reasons:
//
//   - It has not been caught up for View.Lag, as in Kafka.
//   - Its flush has stalled, and it has written records above the high watermark. If the high watermark already covers
//     all of its records, the stall delays no commit, and removing it would only reduce redundancy.
func (t *followerProgress) isOutOfSync(v View) bool {
	return !t.isCaughtUp(v) || t.flushStalled(v) && v.High < t.written()
}

// eligible reports whether a replica may join the ISR, regardless of how far its log reaches. All of the following must
// hold:
//
//   - It has fetched since it was last removed. Its earlier positions do not show that it is still running.
//   - Its broker is active. The controller would reject a fenced or shutting-down broker (KIP-841).
//   - It has fetched with the broker's current epoch. Positions from before a restart may describe records that it has
//     lost (KIP-903).
//   - Its flush has not stalled, or it would block the high watermark and be removed again.
func (t *followerProgress) eligible(v View) bool {
	if t.removed && !planted.Is(planted.JoinsWithoutFetch) {
		return false
	}
	i := slices.IndexFunc(v.Peers, func(p Peer) bool { return p.ID == t.id })
	return i >= 0 && v.Peers[i].Active && (t.brokerEpoch == AnyBrokerEpoch || t.brokerEpoch == v.Peers[i].Epoch) && !t.flushStalled(v)
}

// hasCommitted reports whether a replica has all committed records, which it needs to join the ISR. It corresponds to
// Kafka's Partition.isFollowerInSync. The replica must have fetched in this epoch, and must have reached two offsets:
//
//   - The high watermark, below which this leader has committed records.
//   - The start offset of the leader epoch, because an earlier leader may have committed records up to there. For
//     example, the old leader has committed up to 100, but the new one, whose epoch starts at 100, has only learned the
//     high watermark 40. A replica at 60 is above that high watermark, yet lacks 40 committed records.
//
// The comparison uses the counted offset and not the fetch offset. Otherwise a crash could leave a member of the ISR
// without committed records.
func (t *followerProgress) hasCommitted(v View) bool {
	if planted.Is(planted.JoinsBehind) {
		return !t.lastFetchTime.IsZero()
	}
	return countedOffset(t.positions, v.Durable) >= max(v.High, v.EpochStart) && !t.lastFetchTime.IsZero()
}

// Propose returns a proposal if the ISR should change, and marks it as in flight. It returns false if no change is
// needed, or if a proposal is already in flight. One proposal can both shrink and expand the ISR:
//
//   - The leader always stays.
//   - A member leaves if it is out of sync (isOutOfSync), or if it has a slow disk and the ISR can do without it
//     (excludedSlow).
//   - Any other replica joins if it has just fetched, is eligible, has all committed records, and is not excluded as
//     slow.
//
// A replica joins only in response to a fetch, and each fetch is considered once. The positions of an older fetch do
// not show that the follower is still running: they keep satisfying hasCommitted while the partition is idle, or while
// it is under min ISR and the high watermark cannot advance. The leader reads the partition in every fetch request of a
// follower outside the ISR, so a live one becomes a candidate again within replica.fetch.wait.max.ms.
func (s *ISR) Propose(v View) (Proposal, bool) {
	if s.pending != nil {
		return Proposal{}, false
	}
	p := Proposal{LeaderEpoch: s.decided.Epoch, PartitionEpoch: s.decided.PartitionEpoch, Protectors: s.decided.Protectors}
	excluded := s.excludedSlow(v)
	for _, id := range s.decided.Replicas {
		t, inISR := s.find(id), slices.Contains(s.decided.ISR, id)
		switch {
		case t == nil:
			p.ISR = append(p.ISR, ISRMember{id, s.selfEpoch(v)})
		case inISR && (t.isOutOfSync(v) || slices.Contains(excluded, id)):
			p.Leaves = append(p.Leaves, id)
		case inISR:
			p.ISR = append(p.ISR, ISRMember{id, t.brokerEpoch})
		case slices.Contains(excluded, id):
		case (t.joinCandidate || planted.Is(planted.JoinsWithoutFetch)) && t.eligible(v) && t.hasCommitted(v):
			p.Joins = append(p.Joins, id)
			p.ISR = append(p.ISR, ISRMember{id, t.brokerEpoch})
		}
	}
	for i := range s.followers {
		s.followers[i].joinCandidate = false
	}
	if len(p.Joins)+len(p.Leaves) == 0 {
		return Proposal{}, false
	}
	s.pending = &p
	return p, true
}

// minWithoutSlow is the minimum size of an ISR from which slow replicas are excluded, even if min.insync.replicas is 1.
// With an ISR of one, acknowledged records would be on a single disk: losing it would lose them, and the partition
// would be offline whenever that broker is. A failure may force that risk on a partition, but lower latency does not
// justify it while a second replica works.
const minWithoutSlow = 2

// excludedSlow returns the slow replicas if the ISR has enough other members that are in sync. The returned replicas
// leave the ISR, do not join it, and do not delay the high watermark. Otherwise it returns nil, and slow replicas are
// treated like any other follower.
//
// It returns all slow replicas or none. Writes wait for the slowest member, so removing only some would reduce
// redundancy and gain nothing. A topic that is not durable does not wait for syncs, so it excludes none.
func (s *ISR) excludedSlow(v View) []int32 {
	if len(v.Slow) == 0 || !v.Durable {
		return nil
	}
	fast := 0
	for _, id := range s.decided.ISR {
		if t := s.find(id); !slices.Contains(v.Slow, id) && (t == nil || !t.isOutOfSync(v)) {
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

// CountedToo returns the replicas outside the known ISR for which the high watermark must also wait. The caller passes
// them to Leader.CountToo. There are two kinds:
//
//   - Replicas that the proposal in flight adds. The controller may already have added them, so safety requires this
//     (the maximal ISR, see ISR).
//   - Replicas that are caught up and eligible, and so are about to join. Under constant writes, the high watermark
//     could otherwise always advance before they reach it, and they would never join. This is not needed for safety, so
//     it does not apply to a replica with a slow disk.
func (s *ISR) CountedToo(v View) []int32 {
	var out []int32
	excluded := s.excludedSlow(v)
	for i := range s.followers {
		t := &s.followers[i]
		if slices.Contains(s.decided.ISR, t.id) {
			continue
		}
		joins := s.pending != nil && slices.Contains(s.pending.Joins, t.id)
		slowDisk := t.flush(v).took > v.Lag // waiting for it would stall writes during each of its syncs
		if joins || t.isCaughtUp(v) && t.eligible(v) && !slowDisk && !slices.Contains(excluded, t.id) {
			out = append(out, t.id)
		}
	}
	return out
}

// HandleResponse handles the controller's response to the proposal p: the decision d, or an error. It ignores a response to
// any proposal other than the one in flight. If changed is true, the caller must update the Leader (Assign, then
// CountToo). If retry is true, the caller must send the same proposal again.
//
// The leader may drop a proposal only when it knows the outcome, because dropping it shrinks the maximal ISR. As in
// Kafka's Partition.handleAlterPartitionError, there are three kinds of error:
//
//   - INELIGIBLE_REPLICA and OPERATION_NOT_ATTEMPTED guarantee that the proposal had no effect. It is dropped.
//   - Errors such as INVALID_UPDATE_VERSION and FENCED_LEADER_EPOCH indicate that the leader's state is stale, possibly
//     because an earlier attempt of this very proposal succeeded. A retry cannot succeed, so the proposal stays in
//     flight until newer metadata arrives (Decide).
//   - After any other error, such as a timeout, the controller may or may not have applied the proposal. It stays in
//     flight and is retried.
func (s *ISR) HandleResponse(p Proposal, d Decided, err error, now time.Time) (changed, retry bool) {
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
		s.pending = nil // the proposal has had no effect, and never will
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

// Decide applies a decision from the metadata if it belongs to the same leader epoch and is newer than the known one,
// and reports whether it did. That also clears the proposal in flight: the partition epoch has advanced, so the
// controller has either applied the proposal or will reject it.
func (s *ISR) Decide(d Decided, now time.Time) bool {
	if d.Epoch != s.decided.Epoch || d.PartitionEpoch <= s.decided.PartitionEpoch {
		return false
	}
	s.applyDecision(d, now)
	return true
}
