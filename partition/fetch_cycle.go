package partition

// Pipelined replication
//
// A fetcher repeats one fetch cycle: it sends a request, appends the records of the response, and reports the new
// positions of its logs in the next request (follower_report.go). It sends that request as soon as the records are
// queued, without waiting for their sync, so one sync covers all records that arrived during the previous one. This is
// safe because the written position never counts for the high watermark.
//
// When a sync ends, a request is usually waiting at the leader. The fetcher sends a second request with the new durable
// positions, which makes the leader complete the first. If the second request crosses a response with records, the
// follower still uses that response (followerState.sentInRequest), and the leader does not send the records again
// (kafkaproto.TagPipelined). For example, with a leader that has synced offsets 100 to 109:
//
//	request 1   offset 100, durable 100   returns records 100 to 109; the follower queues them
//	request 2   offset 110, durable 100   waits at the leader; the high watermark stays at 100
//	request 3   offset 110, durable 110   sent after the sync; the high watermark advances to 110
//
// If the second request is still in flight when the next records arrive, the follower delays its next fetch until that
// response arrives or the sync ends (awaitsSync). An immediate fetch would occupy the last free slot, and the report of
// the sync would wait for up to a round trip.
//
// While request 2 would rarely return records, or the processors are near their limit, the follower omits it and sends
// only request 3 (fetch_deferral.go).
//
// Pipelining requires a fetch session, and a leader that supports the tag. Otherwise the fetcher waits for the sync
// before it fetches again (awaitFlushed).

import (
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition/replication"
)

// fetchCycle is the state that a fetcher carries from one request to the next: its partitions, its fetch session
// (KIP-227), and its requests in flight. The fetcher's goroutine holds mu except while it waits. During that wait, the
// goroutine that receives a small response may handle it inline and send the next request, which saves three goroutine
// switches.
//
// Two rules apply. A response is handled inline only if no earlier one is unhandled, which preserves their order. And
// only the fetcher's goroutine has the retry timer, so an inline handler that delays a partition must wake that
// goroutine.
type fetchCycle struct {
	*fetcher
	mu         sync.Mutex // acquired before every other lock of a fetcher or a partition
	partitions map[kafkaproto.TopicPartition]*followerState
	dirty      []*followerState // partitions whose fetch state has changed, for the next request
	delayed    []*followerState // partitions that wait for their retryAt, after an error or because of the throttle
	forget     []kafkaproto.TopicPartition

	session             int32 // fetch session ID; 0 if there is none
	sessionEpoch        int32 // session epoch of the next request
	sessionless         bool  // the leader has declined to create a session
	allFlushed          bool  // the leader of this session supports kafkaproto.TagAllFlushed
	pipelined           bool  // it supports kafkaproto.TagPipelined
	awaitsSync          bool  // the next request is to report a sync: it has the last free slot, or is deferred
	partitionsInSession int
	sessionGeneration   int // incremented when a session ends, to recognize stale responses
	requests            int64
	inFlight            int // requests of the current session
	staleInFlight       int // requests of earlier sessions
	responses           chan fetchResult
	unhandled           atomic.Int32 // responses that were handed to the fetcher's goroutine and that it has not picked up
	retryAt             time.Time    // end of the backoff after a failure of the whole fetcher
	failures            int
	deferral            fetchDeferral
}

// fetchResult is the response to one request, or its error.
type fetchResult struct {
	Fetched
	request           int64
	sessionGeneration int // fetchCycle.sessionGeneration when the request was sent
	full              bool
	early             bool // the request has reported unsynced records
}

// maxInFlight limits the outstanding requests of one session. The leader delays its response to the first until there
// are records, or until a second request arrives. maxTotalInFlight limits the outstanding requests of all sessions
// together.
const (
	maxInFlight      = 2
	maxTotalInFlight = 4
)

