package broker

import (
	"errors"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

// fetch is one Fetch request in progress. It is also the counterpart of Kafka's DelayedFetch.
//
//  1. respondOrWait reads all partitions on the connection's reader goroutine. A read only locates the records as
//     spans, so it is cheap to repeat. If the result is enough (see readAll), the fetch completes immediately.
//  2. Otherwise the fetch releases its reads, registers a waiter with each partition, and starts a timer. The handler
//     returns, and no goroutine is left waiting.
//  3. When a partition changes, the waiter schedules readAgain as a task. That repeats the reads, and completes the
//     fetch if they are now enough.
//  4. forceComplete ends the wait with whatever is available: after max.wait.ms, when the connection ends, or when the
//     session's next fetch arrives.
//
// These events can race. mu serializes them, and the completed flag ensures that only one of them responds.
type fetch struct {
	s                  *Server
	r                  *request
	version            int16
	replica            int32 // negative for consumers
	brokerEpoch        int64 // the follower's broker epoch; -1 if the request has none
	readCommitted      bool
	undelayed          bool // see kafkaproto.TagUndelayed
	anyReplica         bool // a follower may serve this consumer; for this and near, see partition.ReadRequest
	near               func(int32) bool
	wantsHighWatermark bool  // the follower also waits for a high watermark to advance
	reportOnly         bool  // the fetch only reports the follower's positions, and gets no records; see kafkaproto.TagPipelined
	idleFollower       bool  // see kafkaproto.TagIdle
	memberKey          int64 // 0 for a follower
	minBytes           int
	maxBytes           int
	maxWait            time.Duration
	session            *fetchSession
	full               bool // a full fetch, whose response lists every partition
	cacheSession       bool // the client requested a new session, which is cached when the response is built

	mu        sync.Mutex // held while partitions are read; guards the session's partitions and the fields below
	hasRead   bool       // readAll has run once
	copies    bool       // a partition is diskless, so reading it copies its records
	measuring bool       // see mayComplete
	completed bool
	image     *controller.Image // from readAll until its results are sent or released, so that a waiting fetch keeps no old metadata
	waiter    *partition.Waiter
	waiting   []*partition.Partition
	timer     env.Timer
	dueAt     time.Time // the end of maxWait, if holdIfIdle has postponed the timer
}

// respondOrWait completes the fetch immediately, or turns it into a delayed fetch. The caller holds mu.
func (f *fetch) respondOrWait() {
	if f.replica >= 0 {
		f.r.conn.reserveInline() // the follower's position may advance the high watermark, and so complete Produce requests
	}
	enough := f.readAll()
	f.cancelInlineForDisk()
	if enough || f.maxWait <= 0 || f.reportOnly || f.full && f.session.first == nil {
		f.finish(false)
		return
	}
	f.releaseReads()
	if !f.r.beginWait(f.forceComplete) {
		// The connection is draining or closed.
		f.readAll()
		f.finish(false)
		return
	}
	f.waiter = f.newWaiter()
	f.session.waits++
	f.session.parking.setWake(f.waiter)
	f.timer = f.s.env.Clock.AfterFunc(f.maxWait, f.forceComplete)
	// This readAll registers the waiter with each partition before reading it. It also finds records that arrived after
	// the first readAll, for which the waiter will not fire.
	if f.readAll() {
		f.cancelInlineForDisk()
		f.finish(false)
		return
	}
	if f.idleFollower {
		f.holdIfIdle()
	}
	f.releaseReads()
}

// waitsForDisk reports whether respond may wait for the disk.
func (f *fetch) waitsForDisk() bool {
	for p := f.session.first; p != nil; p = p.next {
		if p.result.WaitsForDisk() {
			return true
		}
	}
	return false
}

// cancelInlineForDisk keeps the responses to producers from waiting behind the reads of a follower that lags.
func (f *fetch) cancelInlineForDisk() {
	if f.replica >= 0 && f.waitsForDisk() {
		f.r.conn.cancelInline()
	}
}

// holdIfIdle postpones the timer of a follower's fetch if only the waiter can announce anything that the follower needs.
// partition/fetch_idle.go explains why that delays nothing. It follows the readAll that has registered the waiter.
func (f *fetch) holdIfIdle() {
	if deferred := &f.session.parking.deferred; len(deferred[0])+len(deferred[1]) > 0 {
		return // a parked partition has an offset to send, or records that are not committed
	}
	for p := f.session.first; p != nil; p = p.next {
		if r := &p.result; !p.idle(false) || r.HighWatermark < p.offset {
			return
		}
	}
	if wait := f.s.partitions.IdleFetchWait(f.session.followerSession); wait > f.maxWait {
		f.dueAt = f.s.env.Clock.Now().Add(f.maxWait)
		f.timer.Reset(wait)
	}
}

// newWaiter returns a waiter for the events that matter to this client. A consumer waits for the high watermark. A
// follower waits for new records in the log, and also for the high watermark if it serves consumers.
func (f *fetch) newWaiter() *partition.Waiter {
	if f.wantsHighWatermark {
		return partition.NewServingReplicaWaiter(f.partitionChanged)
	}
	if f.replica >= 0 {
		return partition.NewReplicaWaiter(f.partitionChanged)
	}
	return partition.NewWaiter(f.partitionChanged)
}

// partitionChanged is the waiter's callback. It may run on a storage engine goroutine with locks held, so it leaves the
// reads to a task.
func (f *fetch) partitionChanged() { f.s.tasks.Run(f.readAgain) }

// readAgain completes a delayed fetch if enough data is now available, like tryComplete in Kafka. It runs as a task,
// and must not block. It re-arms the waiter before reading, so that no change is missed.
func (f *fetch) readAgain() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.completed {
		return
	}
	f.waiter.Arm()
	if f.mayComplete() && f.readAll() {
		if f.waitsForDisk() {
			f.releaseReads()
			go f.forceComplete()
			return
		}
		f.finish(false)
		return
	}
	f.releaseReads()
	if !f.dueAt.IsZero() { // the fetch is no longer idle: its records may be below min.bytes, or throttled
		f.timer.Reset(max(f.dueAt.Sub(f.s.env.Clock.Now()), 0))
		f.dueAt = time.Time{}
	}
}

