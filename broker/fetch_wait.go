package broker

import (
	"errors"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

// fetch is one Fetch request that is being handled.
//
// answerOrWait reads all partitions on the connection's goroutine. If that is enough for a response (see readAll), the fetch is answered at
// once. Else it releases what it has read and registers a waiter with each partition. Whenever one of them gets records, a task reads all
// partitions again. A timer ends the wait after max.wait.ms; so do the end of the connection and the next fetch of the session.
type fetch struct {
	s             *Server
	r             *request
	version       int16
	replica       int32 // -1 or lower for consumers
	brokerEpoch   int64 // of the replica, -1 if it doesn't say
	readCommitted bool
	undelayed     bool // see kafkaproto.TagUndelayed
	anyReplica    bool // see partition.ReadRequest, also for near
	near          func(int32) bool
	wantsHigh     bool // the follower waits for the high watermark of a partition
	reportOnly    bool // the response has no records; see kafkaproto.TagPipelined
	minBytes      int
	maxBytes      int
	wait          time.Duration
	session       *fetchSession
	full          bool // the response names every partition
	cacheSession  bool // the client asked for a session, which begins with the response

	mu       sync.Mutex // held while partitions are read; guards the session's partitions and the fields below
	hasRead  bool       // readAll has run once
	answered bool
	waiter   *partition.Waiter
	waiting  []*partition.Partition
	timer    env.Timer
}

// answerOrWait answers at once, or waits. The caller holds mu.
func (f *fetch) answerOrWait() {
	if f.replica >= 0 {
		f.r.conn.reserveInline() // the follower's position may move the high watermark, and so let producers be answered
	}
	enough := f.readAll()
	if enough || f.wait <= 0 || f.reportOnly || f.full && f.session.first == nil {
		f.finish(false)
		return
	}
	f.releaseReads()
	if !f.r.wait(f.answerNow) {
		// The connection drains or was closed.
		f.readAll()
		f.finish(false)
		return
	}
	f.waiter = f.newWaiter()
	f.session.waits++
	f.session.parking.setWake(f.waiter)
	f.timer = f.s.env.Clock.AfterFunc(f.wait, f.answerNow)
	// This readAll registers the waiter. It also finds the records that have come since the first one.
	if f.readAll() {
		f.finish(false)
		return
	}
	f.releaseReads()
}

// newWaiter makes a waiter for records that a consumer may read, or for those that a follower may read.
func (f *fetch) newWaiter() *partition.Waiter {
	if f.wantsHigh {
		return partition.NewServingReplicaWaiter(f.partitionMoved)
	}
	if f.replica >= 0 {
		return partition.NewReplicaWaiter(f.partitionMoved)
	}
	return partition.NewWaiter(f.partitionMoved)
}

// partitionMoved is called by the goroutine that moved a partition. That may be one of the storage engine's, with locks held, so a task
// reads the partitions.
func (f *fetch) partitionMoved() { f.s.tasks.Run(f.readAgain) }

// readAgain is a task, see package taskpool.
func (f *fetch) readAgain() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.answered {
		return
	}
	f.waiter.Arm()
	if f.readAll() {
		f.finish(false)
		return
	}
	f.releaseReads()
}

// answerNow answers with the records that are there. It is called when max.wait.ms have passed, when the connection drains or was closed,
// and when the session's next fetch has come. The caller may block.
func (f *fetch) answerNow() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.answered {
		return
	}
	f.readAll()
	f.finish(true)
}

// readAll reads every partition that is not parked, and says whether that is enough for a response: min.bytes, or something urgent.
func (f *fetch) readAll() bool {
	image := f.s.quorum.Image()
	f.session.unparkFor(f.fetchMode(), f.s.env.Clock, f.wait, f.s.limits.maxParkTime)
	if f.session.image == nil { // the first pass
		f.session.backlogged = min(len(f.session.partitions), maxAssumedBacklogs)
	}
	if f.session.image != image {
		f.session.image = image
		f.session.images++
	}
	room := newFetchRoom(f.r.responsePool(), f.maxBytes, f.session.backlogged)
	defer room.release()
	var urgent, anyKnown bool
	for next := f.session.first; next != nil; {
		p := next
		next = p.next
		f.read(p, &room)
		if !f.hasRead {
			p.unknownAtFirst = f.replica < 0 && isUnknown(p.result.Err)
		}
		if f.session.settle(p) {
			p.unknownAtFirst = false
			continue
		}
		anyKnown = anyKnown || !p.unknownAtFirst
		urgent = urgent || p.urgent()
		f.wantsHigh = f.wantsHigh || p.knownHigh != kafkaproto.AnyHighWatermark
	}
	f.hasRead = true
	if !f.reportOnly {
		f.session.backlogged = room.limited
	}
	return urgent || !anyKnown && f.session.parking.parked == 0 || room.satisfies(f.minBytes)
}

// fetchMode disables parking for a consumer that followers may serve: where it should read changes without a word to waiters.
func (f *fetch) fetchMode() fetchMode {
	minPartitions := minConsumerParking
	if f.replica >= 0 {
		minPartitions = minFollowerParking
	}
	return fetchMode{f.replica, f.brokerEpoch, f.readCommitted, f.undelayed, !f.full && !f.anyReplica && f.near == nil && len(f.session.partitions) >= minPartitions}
}

