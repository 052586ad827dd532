package partition

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/replication"
)

// Partition is a replica of a partition on this node.
//
// Locks, in this order; none is held while the caller's functions are called:
//
//	verifications.mu  makes the check of a transaction and the append that relies on it one step.
//	role   An append locks it for reading until the log has accepted the records. Whoever changes the leader epoch locks
//	       it for writing, so no record is appended under an old epoch. An append that holds it may wait for the engine
//	       (back-pressure), so nothing that the engine waits for may lock it.
//	mu     guards everything else, and is held briefly. The engine's writer and syncer lock it in logMoved, so the engine
//	       must not be called while it is held.
type Partition struct {
	id          kafkaproto.TopicPartition
	manager     *Manager
	at          atomic.Pointer[stored]
	topic       atomic.Pointer[topic]
	tiering     atomic.Pointer[tiering] // nil unless this node leads and an object store gets the log
	unproven    atomic.Bool             // the log may have lost markers or tombstones, and has not been in sync since (rollback.go)
	compactable atomic.Int64            // of a mirror: see CompactionGrant

	verifications verifications
	Gate          DeliveryGate
	Hold          TableHold

	role sync.RWMutex

	mu             sync.Mutex
	unavailable    error // why this replica serves no requests; nil while this node leads
	metadataLeader leaderHint
	leader         replication.Leader
	leading        bool       // the metadata names this node as the leader; true also if the directory has failed
	insync         *inSync    // nil where there are no other replicas
	follows        *following // nil unless this replica follows another node
	move           *move      // nil unless the log is being moved to another directory
	// remembered is the last known high watermark. It counts while this node neither leads nor follows.
	remembered kafkaproto.Offset
	written    kafkaproto.Offset // queued position of the log as last seen
	start      kafkaproto.Offset // log start offset as last seen
	acks       [2]ackQueue       // waiting appends: acks=1, acks=all
	waiters    []*Waiter
	replicas   int           // how many of the waiters are followers' fetches
	failures   uint32        // appends that the log has accepted and then could not write
	flushing   *flushWaiter  // nil for most; see AppendTimes
	watched    time.Duration // when the manager next looks for appends that have timed out; 0: never
}

// leaderHint is the leader according to the metadata.
type leaderHint struct {
	id    int32
	epoch kafkaproto.LeaderEpoch
}

// ID names the partition.
func (p *Partition) ID() kafkaproto.TopicPartition { return p.id }

// TopicName is the name of the partition's topic.
func (p *Partition) TopicName() string { return p.topic.Load().name }

// Epoch returns the epoch in which this node leads the partition, or why it does not.
func (p *Partition) Epoch() (kafkaproto.LeaderEpoch, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.metadataLeader.epoch, p.unavailable
}

// notLeader is the answer of a replica that is not the leader.
var notLeader error = kafkaproto.ErrNotLeaderOrFollower

// lead makes this node the leader for an assignment. A new leader epoch begins at the end of the log. The log learns of the epoch
// first, while role is locked, so no append comes in between.
func (p *Partition) lead(a replication.Decided) {
	if p.reassign(a) {
		return
	}
	self := p.manager.nodeID
	p.role.Lock()
	ends := p.beginEpoch(a.Epoch)
	positions, _ := p.log().Positions()
	failed := p.Dir().Failed()
	p.mu.Lock()
	known := p.high()
	old := p.leave()
	p.startISR(a)
	p.leader, p.leading, p.written = replication.Lead(replication.Start{
		Self: self, Assignment: a.Assignment, Rules: p.topic.Load().rules,
		Positions: positions, Next: ends.Next,
		LogStart: ends.Start, KnownHighWatermark: known,
	}), true, ends.Written
	p.unavailable = failed
	p.metadataLeader, p.start = leaderHint{self, a.Epoch}, ends.Start
	n := p.collect(true, true)
	p.mu.Unlock()
	p.role.Unlock()
	old.stop()
	n.notify()
	p.logMoved() // the ends may have moved since they were read above, and that was reported to the old epoch
	p.carry(len(a.ISR), len(a.Replicas))
}

// reassign applies a change of the replicas or the ISR within the leader epoch that this node leads already. It returns false for any
// other change. It does not take the role lock, so it does not wait for appends that wait for the engine.
func (p *Partition) reassign(a replication.Decided) bool {
	p.mu.Lock()
	if p.unavailable != nil || p.leader.Epoch() != a.Epoch {
		p.mu.Unlock()
		return false
	}
	p.unlockAndNotify(p.assign(a))
	return true
}

// high is the high watermark as far as it is known here. p.mu is held. A partition begins to lead with the one that it had as a
// follower, not with the highest that it has ever had: an unclean election may have cut the log below that.
func (p *Partition) high() kafkaproto.Offset {
	switch {
	case p.leading:
		return p.leader.HighWatermark()
	case p.follows != nil && p.follows.started:
		return p.follows.f.HighWatermark()
	default:
		return p.remembered
	}
}

