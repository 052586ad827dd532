package partition

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/planted"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition/replication"
)

// followerState is the state of a follower replica in one leader epoch. Each epoch gets a new followerState. Work that
// was started for an old one detects that it is no longer p.follower (isCurrent), and stops.
type followerState struct {
	p              *Partition
	metadataLeader leaderHint
	fetcher        *fetcher    // guarded by Partition.mu
	inISR          atomic.Bool // according to the metadata; selects the fetcher
	claimed        atomic.Bool // the replica's claim is not closed yet (ack_claims.go); changes under Partition.mu
	relies         atomic.Bool // on the ISR to protect unsynced records (adaptive.go); changes under Partition.mu

	// machine decides what to fetch and where to truncate. Only the fetcher drives it, but other goroutines read its
	// high watermark, so Partition.mu guards it.
	machine  replication.Follower
	started  bool           // machine is initialized; see start
	download *stateDownload // nil if there is none; guarded by Partition.mu
	// consumedAt is Manager.elapsed at the last read by a consumer, or 0 if this replica has no consumers (nearest.go).
	consumedAt time.Duration
	// reported is the report in the last request. syncRequired is set while the leader's responses require syncs
	// (follower_report.go). Only the goroutine that holds fetchCycle.mu writes them, so it may read them without
	// Partition.mu.
	reported     kafkaproto.FollowerReport
	syncRequired bool

	queued           bool         // in fetcher.todo; guarded by fetcher.mu
	writingTieredEnd atomic.Bool  // see noteTieredEnd
	leaderTieredEnd  atomic.Int64 // see noteTieredEnd

	// fetchCycle.mu guards the remaining fields.
	sent           replication.Fetch // the last fetch
	sentInRequest  int64             // the first request with the values of sent; responses to earlier ones are ignored
	inSession      bool              // the partition is in the leader's fetch session
	corruptAt      kafkaproto.Offset // where the leader sent a corrupt batch, until a request has reported it; else -1
	dirty          bool              // in fetchCycle.dirty
	throttledUntil time.Time
}

// becomeFollower makes this replica a follower of the given leader, like Kafka's Partition.makeFollower. Without peers,
// or without a leader, the replica only stops serving.
//
// If the leader and its epoch are unchanged, only the ISR membership is updated. Otherwise:
//
//  1. stepDown ends the previous role, and fails the waiting appends with NOT_LEADER_OR_FOLLOWER.
//  2. A fetcher receives the partition, and initializes it once the log has no appends outstanding
//     (followerState.start).
//  3. The first fetch carries the log end offset and the epoch of the last record. If the leader responds that the logs
//     diverge, the follower truncates (following_truncate.go). It does not truncate in advance: see
//     replication.Follower.
func (p *Partition) becomeFollower(leader leaderHint, inISR bool) {
	m := p.manager
	if m.peers == nil || leader.id == controller.NoLeader {
		p.stopServing(errNotLeader, leader)
		return
	}
	p.mu.Lock()
	same := p.follower != nil && p.follower.metadataLeader == leader
	if f := p.follower; same && f.inISR.Swap(inISR) != inISR && f.fetcher != nil {
		f.fetcher.push(f) // the fetcher hands it over to the right one
	}
	p.mu.Unlock()
	if same {
		return
	}
	f := &followerState{p: p, metadataLeader: leader, corruptAt: kafkaproto.NoOffset}
	f.inISR.Store(inISR)
	p.stepDown(errNotLeader, leader, f)
	f.beginVerification()
	m.fetchers.add(f)
}

// stop removes the partition from its fetcher. The caller may hold roleMu, but no other lock. f may be nil.
func (f *followerState) stop() {
	if f == nil {
		return
	}
	f.p.manager.fetchers.remove(f)
	f.p.mu.Lock()
	defer f.p.mu.Unlock()
	if f.download != nil {
		f.download.cancel()
	}
}

// onLogUpdate is called when the positions of the log have changed. They may already be stale, so they serve only to
// wake the fetcher, and nextFetch reads them again. p.mu is held.
func (f *followerState) onLogUpdate(positions kafkaproto.Positions) {
	if f.fetcher == nil {
		return // fetcherManager.add is still in progress, and will queue the partition
	}
	signalOne(f.fetcher.logUpdated)
	if !f.started || f.reportIsDue(positions.Durable) {
		f.fetcher.push(f)
	}
}

// nextFetch returns the values of the next fetch, and the report of the log's current positions. The caller holds
// fetchCycle.mu, so this fetcher cannot truncate the log meanwhile.
func (f *followerState) nextFetch(now time.Time) (next replication.Fetch, report kafkaproto.FollowerReport, ok bool) {
	positions, _ := f.p.log().Positions()
	f.p.mu.Lock()
	defer f.p.mu.Unlock()
	if f.p.follower != f {
		return next, report, false // the positions may cover the next leader's records
	}
	f.reported.Durable = min(f.reported.Durable, positions.Durable) // after a truncation
	f.machine.Flushed(kafkaproto.Offset(positions.Durable))
	next, ok = f.machine.Next(now)
	return next, f.reportFor(next, positions.InFile), ok && !f.download.running()
}