// urgent says whether the client must learn the partition's result at once: an error, a diverging epoch, a high watermark that a follower
// waits for, a sync that it must begin, or a follower to read from. The way back to the leader is not urgent. The leader may still name this follower for a moment, and
// the client would go to and fro without a pause.
func (p *sessionPartition) urgent() bool {
	r := &p.result
	return r.Err != nil && !p.unknownAtFirst || r.Diverging != nil || r.HighWatermark > p.knownHigh || r.SyncIsDue(p.report) ||
		r.Redirected && r.Preferred != r.LeaderID
}

// isUnknown says whether an error means that a partition is not in the metadata.
//
// A partition that was unknown when the request came does not end a consumer's wait if the request has known ones, too, as in Kafka.
// Otherwise a client that still names a deleted topic would fetch without a pause. A follower is answered at once. It may have learned of a
// new topic before this node, and leaves the partition out for a moment.
func isUnknown(err error) bool {
	return errors.Is(err, kafkaproto.ErrUnknownTopicOrPartition) || errors.Is(err, kafkaproto.ErrUnknownTopicID)
}

// read reads one partition into p.result.
func (f *fetch) read(p *sessionPartition, room *fetchRoom) {
	if err := f.authorize(p.key); err != nil {
		p.result = failedRead(err)
		return
	}
	if p.part == nil || p.foundIn != f.session.images { // there may be a new topic of that name
		var err error
		if p.part, err = f.s.findPartition(f.session.image, p.key); err != nil {
			p.result = failedRead(err)
			return
		}
		p.foundIn = f.session.images
	}
	if f.waiter != nil && p.waitedIn != f.session.waits && !p.hasOwnWaiter() {
		p.waitedIn = f.session.waits
		p.part.Wait(f.waiter)
		f.waiting = append(f.waiting, p.part)
	}
	undelayed, err := skipsDelay(f, p)
	if err != nil {
		p.result = failedRead(err)
		return
	}
	currentEpoch, lastEpoch := p.currentEpoch, p.lastEpoch
	if f.replica < 0 && sentOn(f.r, f.session.image) != nil && standbyClient(f.r).PollsMetadata { // it knows no epoch of a mirror, and must not learn one
		currentEpoch, lastEpoch = kafkaproto.NoLeaderEpoch, kafkaproto.NoLeaderEpoch
	}
	if room.scarce {
		p.cursor = log.Cursor{} // frees the index entries that it has read ahead
	}
	maxBytes := min(max(p.maxBytes, 0), room.bytesLeft())
	p.result = p.part.Read(partition.ReadRequest{
		Offset: p.offset, MaxBytes: maxBytes, MinOneBatch: room.bytes == 0 && !f.reportOnly, ReadCommitted: f.readCommitted,
		CurrentLeaderEpoch: currentEpoch, LastFetchedEpoch: lastEpoch,
		ReplicaID: f.replica, Session: f.session.contact, BrokerEpoch: f.brokerEpoch, Report: p.report, FollowerStart: p.followerStart, Suspect: p.gotCorrupt, Cursor: &p.cursor,
		Polling: true, Undelayed: undelayed, Offer: p.offer, AnyReplica: f.anyReplica, Near: f.near, MaxSpans: room.partitionSpans(), Deferrable: f.replica < 0,
	})
	p.gotCorrupt = false
	if p.result.Err != nil {
		p.part.CountFetch(0, f.replica >= 0, true)
		f.session.contact.Forget(p.part)
		p.part = nil // look it up again next time
	}
	if p.result.Read == nil {
		return
	}
	if p.result.Read.Limited && p.result.Read.Bytes == 0 {
		f.s.memory.responses.filesNeeded.Store(true)
	}
	room.add(&p.result, maxBytes)
}

// authorize checks the right to read a topic. Followers need the right of brokers instead; the error is the same.
func (f *fetch) authorize(key sessionKey) error {
	if f.replica < 0 {
		if l := sentOn(f.r, f.session.image); l != nil && l.State == controller.LinkFollowing && !readsFromMirrors(f.r, l) {
			return kafkaproto.ErrNotLeaderOrFollower // the writes have moved since this fetch began to wait
		}
		return f.r.authorizeTopic(readTopic, f.session.image, key)
	}
	if f.r.authorize(clusterAction, theCluster) != nil {
		return kafkaproto.ErrTopicAuthorizationFailed
	}
	return nil
}

// failedRead is the result for a partition that was not read. As in Kafka its aborted transactions are none, and not null.
func failedRead(err error) partition.ReadResult {
	return partition.ReadResult{
		Aborted: []log.AbortedTxn{},
		Err:     err, HighWatermark: kafkaproto.NoOffset, LastStable: kafkaproto.NoOffset, LogStart: kafkaproto.NoOffset,
		TieredEnd: kafkaproto.NoOffset, LeaderID: -1, LeaderEpoch: kafkaproto.NoLeaderEpoch,
	}
}

// releaseReads releases what readAll has read, if it is not sent.
func (f *fetch) releaseReads() {
	for p := f.session.first; p != nil; p = p.next {
		p.dropResult()
	}
}

// finish answers with what readAll has read. With mayBlock, this goroutine may write the response to the socket itself.
func (f *fetch) finish(mayBlock bool) {
	f.answered = true
	for _, p := range f.waiting {
		p.Unwait(f.waiter)
	}
	f.waiting = nil
	if f.waiter != nil {
		f.session.parking.setWake(nil)
		f.timer.Stop()
	}
	if contact := f.session.contact; contact != nil {
		contact.Responding(f.s.env.Clock.Now())
	}
	f.answer(mayBlock)
}