// run is the fetcher's goroutine. It returns when the fetcher has no partitions and no session left, or the Manager
// closes.
func (fr *fetcher) run() {
	fc := &fetchCycle{fetcher: fr, partitions: make(map[kafkaproto.TopicPartition]*followerState), responses: make(chan fetchResult, maxTotalInFlight)}
	fc.mu.Lock()
	defer fc.mu.Unlock()
	defer func() {
		fr.cancel()
		for range fc.inFlight + fc.staleInFlight {
			if result := <-fc.responses; result.Release != nil {
				result.Release()
			}
		}
	}()
	for fr.ctx.Err() == nil {
		fc.applyQueued()
		if len(fc.partitions) == 0 && fc.session == 0 && fc.inFlight+fc.staleInFlight == 0 && fr.m.fetchers.removeIfEmpty(fr) {
			return
		}
		now := fr.m.now()
		if !now.Before(fc.retryAt) {
			fc.send(now)
		}
		fc.wait(now)
	}
}

// wait releases the lock until a response arrives, a partition is queued, or a retry is due. It handles at most one
// response.
func (fc *fetchCycle) wait(now time.Time) {
	var timer env.Timer
	var due <-chan time.Time
	if at := fc.nextRetry(now); !at.IsZero() {
		timer = fc.m.env.Clock.NewTimer(max(at.Sub(now), 0))
		defer timer.Stop()
		due = timer.C()
	}
	select {
	case result := <-fc.responses: // checked first, because select chooses at random and tests need a fixed order
		fc.handleQueued(result)
		return
	default:
	}
	var result fetchResult
	received := false
	fc.mu.Unlock()
	select {
	case <-fc.wake:
	case result = <-fc.responses:
		received = true
	case <-due:
	case <-fc.ctx.Done():
	}
	fc.mu.Lock()
	if received {
		fc.handleQueued(result)
	}
}

// handleQueued handles a response that onResponse has handed to the fetcher's goroutine.
func (fc *fetchCycle) handleQueued(result fetchResult) {
	fc.unhandled.Add(-1)
	fc.handleResponse(result)
}

// onResponse is the callback of a fetch request. It handles the response inline if it is small and the fetcher's
// goroutine is waiting. Otherwise it hands the response to that goroutine.
func (fc *fetchCycle) onResponse(result fetchResult) {
	if fc.unhandled.Load() == 0 && fc.mu.TryLock() {
		handled := fc.unhandled.Load() == 0 && fc.canHandleInline(&result)
		if handled {
			fc.handleResponse(result)
			now := fc.m.now()
			if !now.Before(fc.retryAt) {
				fc.send(now)
			}
			if !fc.nextRetry(now).IsZero() {
				signalOne(fc.wake) // so that it sets its timer
			}
		}
		fc.mu.Unlock()
		if handled {
			return
		}
	}
	fc.unhandled.Add(1)
	fc.responses <- result // never blocks: the capacity is maxTotalInFlight
}

// canHandleInline reports whether a response can be handled inline: it has no errors, no log must be truncated or
// synced before the next fetch, and its records total at most log.MaxInline bytes.
func (fc *fetchCycle) canHandleInline(result *fetchResult) bool {
	if fc.ctx.Err() != nil || result.sessionGeneration != fc.sessionGeneration || result.full || result.Err != nil || result.Response.ErrorCode != 0 {
		return false
	}
	bytes := 0
	for i := range result.Response.Topics {
		t := &result.Response.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			f := fc.partitions[kafkaproto.TopicPartition{Topic: t.TopicID, Partition: kafkaproto.PartitionID(p.Partition)}]
			if f == nil || p.ErrorCode != 0 || p.DivergingEpoch.Epoch >= 0 {
				return false
			}
			if !fc.pipelined && len(p.RecordBatches) > 0 && f.p.topic.Load().rules.Durable {
				return false
			}
			bytes += len(p.RecordBatches)
		}
	}
	return bytes <= log.MaxInline
}

// nextRetry returns when the fetcher or a delayed partition may fetch again. It returns the zero time if nothing is
// delayed.
func (fc *fetchCycle) nextRetry(now time.Time) (at time.Time) {
	if fc.retryAt.After(now) {
		return fc.retryAt // the fetcher sends nothing until then
	}
	for _, f := range fc.delayed {
		if t := f.retryAt(); at.IsZero() || t.Before(at) {
			at = t
		}
	}
	return at
}