// start initializes f.machine from the log. It returns false if that is not possible yet, in which case a later event
// queues the partition again. The log must first finish the appends that it accepted in the previous role, or the fetch
// offset would be wrong.
//
// If the log is corrupt, start truncates it at the first corrupt record, so that the remainder is fetched again. That
// must wait until the replica has left the ISR and ELR, whose members must have all committed records. It leaves
// when its broker registers, or through controller.ReplicasCorrupted. The leader must also forget the positions from
// before the truncation: the first way gives the broker a new epoch (replication.Leader.Forget), and the second begins
// a new leader epoch.
func (f *followerState) start() bool {
	p := f.p
	ends := p.log().Ends()
	if ends.Next != ends.Written {
		return false // onLogUpdate queues the partition again
	}
	if hole, truncated, ok := p.manager.corruption.firstCorrupt(p); ok {
		if p.manager.eligible(p.id) {
			p.manager.corruption.add(p, hole) // the controller will begin a new leader epoch
			return false
		}
		if part, ok := p.manager.image.Load().Partition(p.id); ok && slices.Contains(part.Protectors, p.manager.nodeID) {
			p.manager.env.Clock.AfterFunc(retryAfter, p.onLogUpdate) // until the leader drops it, only it may have synced the last records
			return false
		}
		truncation, err := f.planTruncation(hole)
		if err != nil {
			f.reportError(err)
			p.manager.env.Clock.AfterFunc(retryAfter, p.onLogUpdate) // by then, a read error has cleared or become a hole
			return false
		}
		p.mu.Lock()
		p.lastHighWatermark = min(p.lastHighWatermark, hole)
		p.mu.Unlock()
		if err := f.mutateLog(func() error { return p.truncate(truncation) }); err != nil {
			f.reportError(err)
			if errors.Is(err, log.ErrFull) { // otherwise the directory has failed, or a new leader epoch has begun
				p.manager.env.Clock.AfterFunc(retryAfter, p.onLogUpdate)
			}
			return false
		}
		if truncation.FirstReopened() < hole {
			p.mayLackTombstones.Store(true) // a transaction was reopened, and the leader may have compacted its marker away
		}
		truncated()
	}
	local := p.localLog()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.follower != f {
		return false
	}
	maxBackoff := p.manager.replica.backoff
	f.machine = replication.Follow(f.metadataLeader.id, f.metadataLeader.epoch, local, p.lastHighWatermark, replication.Backoff{Min: min(minBackoff, maxBackoff), Max: maxBackoff})
	f.started = true
	return true
}

// minBackoff is the first backoff after a fetch error. It is short, because a new leader often has not yet learned of
// its election.
const minBackoff = 20 * time.Millisecond

// localLog describes the log for replication.Follower. No other goroutine modifies the log meanwhile.
func (p *Partition) localLog() replication.LocalLog {
	ends := p.log().Ends()
	if planted.Is(planted.FollowerReportsEarly) {
		ends.Written, ends.Flushed = ends.Next, ends.Next
	}
	return replication.LocalLog{
		Ends:  replication.Ends{Written: ends.Written, Flushed: min(ends.Flushed, ends.Written)},
		Start: ends.Start, LastEpoch: p.log().LastRecordEpoch(),
	}
}

// isCurrent reports whether f is still the partition's follower state. The result stays valid while the caller holds
// roleMu for reading.
func (f *followerState) isCurrent() bool {
	f.p.mu.Lock()
	defer f.p.mu.Unlock()
	return f.p.follower == f
}

// update calls change on f.machine under p.mu, unless f is no longer current. If the high watermark has changed, it
// notifies the log and the waiting consumers.
func (f *followerState) update(change func(*replication.Follower)) {
	p := f.p
	p.mu.Lock()
	if p.follower != f {
		p.mu.Unlock()
		return
	}
	before := f.machine.HighWatermark()
	change(&f.machine)
	high := f.machine.HighWatermark()
	n := notifications{p: p, highChanged: high != before, high: high}
	if n.highChanged && f.consumedAt != 0 {
		n.wake = p.waiters.disarm(true, false)
	}
	p.mu.Unlock()
	n.notify()
}

// reportError reports an error after which the follower retries.
func (f *followerState) reportError(err error) {
	attrs := append(f.p.logAttrs(), "topic_id", f.p.id.Topic, "leader", f.metadataLeader.id, "leader_epoch", f.metadataLeader.epoch)
	f.p.manager.reportRetry("replica_fetch", err, attrs...)
}

// backOff reports an error, delays the next fetch, and reloads the offsets of the log.
func (f *followerState) backOff(now time.Time, err error) {
	f.reportError(err)
	local := f.p.localLog()
	f.update(func(r *replication.Follower) {
		r.Failed(now)
		r.Restored(local)
	})
}

