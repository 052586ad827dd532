package partition

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore/diskless"
	"github.com/streambus/streambus/partition/internal/ackclaim"
	"github.com/streambus/streambus/partition/internal/cleanup"
	"github.com/streambus/streambus/partition/replication"
)

// Partition is this node's replica of a partition. It is a leader (becomeLeader), a follower (becomeFollower), or
// neither (stopServing).
//
// README.md has the order of all locks. These are acquired in this order, and none is held while a caller's callback runs:
//
//  1. verifications.mu makes the check of a transaction atomic with the append that relies on it.
//  2. roleMu is like Kafka's leaderIsrUpdateLock. An append holds it for reading until the log has accepted the
//     records. A change of role or leader epoch holds it for writing, so no record is appended under an old epoch. An
//     append that holds it may wait for the storage engine (backpressure), so nothing that the engine waits for may
//     acquire it.
//  3. mu guards all fields below it, and is held only briefly. The engine's writer and syncer acquire it in
//     onLogUpdate, so the engine must not be called while it is held.
type Partition struct {
	id       kafkaproto.TopicPartition
	manager  *Manager
	location atomic.Pointer[logLocation]
	topic    atomic.Pointer[topicSettings]
	tiering  atomic.Pointer[tiering] // nil unless this node leads a tiered partition
	// mayLackTombstones is set if the log may have lost markers or tombstones, and has not been in sync since
	// (rollback.go).
	mayLackTombstones atomic.Bool
	unvalidated       atomic.Bool // this leader epoch has sampled, mirrored or adopted batches; set under roleMu before they are appended

	uploads         atomic.Int32 // appends that wait for a WAL object
	references      diskless.ReferenceSearch
	foundReferences atomic.Bool // the result of the last search for stray references
	verifications   verifications
	Work            WorkGate      // delays a planned change of the leader (handover_work.go)
	Gate            DeliveryGate  // withholds records from consumers until delivery.delay.ms has passed (delay.go)
	Holds           cleanup.Holds // delay the removal of records
	fetches         fetchPositions
	packing         packingState

	roleMu sync.RWMutex

	mu             sync.Mutex
	unavailable    error // the error for requests that need the leader; nil while this node leads
	metadataLeader leaderHint
	leader         replication.Leader
	leading        bool           // the metadata names this node as the leader, even if the directory has failed
	isrState       *isrState      // nil unless this node leads and there are other replicas
	follower       *followerState // nil unless this replica follows another node
	move           *move          // nil unless the log is being moved to another directory
	// lastHighWatermark is the last known high watermark. It applies while this node neither leads nor follows.
	lastHighWatermark kafkaproto.Offset
	writtenEnd        kafkaproto.Offset // the log's written position, as last reported
	logStart          kafkaproto.Offset // the log start offset, as last reported
	acks              [2]ackQueue       // waiting appends: acks=1, acks=all
	waiters           waiterList
	writeFailures     uint32            // counts the appends that the log accepted but could not write
	appending         int32             // the producers' appends between admitLocked in appendToLog and endAppend
	acknowledged      kafkaproto.Offset // no record from here on has been acknowledged with acks=1
	replicatedAt      time.Duration     // the last such acknowledgement at which all earlier ones were committed
	claim             ackclaim.State    // see ack_claims.go
	handover          *handoverState    // nil unless the leadership is being handed over
	held              completionList    // see admission.go
	flushing          *flushWaiter      // nil unless an append is traced; see AppendTimes
	nextDeadline      time.Duration     // when expireOverdue is next due; 0 if it is not scheduled
}

// leaderHint is the leader and the leader epoch according to the metadata.
type leaderHint struct {
	id    int32
	epoch kafkaproto.LeaderEpoch
}

// ID returns the topic ID and the partition index.
func (p *Partition) ID() kafkaproto.TopicPartition { return p.id }