func (f *followerState) retryAt() time.Time {
	f.p.mu.Lock()
	defer f.p.mu.Unlock()
	if at := f.machine.RetryAt(); at.After(f.throttledUntil) {
		return at
	}
	return f.throttledUntil
}

// applyQueued processes the partitions that were added, removed or changed since the last call. It also resumes the
// partitions whose delay has elapsed.
func (fc *fetchCycle) applyQueued() {
	todo, removed, added := fc.takeQueued()
	// A partition is queued when its sync ends, so the report that the slot was reserved for is now due. Any other
	// change releases the slot too.
	fc.awaitsSync = fc.awaitsSync && len(todo)+len(removed) == 0
	var leaving []*followerState
	for _, f := range todo {
		if !f.isCurrent() || !f.started && !f.start() {
			continue // it is no longer followed, or its log still has appends to write
		}
		if fc.m.fetchers.fetcherFor(f) != fc.id {
			leaving = append(leaving, f)
			continue
		}
		if fc.partitions[f.key()] != f {
			fc.partitions[f.key()] = f
			fc.delay(f, fc.m.now()) // a backoff that began in another fetcher continues
		}
		fc.includeInNext(f)
	}
	fc.handOver(leaving)
	for _, f := range removed {
		fc.removeFromSession(f)
		if fc.partitions[f.key()] == f {
			delete(fc.partitions, f.key())
		}
	}
	if added {
		fc.retryAt = time.Time{} // the leader may have just started, so its earlier errors do not count
	}
	now := fc.m.now()
	still := fc.delayed[:0]
	for _, f := range fc.delayed {
		if f.retryAt().After(now) {
			still = append(still, f)
		} else {
			fc.includeInNext(f)
		}
	}
	clear(fc.delayed[len(still):])
	fc.delayed = still
}

// handOver transfers partitions to their new fetchers, after a change of the ISR or of num.replica.fetchers. No response
// is being handled, so no append or truncation is in progress. This fetcher ignores the partitions in later responses.
func (fc *fetchCycle) handOver(leaving []*followerState) {
	if len(leaving) == 0 {
		return
	}
	for _, f := range leaving {
		fc.removeFromSession(f)
		delete(fc.partitions, f.key())
		f.dirty = false
		f.sentInRequest = math.MaxInt64 // no request of the new fetcher has included it yet
	}
	gone := func(f *followerState) bool { return fc.partitions[f.key()] != f }
	fc.dirty = slices.DeleteFunc(fc.dirty, gone)
	fc.delayed = slices.DeleteFunc(fc.delayed, gone)
	for _, f := range leaving {
		fc.m.fetchers.transfer(f)
	}
}

// includeInNext adds the partition to the next request.
func (fc *fetchCycle) includeInNext(f *followerState) {
	if !f.dirty {
		f.dirty = true
		fc.dirty = append(fc.dirty, f)
	}
}

// removeFromSession removes a partition from the session. The next request lists it under the forgotten topics.
func (fc *fetchCycle) removeFromSession(f *followerState) {
	if f.inSession {
		f.inSession = false
		fc.partitionsInSession--
		fc.forget = append(fc.forget, f.key())
	}
}

// delay removes a partition from the session until its retry time or, if it was fenced, for the remainder of the leader
// epoch. If it stayed in the session, the leader would respond to every fetch immediately with its error, and the
// fetcher would spin.
func (fc *fetchCycle) delay(f *followerState, now time.Time) {
	fc.removeFromSession(f)
	if f.retryAt().After(now) {
		fc.delayed = append(fc.delayed, f)
	}
}

// endSession discards the fetch session. The next request is a full fetch, which lists every partition and requests a
// new session.
func (fc *fetchCycle) endSession() {
	fc.session, fc.sessionEpoch, fc.sessionless, fc.allFlushed, fc.partitionsInSession = 0, 0, false, false, 0
	fc.pipelined = false
	fc.sessionGeneration++
	fc.forget = nil
	fc.staleInFlight, fc.inFlight = fc.staleInFlight+fc.inFlight, 0
	for _, f := range fc.partitions {
		f.inSession = false
	}
}