// mayComplete returns false if readAll would copy diskless records only to find that they are less than min.bytes. It
// reads their references instead, and releases them.
func (f *fetch) mayComplete() bool {
	if !f.copies || f.minBytes <= 1 {
		return true
	}
	f.measuring = true
	enough := f.readAll()
	f.releaseReads()
	f.measuring = false
	return enough
}

// forceComplete responds with whatever records are available. It is called when max.wait.ms has passed, when the
// connection is drained or closed, and when the session's next fetch arrives. It may block while it writes the
// response.
func (f *fetch) forceComplete() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.completed {
		return
	}
	f.readAll()
	f.finish(true)
}

// readAll reads every partition that is not parked as idle (fetch_parking.go), and reports whether the fetch should
// complete now. That is the case if
//
//   - a partition has an urgent result, such as an error;
//   - the request has no known partition to wait for (see isUnknown); or
//   - the records satisfy min.bytes.
//
// The results stay in the session's partitions. The caller must follow with finish or releaseReads.
func (f *fetch) readAll() bool {
	f.image = f.s.quorum.Image()
	f.session.unparkFor(f.fetchMode(), f.s.env.Clock, f.maxWait, f.s.limits.maxParkTime)
	if !f.session.hasRead {
		f.session.hasRead = true
		f.session.backlogged = min(len(f.session.partitions), maxAssumedBacklogs)
	}
	budget := newFetchBudget(f.r.responsePool(), f.maxBytes, f.session.backlogged)
	defer budget.release()
	var urgent, anyKnown bool
	for next := f.session.first; next != nil; {
		p := next
		next = p.next
		f.read(p, &budget)
		if !f.hasRead {
			p.unknownAtFirst = f.replica < 0 && isUnknown(p.result.Err)
		}
		if f.session.tryPark(p) {
			p.unknownAtFirst = false
			continue
		}
		anyKnown = anyKnown || !p.unknownAtFirst
		urgent = urgent || p.urgent()
		f.wantsHighWatermark = f.wantsHighWatermark || p.knownHighWatermark != kafkaproto.AnyHighWatermark
	}
	f.hasRead = true
	if !f.reportOnly {
		f.session.backlogged = budget.limited
	}
	return urgent || !anyKnown && f.session.parking.parked == 0 || budget.satisfies(f.minBytes)
}