// TopicName returns the name of the partition's topic.
func (p *Partition) TopicName() string { return p.topic.Load().name }

// Epoch returns the leader epoch. The error is nil if this node leads the partition, and otherwise the reason that it
// does not.
func (p *Partition) Epoch() (kafkaproto.LeaderEpoch, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.metadataLeader.epoch, p.unavailable
}

// errNotLeader is the error of a replica that is not the leader.
var errNotLeader error = kafkaproto.ErrNotLeaderOrFollower

// becomeLeader makes this replica the leader, like Kafka's Partition.makeLeader. If it already leads in that epoch,
// only the replicas and the ISR change. Otherwise:
//
//  1. It acquires roleMu for writing, which waits for the appends and truncations of the previous role and blocks new
//     ones.
//  2. It records in the log that the new epoch starts at the log end offset (beginEpoch). The log is not truncated:
//     records above the known high watermark may have been committed by the previous leader, because a follower learns
//     of the high watermark one fetch later.
//  3. It starts replication.Leader with the last known high watermark, and with unknown positions for all followers.
//  4. It releases the locks, stops fetching from the previous leader, and wakes all waiters.
//
// For example, a follower has the log end offset 100 and the high watermark 90 when it is elected in epoch 5. Epoch 5
// starts at offset 100, and appends are accepted immediately. Consumers see offsets 90 to 99 once every member of the
// ISR has fetched in epoch 5 and reported them. Until then, ListOffsets for the latest offset fails
// (replication.Leader.CaughtUp). A follower that had reached 105 in epoch 4 learns that this epoch ended at 100, and
// truncates.
func (p *Partition) becomeLeader(a replication.Decided) {
	if p.updateAssignment(a) {
		return
	}
	self := p.manager.nodeID
	p.roleMu.Lock()
	hold := p.storeWait(a.Assignment)
	ends := p.beginEpoch(a.Epoch, hold != notHeld)
	positions, _ := p.log().Positions()
	failed := p.Dir().Failed()
	p.mu.Lock()
	known := p.highWatermark()
	if !p.leading {
		p.acknowledged = ends.Next // by an earlier leader
	}
	old := p.clearRole()
	p.unvalidated.Store(false)
	p.startISR(a)
	p.leader, p.leading, p.writtenEnd = replication.Lead(replication.Start{
		Self: self, Assignment: a.Assignment, Rules: p.topic.Load().rules,
		Positions: positions, Next: ends.Next,
		LogStart: ends.Start, KnownHighWatermark: known, Held: hold != notHeld,
	}), true, ends.Written
	p.unavailable = failed
	p.metadataLeader, p.logStart = leaderHint{self, a.Epoch}, ends.Start
	if p.claim.Lead(a.Epoch) {
		p.manager.claims.add(p)
	}
	n := p.collectNotifications(true, true)
	p.mu.Unlock()
	p.roleMu.Unlock()
	old.stop()
	n.notify()
	p.onLogUpdate() // the previous role may have received a change of the positions since they were read
	p.updateTiering(hold)
	if hole, corrupt := p.log().FirstHole(); corrupt { // the engine may have found it before this replica existed
		p.manager.corruption.add(p, hole)
	}
}

// updateAssignment applies a change of the replicas or the ISR if this node already leads in that epoch, and otherwise
// returns false. It does not acquire roleMu, so appends that wait for the storage engine cannot delay it.
func (p *Partition) updateAssignment(a replication.Decided) bool {
	p.mu.Lock()
	if p.unavailable != nil || p.leader.Epoch() != a.Epoch {
		p.mu.Unlock()
		return false
	}
	p.unlockAndNotify(p.applyDecision(a))
	return true
}

// highWatermark returns the high watermark that this replica knows in its current role. A new leader starts with the
// value that it had as a follower, and not with the highest that it has ever seen, because an unclean election may have
// truncated the log below that. p.mu is held.
func (p *Partition) highWatermark() kafkaproto.Offset {
	switch {
	case p.leading:
		return p.leader.HighWatermark()
	case p.follower != nil && p.follower.started:
		return p.follower.machine.HighWatermark()
	default:
		return p.lastHighWatermark
	}
}