// backOff ends the session and pauses the whole fetcher, after a failure that is not specific to one partition.
func (fc *fetchCycle) backOff(err error) {
	fc.m.reportRetry("replica_fetch", err, "leader", fc.id.node)
	fc.endSession()
	fc.retryAt = fc.m.now().Add(backoff.Delay(minBackoff, fc.m.replica.backoff, fc.failures))
	fc.failures++
}

// send sends the next request, if there is anything to fetch and the in-flight limits allow it. While a request is in
// flight, it sends a second one only if:
//
//   - There is a session. Only a request of the same session makes the leader complete the waiting one.
//   - A partition has changed. Otherwise the waiting request is up to date.
//   - The slot is not reserved for the report of a sync (awaitsSync).
//
// It sends no request while the fetch is deferred.
func (fc *fetchCycle) send(now time.Time) {
	changed := len(fc.dirty)+len(fc.forget) > 0
	if fc.inFlight >= maxInFlight || fc.inFlight+fc.staleInFlight >= maxTotalInFlight || fc.inFlight > 0 && (fc.session == 0 || !changed || fc.awaitsSync) {
		return
	}
	if fc.awaitsSync && fc.deferral.timerRuns.Load() {
		return
	}
	fc.awaitsSync = false
	req, early := fc.request(now)
	if req == nil {
		return
	}
	result := fetchResult{request: fc.requests, sessionGeneration: fc.sessionGeneration, full: fc.session == 0, early: early}
	if !result.full {
		if fc.sessionEpoch++; fc.sessionEpoch <= 0 {
			fc.sessionEpoch = 1
		}
	}
	fc.inFlight++
	if fc.partitionsInSession == 0 { // the request removes the last partitions, which closes the session on the leader
		fc.endSession()
	}
	fc.m.peers.Fetch(fc.ctx, fc.id.node, FetchLane+fc.id.number, req, func(got Fetched) {
		result.Fetched = got
		fc.onResponse(result)
	})
}

// request builds the next Fetch request. It returns nil if there is nothing to fetch, and whether it reports unsynced
// records.
func (fc *fetchCycle) request(now time.Time) (req *kmsg.FetchRequest, early bool) {
	fc.requests++
	full := fc.session == 0
	topics := fetchTopics{allFlushed: fc.allFlushed}
	if full {
		for _, id := range slices.SortedFunc(maps.Keys(fc.partitions), kafkaproto.TopicPartition.Compare) {
			fc.addToRequest(&topics, fc.partitions[id], now)
		}
	} else {
		for _, f := range fc.dirty {
			if fc.partitions[f.key()] == f {
				fc.addToRequest(&topics, f, now)
			}
		}
	}
	for _, f := range fc.dirty {
		f.dirty = false
	}
	clear(fc.dirty)
	fc.dirty = fc.dirty[:0]
	if full && fc.partitionsInSession == 0 {
		return nil, false
	}
	s := &fc.m.replica
	req = kmsg.NewPtrFetchRequest()
	req.ReplicaID = fc.m.nodeID
	req.ReplicaState.ID, req.ReplicaState.Epoch = fc.m.nodeID, fc.m.brokerEpoch()
	req.MinBytes, req.MaxBytes = s.minBytes, s.responseSize
	// The request that opens a session must not wait, because no partition can be added before its response.
	if (!full || fc.sessionless) && fc.partitionsInSession > 0 {
		req.MaxWaitMillis = int32(s.wait.Milliseconds())
	}
	req.SessionID, req.SessionEpoch = fc.session, fc.sessionEpoch
	if fc.inFlight+fc.staleInFlight == 0 {
		req.UnknownTags.Set(kafkaproto.TagAllReceived, nil)
		if s.marksIdle && !full && len(topics.list) == 0 {
			req.UnknownTags.Set(kafkaproto.TagIdle, nil)
		}
	}
	if fc.pipelined && fc.inFlight > 0 {
		req.UnknownTags.Set(kafkaproto.TagPipelined, nil)
	}
	if req.Topics = topics.list; fc.allFlushed {
		req.UnknownTags.Set(kafkaproto.TagAllFlushed, nil)
	}
	if !full {
		fc.forget = slices.DeleteFunc(fc.forget, func(id kafkaproto.TopicPartition) bool {
			f := fc.partitions[id]
			return f != nil && f.inSession // added again; the leader applies the forgotten partitions last
		})
		req.ForgottenTopics = forgotten(fc.forget)
	}
	fc.forget = nil
	return req, topics.unsynced
}