// fetchMode returns the fetch's mode. Parking applies only to incremental fetches of large enough sessions. It is
// disabled for a consumer that followers may serve, because the preferred read replica can change without any waiter
// firing.
func (f *fetch) fetchMode() fetchMode {
	minPartitions := minConsumerParking
	if f.replica >= 0 {
		minPartitions = minFollowerParking
	}
	return fetchMode{f.replica, f.brokerEpoch, f.readCommitted, f.undelayed, !f.full && !f.anyReplica && f.near == nil && len(f.session.partitions) >= minPartitions}
}

// urgent reports whether the client needs the partition's result immediately. That applies to an error, a diverging
// epoch, a high watermark that a follower is waiting for, a sync that a follower must start, and a redirect to a
// follower.
//
// A redirect back to the leader is not urgent. The leader may briefly still prefer this follower, and the client would
// bounce between the two in a tight loop.
func (p *sessionPartition) urgent() bool {
	r := &p.result
	return r.Err != nil && !p.unknownAtFirst || r.Diverging != nil || r.HighWatermark > p.knownHighWatermark || r.SyncIsDue(p.report) ||
		r.Redirected && r.Preferred != r.LeaderID
}

// isUnknown reports whether err means that a partition is not in the metadata.
//
// As in Kafka, a partition that was already unknown when the request arrived does not end a consumer's wait, provided
// that the request also has known partitions. Otherwise a client that still fetches a deleted topic would spin. A
// follower does get an immediate response: it may have learned of a new topic before this node did, and it backs off
// from that partition.
func isUnknown(err error) bool {
	return errors.Is(err, kafkaproto.ErrUnknownTopicOrPartition) || errors.Is(err, kafkaproto.ErrUnknownTopicID)
}

func unknownTopic(key partitionKey) error {
	if key.byID {
		return kafkaproto.ErrUnknownTopicID
	}
	return kafkaproto.ErrUnknownTopicOrPartition
}