// clearRole ends the current role, and saves the high watermark for the next one. It returns the previous follower
// state, if any, which the caller must stop after releasing the locks. roleMu and mu are held.
func (p *Partition) clearRole() *followerState {
	p.lastHighWatermark = p.highWatermark()
	p.Gate.reset()
	p.claim.EndRole(p.claimView())
	old := p.follower
	p.leading, p.isrState, p.follower = false, nil, nil
	return old
}

// stopServing makes the replica neither leader nor follower, for example because the partition has no leader, the topic
// was deleted, or the directory has failed. Waiting requests fail with reason.
func (p *Partition) stopServing(reason error, leader leaderHint) { p.stepDown(reason, leader, nil) }

// stepDown ends the current role, and installs f as the follower state if it is not nil. Waiting appends, and batches
// that wait for a transaction verification, fail with reason. The records of the waiting appends stay in the log, and
// the new leader's log determines whether they survive.
func (p *Partition) stepDown(reason error, leader leaderHint, f *followerState) {
	p.roleMu.Lock()
	p.mu.Lock()
	old := p.clearRole()
	p.unavailable, p.metadataLeader, p.follower = reason, leader, f
	n := p.collectNotifications(true, true)
	p.mu.Unlock()
	p.roleMu.Unlock()
	old.stop()
	n.notify()
	p.verifications.rejectAll(reason)
	p.updateTiering(notHeld) // stops uploading
}

// configure applies new topic settings. The log and the other replicas may apply them earlier or later.
func (p *Partition) configure(t *topicSettings) {
	old := p.topic.Swap(t)
	policyChanged := old.rules.Durable != t.rules.Durable
	if policyChanged {
		p.onLogUpdate() // a leader must notice a failed engine before unsynced records count
	}
	p.mu.Lock()
	if f := p.follower; policyChanged && f != nil && f.fetcher != nil {
		f.fetcher.push(f) // its report depends on the policy
	}
	highChanged := p.unavailable == nil && p.leader.Configure(t.rules)
	if old.delay != t.delay {
		p.Gate.reset()
		highChanged = true
	}
	n := p.collectNotifications(highChanged, policyChanged) // followers may have to start syncing (follower_report.go)
	p.mu.Unlock()
	n.notify()
	p.updateTiering(notHeld)
}

// onLogUpdate is the storage engine's callback for a change of the log's positions or its start offset, and for a failure
// of the engine. On a leader, it reports the leader's own positions, which may advance the high watermark and complete
// appends, and it wakes the fetches of followers. On a follower, it wakes the fetcher if a report is due.
func (p *Partition) onLogUpdate() {
	positions, start := p.log().Positions()
	failed := p.Dir().Failed()
	written := kafkaproto.Offset(positions.Queued)
	if planted.Is(planted.LeaderCountsQueued) {
		positions.InFile = kafkaproto.InFileOffset(written)
	}
	p.mu.Lock()
	highChanged, logChanged := false, written > p.writtenEnd
	p.writtenEnd = written
	if p.move != nil {
		signalOne(p.move.moved)
	}
	if p.follower != nil {
		p.follower.onLogUpdate(positions)
	}
	if p.flushing != nil {
		p.flushing.flushedTo(kafkaproto.Offset(positions.Durable), p.manager.now(), &p.flushing)
	}
	if p.unavailable == nil {
		if failed != nil {
			p.unavailable, highChanged = failed, true
		} else {
			p.leader.SetTime(p.manager.now)
			highChanged = p.leader.ReportPositions(p.manager.nodeID, positions)
			if s := p.isrState; s != nil {
				if logChanged {
					s.noteWrite()
				}
				s.maybeProposeProtectors()
			}
		}
	}
	startMoved := start > p.logStart
	if startMoved {
		p.logStart = start
	}
	n := p.collectNotifications(highChanged || startMoved, logChanged || startMoved || failed != nil)
	p.mu.Unlock()
	n.notify()
}