// leave ends leading or following. It returns what this replica followed, which the caller stops after releasing the locks. role and mu are
// held.
func (p *Partition) leave() *following {
	p.remembered = p.high()
	p.Gate.reset()
	old := p.follows
	p.leading, p.insync, p.follows = false, nil, nil
	return old
}

// retire ends leading and following, because another node leads, the topic was deleted, or the directory has failed. Requests that wait are
// answered with why.
func (p *Partition) retire(why error, leader leaderHint) { p.become(why, leader, nil) }

// become ends leading or following, and then follows f if that is not nil.
func (p *Partition) become(why error, leader leaderHint, f *following) {
	p.role.Lock()
	p.mu.Lock()
	old := p.leave()
	p.unavailable, p.metadataLeader, p.follows = why, leader, f
	n := p.collect(true, true)
	p.mu.Unlock()
	p.role.Unlock()
	old.stop()
	n.notify()
	p.dropUnverified(why)
	p.carry(0, 0)
}

// configure applies new settings of the topic. It may come before or after the log's, and those of other replicas.
func (p *Partition) configure(t *topic) {
	old := p.topic.Swap(t)
	policyChanged := old.rules.Durable != t.rules.Durable
	if policyChanged {
		p.logMoved() // a leader must notice a failed engine before unsynced records count
	}
	p.mu.Lock()
	if f := p.follows; policyChanged && f != nil && f.lane != nil {
		f.lane.push(f) // its report depends on the policy
	}
	moved := p.unavailable == nil && p.leader.Configure(t.rules)
	if old.delay != t.delay {
		p.Gate.reset()
		moved = true
	}
	n := p.collect(moved, policyChanged) // relaxed followers must learn that syncs are required
	p.mu.Unlock()
	n.notify()
	p.carry(0, 0)
}

// logMoved is the engine's callback: a position or the start of the log has moved, or the engine has failed.
func (p *Partition) logMoved() {
	positions, start := p.log().Positions()
	failed := p.Dir().Failed()
	queued := kafkaproto.Offset(positions.Queued)
	if planted.Is(planted.LeaderCountsQueued) {
		positions.InFile = kafkaproto.InFileOffset(queued)
	}
	p.mu.Lock()
	moved, grown := false, queued > p.written
	p.written = queued
	if p.move != nil {
		signalOne(p.move.moved)
	}
	if p.follows != nil {
		p.follows.moved(positions)
	}
	if p.flushing != nil {
		p.flushing.flushedTo(kafkaproto.Offset(positions.Durable), p.manager.now(), &p.flushing)
	}
	if p.unavailable == nil {
		if failed != nil {
			p.unavailable, moved = failed, true
		} else {
			moved = p.leader.ReportPositions(p.manager.nodeID, positions)
		}
	}
	cut := start > p.start
	if cut {
		p.start = start
	}
	n := p.collect(moved || cut, grown || cut || failed != nil)
	p.mu.Unlock()
	n.notify()
}

// notifications are the calls that a change of the partition causes. notify makes them when no lock is held.
type notifications struct {
	p        *Partition
	moved    bool
	high     kafkaproto.Offset
	answered ackChain
	wake     []*Waiter
}

// collect removes the appends that can be answered from their queues, and collects the waiters to fire: those of consumers if moved is
// set, those of followers if grown is set (new bytes, another start or leader). p.mu is held.
func (p *Partition) collect(moved, grown bool) notifications {
	n := notifications{p: p, moved: moved, high: p.high(), answered: p.takeAnswered()}
	if moved || grown && p.replicas > 0 {
		n.wake = p.disarmWaiters(moved, grown)
	}
	return n
}

// notify answers the appends and fires the waiters. The caller holds no lock.
func (n notifications) notify() {
	if n.moved {
		n.p.log().NoteHighWatermark(n.high)
	}
	n.answered.finish()
	for _, w := range n.wake {
		w.fire()
	}
}

// unlockAndNotify releases p.mu, then answers the appends and fires the waiters. The caller holds no other lock.
func (p *Partition) unlockAndNotify(moved bool) {
	n := p.collect(moved, false)
	p.mu.Unlock()
	n.notify()
}

// snapshot is the state of a partition at the moment of a request.
type snapshot struct {
	err            error
	metadataLeader leaderHint
	high           kafkaproto.Offset
	caughtUp       bool
	suspended      bool // another leader may have committed more (authority.go)
}

// snapshot returns the state for a request that names a leader epoch (-1: none). err is set if the request can't be served.
func (p *Partition) snapshot(asked kafkaproto.LeaderEpoch) snapshot {
	p.mu.Lock()
	v := snapshot{err: p.unavailable, metadataLeader: p.metadataLeader, high: p.high(), caughtUp: p.leader.CaughtUp()}
	v.suspended = p.manager.authority.suspended(p)
	p.mu.Unlock()
	if v.err == nil {
		v.err = replication.CheckEpoch(asked, v.metadataLeader.epoch)
	}
	return v
}

// storageError is KAFKA_STORAGE_ERROR with its cause.
func storageError(cause error) error {
	return kafkaproto.ErrKafkaStorageError.With("%w", cause)
}