// read reads one partition into p.result.
func (f *fetch) read(p *sessionPartition, budget *fetchBudget) {
	if err := f.authorize(p.key); err != nil {
		p.result = partition.FailedRead(err)
		return
	}
	if p.part == nil || p.resolvedIn != f.image.LastIndex() { // the metadata has changed, so the topic may have been re-created
		var err error
		if p.part, err = f.s.findPartition(f.image, p.key); err != nil {
			p.result = partition.FailedRead(err)
			return
		}
		p.resolvedIn = f.image.LastIndex()
	}
	if f.replica < 0 && f.r.source != nil && f.r.source.Lacks(p.part.ID().Topic) {
		p.result = partition.FailedRead(unknownTopic(p.key))
		return
	}
	if f.waiter != nil && p.waitedIn != f.session.waits && !p.hasOwnWaiter() {
		p.waitedIn = f.session.waits
		p.part.Wait(f.waiter)
		f.waiting = append(f.waiting, p.part)
	}
	undelayed, err := skipsDelay(f, p)
	if err != nil {
		p.result = partition.FailedRead(err)
		return
	}
	currentEpoch, lastEpoch := p.currentEpoch, p.lastEpoch
	// This client of a standby does not know the mirror's leader epochs, and must not learn them.
	if f.replica < 0 && redirectLink(f.r, f.image) != nil && standbyClient(f.r).PollsMetadata {
		currentEpoch, lastEpoch = kafkaproto.NoLeaderEpoch, kafkaproto.NoLeaderEpoch
	}
	if f.replica < 0 && lastEpoch >= 0 && f.r.source != nil { // a lagging mirror would report a truncation
		lastEpoch = kafkaproto.NoLeaderEpoch
	}
	if budget.scarce {
		p.cursor = log.Cursor{} // frees the index entries that it has read ahead
	}
	maxBytes := min(max(p.maxBytes, 0), budget.bytesLeft())
	readBytes, references := maxBytes, partition.ResolveReferences
	copies := f.replica < 0 && p.part.HasReferences()
	if f.r.usesReferences() {
		references = partition.KeepReferences
	} else if copies {
		readBytes = min(maxBytes, max(budget.pool.recordAllowance()-budget.copied, 0))
		if f.copies = true; f.measuring {
			references = partition.KeepReadableReferences
		}
	}
	p.result = p.part.Read(partition.ReadRequest{
		Offset: p.offset, MaxBytes: readBytes, References: references, MinOneBatch: budget.bytes == 0 && !f.reportOnly, ReadCommitted: f.readCommitted,
		CurrentLeaderEpoch: currentEpoch, LastFetchedEpoch: lastEpoch, SkipLost: true,
		ReplicaID: f.replica, Session: f.session.followerSession, BrokerEpoch: f.brokerEpoch, Report: p.report, FollowerStart: p.followerStart, Suspect: p.gotCorrupt, Cursor: &p.cursor,
		Polling: true, Undelayed: undelayed, Offer: p.offer, AnyReplica: f.anyReplica, Near: f.near, MaxSpans: budget.partitionSpans(), Deferrable: f.replica < 0,
		Overbooked: budget.overbooked(), MaxUnpackedBytes: max(budget.pool.recordAllowance()-budget.copied, 1),
	})
	p.gotCorrupt = false
	if f.replica < 0 && p.result.Err != nil {
		awaitMirror(f.r, p.part, p.offset, &p.result)
	}
	if p.result.Err != nil {
		p.part.CountFetch(0, f.replica >= 0, true)
		f.session.followerSession.Forget(p.part)
		p.part = nil // forces a new lookup on the next read
	}
	if p.result.Read == nil {
		return
	}
	if p.result.Read.Limited && p.result.Read.Bytes == 0 {
		f.s.memory.responses.filesNeeded.Store(true)
	}
	if copies || p.result.NeedsUnpack() {
		budget.copied += p.result.RecordBytes()
	}
	budget.add(&p.result, maxBytes)
}

// authorize checks READ on the topic. A follower needs CLUSTER_ACTION instead, but gets the same error.
func (f *fetch) authorize(key partitionKey) error {
	if f.replica < 0 {
		if l := redirectLink(f.r, f.image); l != nil && l.State == controller.LinkFollowing && !readsFromMirrors(f.r, l) {
			return kafkaproto.ErrNotLeaderOrFollower // this cluster has become a standby while the fetch was waiting
		}
		return f.r.authorizeTopic(readTopic, f.image, key)
	}
	if f.r.authorize(clusterAction, clusterResource) != nil {
		return kafkaproto.ErrTopicAuthorizationFailed
	}
	return nil
}

// releaseReads releases the results of readAll when they are not going to be sent.
func (f *fetch) releaseReads() {
	f.image = nil
	for p := f.session.first; p != nil; p = p.next {
		p.dropResult()
	}
}

// finish unregisters the fetch, and responds with the results of the last readAll. If mayBlock is set, the calling
// goroutine may write the response itself.
func (f *fetch) finish(mayBlock bool) {
	f.completed = true
	for _, p := range f.waiting {
		p.Unwait(f.waiter)
	}
	f.waiting = nil
	if f.waiter != nil {
		f.session.parking.setWake(nil)
		f.timer.Stop()
	}
	if contact := f.session.followerSession; contact != nil {
		contact.Responding(f.s.env.Clock.Now())
	}
	f.respond(mayBlock)
	f.image = nil
}