// append appends fetched records to the log. If err is nil, written is called once. If inlineLog is not nil, the caller
// must write the records inline (Log.WriteInline). delay is log.Appended.Delay: sleeping here would hold up all partitions of the
// fetcher, including those of the internal topics.
func (f *followerState) append(records []byte, writeInline bool, written func(error)) (inlineLog *log.Log, delay time.Duration, err error) {
	p := f.p
	p.roleMu.RLock()
	defer p.roleMu.RUnlock()
	if !f.isCurrent() {
		return nil, 0, errEpochChanged
	}
	l := p.log()
	appended, err := l.Append(log.Append{
		Data: records, Follower: true, Origin: log.OriginReplication, Priority: true, Postponable: true, Inline: writeInline, Done: written,
	})
	if writeInline && err == nil {
		inlineLog = l
	}
	return inlineLog, appended.Delay, err
}

// errEpochChanged aborts work that was started for a leader epoch or a role that has ended. It is not reported to the
// operator.
var errEpochChanged = errors.New("the leader epoch has changed")

// advanceLogStart advances the log start offset to the leader's, but not beyond the high watermark. Local retention may
// already have advanced it. The next fetch must report it in either case, because DeleteRecords waits for that.
func (f *followerState) advanceLogStart() error {
	p := f.p
	var to kafkaproto.Offset
	p.mu.Lock()
	if p.follower == f {
		to = f.machine.LogStart()
	}
	p.mu.Unlock()
	if to <= min(f.sent.LogStart, p.log().Ends().Start) {
		return nil
	}
	if err := f.mutateLog(func() error { return p.log().FollowStart(to) }); err != nil {
		return err
	}
	local := p.localLog()
	f.update(func(r *replication.Follower) { r.Restored(local) })
	return nil
}

// dropUnverifiableLog empties the log if the leader could not check it for divergence. That is the case if all of the
// following hold:
//
//   - The log ends exactly at the leader's log start offset. The leader has no epochs below that offset to compare
//     with. A shorter log gets OFFSET_OUT_OF_RANGE, and a longer one is checked normally.
//   - The log has a last record.
//   - That record belongs to an earlier epoch. One of the current epoch came from this leader.
//
// Such records may end inside the leader's first batch, or leave a transaction open that the leader has ended.
func (f *followerState) dropUnverifiableLog(leaderStart kafkaproto.Offset) error {
	if leaderStart != f.sent.Offset || f.sent.LastEpoch < 0 || f.sent.LastEpoch == f.sent.CurrentEpoch {
		return nil
	}
	return f.mutateLog(func() error {
		if err := f.p.log().AdvanceStart(leaderStart); err != nil {
			return err
		}
		f.p.log().RepairOnce() // closes the transactions that the removed records have left open
		return nil
	})
}

// mutateLog calls do, which modifies the log, while preventing a change of role. It returns errEpochChanged if f is no
// longer current.
func (f *followerState) mutateLog(do func() error) error {
	f.p.roleMu.RLock()
	defer f.p.roleMu.RUnlock()
	if !f.isCurrent() {
		return errEpochChanged
	}
	return do()
}

// replaceLog deletes the log and creates an empty one that starts at the given offset. Truncation cannot do that,
// because a log start offset never decreases. It also replaces the *Partition.
func (m *Manager) replaceLog(f *followerState, at kafkaproto.Offset) {
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	h := m.topics[f.p.id.Topic]
	n := f.p.id.Partition
	if m.closed || h == nil || int(n) >= len(h.partitions) || h.partitions[n] != f.p || !f.isCurrent() {
		return
	}
	f.p.stopServing(errNotLeader, f.metadataLeader)
	f.p.log().SetListener(nil)
	ids := []kafkaproto.TopicPartition{f.p.id}
	if err := m.endMove(f.p); err != nil && m.events.Offline != nil {
		m.events.Offline(ids, err)
	}
	d := f.p.Dir()
	err := d.Engine.DeleteLogs(ids...)
	replaced := &hostedTopic{settings: h.settings, partitions: append([]*Partition(nil), h.partitions...)}
	replaced.partitions[n] = nil
	s := newApplyStep(m, m.image.Load(), controller.Changes{})
	s.changed[f.p.id.Topic], s.newLogs[f.p.id] = replaced, true
	if err == nil {
		s.requestOpen(missingLog{f.p.id, replaced})
		s.open()
		if p := replaced.partitions[n]; p != nil && at > 0 {
			err = p.log().AdvanceStart(at)
		}
	}
	if err != nil {
		s.emitOffline(ids, err)
		m.openLater(f.p.id, d)
	}
	if t, ok := m.image.Load().TopicByID(f.p.id.Topic); ok {
		s.topics = append(s.topics, t)
	}
	s.publish()
	s.assignRoles()
}