// addToRequest adds a partition to a request, if it may be fetched now.
func (fc *fetchCycle) addToRequest(topics *fetchTopics, f *followerState, now time.Time) {
	next, report, ok := f.nextFetch(now)
	if !ok {
		return
	}
	if wait := f.throttleWait(now); wait > 0 {
		f.throttledUntil = now.Add(wait)
		fc.delay(f, now)
		return
	}
	f.noteReported(report)
	f.p.mu.Lock()
	high := f.knownHighWatermark()
	f.p.mu.Unlock()
	f.sent.FlushedEnd = next.FlushedEnd // so that the comparison below ignores it
	// A request that differs only in its report keeps sentInRequest, so that records already in transit are still used.
	if reportOnly := fc.pipelined && f.inSession && f.sent == next; !reportOnly {
		f.sent, f.sentInRequest = next, fc.requests
	}
	if !f.inSession {
		f.inSession = true
		fc.partitionsInSession++
	}
	p := topics.add(f, next, high, fc.m.replica.partitionSize)
	setReportTags(&p.UnknownTags, report)
	topics.unsynced = topics.unsynced || next.FlushedEnd < next.Offset
}

// fetchTopics groups the partitions of a request by topic.
type fetchTopics struct {
	list       []kmsg.FetchRequestTopic
	at         map[kafkaproto.TopicID]int
	allFlushed bool // the request has kafkaproto.TagAllFlushed
	unsynced   bool // a partition has unsynced records
}

// add adds a partition, and returns it. The pointer is valid until the next call.
func (t *fetchTopics) add(f *followerState, next replication.Fetch, high kafkaproto.Offset, maxBytes int32) *kmsg.FetchRequestTopicPartition {
	id := f.key()
	i, ok := t.at[id.Topic]
	if !ok {
		if t.at == nil {
			t.at = make(map[kafkaproto.TopicID]int)
		}
		i = len(t.list)
		t.at[id.Topic] = i
		topic := kmsg.NewFetchRequestTopic()
		topic.Topic, topic.TopicID = f.p.TopicName(), id.Topic
		t.list = append(t.list, topic)
	}
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = int32(id.Partition)
	p.CurrentLeaderEpoch, p.LastFetchedEpoch = int32(next.CurrentEpoch), int32(next.LastEpoch)
	p.FetchOffset, p.LogStartOffset, p.PartitionMaxBytes = int64(next.Offset), int64(next.LogStart), maxBytes
	if !t.allFlushed || next.FlushedEnd != next.Offset {
		p.UnknownTags.Set(kafkaproto.TagFlushedEnd, be64(int64(next.FlushedEnd)))
	}
	p.HighWatermark = int64(high)
	f.advertiseReads(&p.UnknownTags)
	if f.corruptAt >= 0 {
		p.UnknownTags.Set(kafkaproto.TagCorruptAt, be64(int64(f.corruptAt)))
		f.corruptAt = kafkaproto.NoOffset
	}
	partitions := append(t.list[i].Partitions, p)
	t.list[i].Partitions = partitions
	return &partitions[len(partitions)-1]
}

func forgotten(ids []kafkaproto.TopicPartition) []kmsg.FetchRequestForgottenTopic {
	at := make(map[kafkaproto.TopicID]int)
	var list []kmsg.FetchRequestForgottenTopic
	for _, id := range ids {
		i, ok := at[id.Topic]
		if !ok {
			i = len(list)
			at[id.Topic] = i
			topic := kmsg.NewFetchRequestForgottenTopic()
			topic.TopicID = id.Topic
			list = append(list, topic)
		}
		list[i].Partitions = append(list[i].Partitions, int32(id.Partition))
	}
	return list
}