// notifications holds the callbacks that a change of the partition has made due. They are collected under p.mu, and
// notify runs them after it is released.
type notifications struct {
	p           *Partition
	highChanged bool
	sync        bool // the log defers its syncs, but the leader waits for one
	high        kafkaproto.Offset
	completed   completionList
	wake        []*Waiter
}

// collectNotifications removes the appends that can complete from their queues, and collects the waiters to fire.
// highChanged selects the waiters for the high watermark, which are mostly consumers. logChanged selects the fetches of
// followers, which wait for new records, a new log start offset or a new leader. p.mu is held.
func (p *Partition) collectNotifications(highChanged, logChanged bool) notifications {
	n := notifications{p: p, highChanged: highChanged, high: p.highWatermark(), completed: p.takeCompleted()}
	n.sync = p.unavailable == nil && p.leader.TakeSyncRequest()
	logChanged = logChanged || n.sync // the followers must sync too
	if highChanged || logChanged && p.waiters.replicas > 0 {
		n.wake = p.waiters.disarm(highChanged, logChanged)
	}
	return n
}

// notify passes the high watermark to the log, completes the appends, and fires the waiters. The caller holds no lock.
func (n notifications) notify() {
	if n.sync {
		n.p.log().RequestSync()
	}
	if n.highChanged {
		n.p.log().NoteHighWatermark(n.high)
	}
	n.completed.completeAll()
	for _, w := range n.wake {
		w.fire()
	}
}

// unlockAndNotify releases p.mu, completes the appends that are ready and, if highChanged is set, fires the waiters for
// the high watermark. The caller holds no other lock.
func (p *Partition) unlockAndNotify(highChanged bool) {
	n := p.collectNotifications(highChanged, false)
	p.mu.Unlock()
	n.notify()
}

// snapshot is the state of a partition at the time of a request.
type snapshot struct {
	err            error
	metadataLeader leaderHint
	high           kafkaproto.Offset
	caughtUp       bool
	lacksAuthority bool // the leader lacks authority, so another one may have committed more (authority.go)
}

// snapshot returns the state for a request with the given leader epoch (-1 to skip the check). Its err is set if this
// node cannot serve the request as the leader.
func (p *Partition) snapshot(requestEpoch kafkaproto.LeaderEpoch) snapshot {
	p.mu.Lock()
	v := snapshot{err: p.unavailable, metadataLeader: p.metadataLeader, high: p.highWatermark(), caughtUp: p.leader.CaughtUp()}
	v.lacksAuthority = p.manager.authority.lacksAuthority(p)
	p.mu.Unlock()
	if v.err == nil {
		v.err = replication.CheckEpoch(requestEpoch, v.metadataLeader.epoch)
	}
	return v
}

// storageError wraps cause in KAFKA_STORAGE_ERROR.
func storageError(cause error) error {
	return kafkaproto.ErrKafkaStorageError.With("%w", cause)
}

// beginEpoch records the start offset of a new leader epoch in the log, and returns the log's offsets. For a promoted
// mirror, it also aborts the copied transactions that are still open, unless the leader is held (store_wait.go). roleMu is held for
// writing.
func (p *Partition) beginEpoch(epoch kafkaproto.LeaderEpoch, held bool) log.Ends {
	t, ends := p.topic.Load(), p.log().Ends()
	if latest, _ := p.log().LatestEpoch(); latest < epoch && !t.mirror {
		p.log().AssignEpoch(epoch, ends.Next)
	}
	if t.promotedAt == 0 || held {
		return ends
	}
	p.abortCopied(epoch, t.promotedAt)
	return p.log().Ends()
}
