package partition

// Pipelined replication
//
// A follower fetches again as soon as it has queued a response, so one sync covers all records that arrived during the previous one. Each
// request reports the positions of its logs (follower_report.go), and the queued one never counts for the high watermark.
//
// When a sync ends, a request is usually waiting at the leader. The lane sends a second one with the new flushed ends, which replaces it.
// If the second request crosses a response with records, the follower still uses that response (following.sentIn), and the leader does not
// send the records again (kafkaproto.TagPipelined).
//
// If that second request is still in flight when the next records arrive, the follower does not fetch again at once, but when its response
// or the sync has ended. Fetching would take the last free slot, and the report of the sync would wait for up to a round trip.
//
// This needs a session, and a leader that knows the tag. Otherwise the lane waits for the sync before it fetches again (awaitFlushed).

import (
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/backoff"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/replication"
)

// round is the state of a lane between fetches. The lane's goroutine holds mu except while it waits. Meanwhile the goroutine that
// receives a small answer may handle it inline and send the next request, which saves three switches of goroutine.
//
// Two rules apply. An answer is handled inline only if no earlier answer is unhandled, so answers are handled in order. And only the
// lane's goroutine has the retry timer, so an inline handler that delays a partition must wake that goroutine.
type round struct {
	*lane
	mu      sync.Mutex // before every other lock of a lane or a partition
	all     map[kafkaproto.TopicPartition]*following
	dirty   []*following // to be named in the next request, because what they fetch has changed
	delayed []*following // not fetched until their retryAt, after an error or by the throttle
	forget  []kafkaproto.TopicPartition

	session             int32 // 0: none
	epoch               int32 // of the session's next request
	sessionless         bool  // the leader has refused to open a session
	allFlushed          bool  // the leader of this session knows kafkaproto.TagAllFlushed
	pipelined           bool  // it knows kafkaproto.TagPipelined
	awaitsSync          bool  // the last free slot is reserved for the report of a sync
	partitionsInSession int
	sessionCount        int // sessions so far, the current one included
	requests            int64
	inFlight            int // of this session
	inFlightBefore      int // of earlier sessions
	answers             chan fetchAnswer
	unhandled           atomic.Int32 // answers that the lane's goroutine has to handle, or is handling
	retryAt             time.Time    // after a failure of the whole lane
	failures            int
}

// fetchAnswer is the answer to one request.
type fetchAnswer struct {
	Fetched
	request      int64
	sessionCount int // of the round, when the request was sent
	full         bool
}

// maxInFlight bounds the requests of a session without an answer. While the leader holds back its answer to the first one until there
// are records, a second one with changes makes it answer the first. maxUnanswered bounds the requests of all sessions together.
const (
	maxInFlight   = 2
	maxUnanswered = 4
)

func (l *lane) run() {
	r := &round{lane: l, all: make(map[kafkaproto.TopicPartition]*following), answers: make(chan fetchAnswer, maxUnanswered)}
	r.mu.Lock()
	defer r.mu.Unlock()
	defer func() {
		l.cancel()
		for range r.inFlight + r.inFlightBefore {
			if a := <-r.answers; a.Release != nil {
				a.Release()
			}
		}
	}()
	for l.ctx.Err() == nil {
		r.collect()
		if len(r.all) == 0 && r.session == 0 && r.inFlight+r.inFlightBefore == 0 && l.m.fetchers.removeIfEmpty(l) {
			return
		}
		now := l.m.now()
		if !now.Before(r.retryAt) {
			r.send(now)
		}
		r.wait(now)
	}
}

// wait releases the lock until an answer, a queued partition or a retry is due. It handles at most one answer.
func (r *round) wait(now time.Time) {
	var timer env.Timer
	var due <-chan time.Time
	if at := r.nextRetry(now); !at.IsZero() {
		timer = r.m.env.Clock.NewTimer(max(at.Sub(now), 0))
		defer timer.Stop()
		due = timer.C()
	}
	select {
	case a := <-r.answers: // checked first, because select chooses at random, and tests need a fixed order
		r.handleQueued(a)
		return
	default:
	}
	var a fetchAnswer
	came := false
	r.mu.Unlock()
	select {
	case <-r.wake:
	case a = <-r.answers:
		came = true
	case <-due:
	case <-r.ctx.Done():
	}
	r.mu.Lock()
	if came {
		r.handleQueued(a)
	}
}

// handleQueued handles an answer that arrived has handed over.
func (r *round) handleQueued(a fetchAnswer) {
	r.unhandled.Add(-1)
	r.answered(a)
}

// arrived handles an answer inline if it is small and the lane's goroutine waits. Else it hands the answer over to that goroutine.
func (r *round) arrived(a fetchAnswer) {
	if r.unhandled.Load() == 0 && r.mu.TryLock() {
		quick := r.unhandled.Load() == 0 && r.quick(&a)
		if quick {
			r.answered(a)
			now := r.m.now()
			if !now.Before(r.retryAt) {
				r.send(now)
			}
			if !r.nextRetry(now).IsZero() {
				signalOne(r.wake) // to set its timer
			}
		}
		r.mu.Unlock()
		if quick {
			return
		}
	}
	r.unhandled.Add(1)
	r.answers <- a // there is room
}

// quick returns whether an answer can be handled inline: no log has to be truncated, none needs a flush before the next fetch, and at
// most a few records have to be written.
func (r *round) quick(a *fetchAnswer) bool {
	if r.ctx.Err() != nil || a.sessionCount != r.sessionCount || a.full || a.Err != nil || a.Response.ErrorCode != 0 {
		return false
	}
	bytes := 0
	for i := range a.Response.Topics {
		t := &a.Response.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			f := r.all[kafkaproto.TopicPartition{Topic: t.TopicID, Partition: kafkaproto.PartitionID(p.Partition)}]
			if f == nil || p.ErrorCode != 0 || p.DivergingEpoch.Epoch >= 0 {
				return false
			}
			if !r.pipelined && len(p.RecordBatches) > 0 && f.p.topic.Load().rules.Durable {
				return false
			}
			bytes += len(p.RecordBatches)
		}
	}
	return bytes <= log.MaxInline
}

// nextRetry returns when the lane or a delayed partition may fetch again; zero if nothing is delayed.
func (r *round) nextRetry(now time.Time) (at time.Time) {
	if r.retryAt.After(now) {
		return r.retryAt // until then the lane sends nothing
	}
	for _, f := range r.delayed {
		if t := f.retryAt(); at.IsZero() || t.Before(at) {
			at = t
		}
	}
	return at
}

func (f *following) retryAt() time.Time {
	f.p.mu.Lock()
	defer f.p.mu.Unlock()
	if at := f.f.RetryAt(); at.After(f.throttledUntil) {
		return at
	}
	return f.throttledUntil
}

// collect applies what was queued since the last call: partitions that were added, removed or changed. It also ends delays that are over.
func (r *round) collect() {
	todo, removed, added := r.takeQueued()
	r.awaitsSync = r.awaitsSync && len(todo)+len(removed) == 0
	var leaving []*following
	for _, f := range todo {
		if !f.current() || !f.started && !f.start() {
			continue // it is no longer followed, or its log still has appends to write
		}
		if r.m.fetchers.laneOf(f) != r.id {
			leaving = append(leaving, f)
			continue
		}
		if r.all[f.key()] != f {
			r.all[f.key()] = f
			r.delay(f, r.m.now()) // a backoff that began in another lane continues
		}
		r.includeInNext(f)
	}
	r.handOver(leaving)
	for _, f := range removed {
		r.removeFromSession(f)
		if r.all[f.key()] == f {
			delete(r.all, f.key())
		}
	}
	if added {
		r.retryAt = time.Time{} // the leader may just have started, so its earlier errors don't count
	}
	now := r.m.now()
	still := r.delayed[:0]
	for _, f := range r.delayed {
		if f.retryAt().After(now) {
			still = append(still, f)
		} else {
			r.includeInNext(f)
		}
	}
	clear(r.delayed[len(still):])
	r.delayed = still
}

// handOver passes partitions that have joined or left the ISR to their new lanes. No response is being handled, so no append or truncation
// is in progress, and this lane ignores the partitions in later responses.
func (r *round) handOver(leaving []*following) {
	if len(leaving) == 0 {
		return
	}
	for _, f := range leaving {
		r.removeFromSession(f)
		delete(r.all, f.key())
		f.dirty = false
		f.sentIn = math.MaxInt64 // no request of the new lane has named it
	}
	gone := func(f *following) bool { return r.all[f.key()] != f }
	r.dirty = slices.DeleteFunc(r.dirty, gone)
	r.delayed = slices.DeleteFunc(r.delayed, gone)
	for _, f := range leaving {
		r.m.fetchers.transfer(f)
	}
}

// includeInNext makes the next request name the partition.
func (r *round) includeInNext(f *following) {
	if !f.dirty {
		f.dirty = true
		r.dirty = append(r.dirty, f)
	}
}

// removeFromSession removes a partition from the session. The next request lists it under the forgotten topics.
func (r *round) removeFromSession(f *following) {
	if f.inSession {
		f.inSession = false
		r.partitionsInSession--
		r.forget = append(r.forget, f.key())
	}
}

// delay removes a partition from the session until its retry time, or for the rest of the leader epoch if it was fenced. In the session
// it would make the leader answer every fetch at once with its error, and the lane would fetch without a pause.
func (r *round) delay(f *following, now time.Time) {
	r.removeFromSession(f)
	if f.retryAt().After(now) {
		r.delayed = append(r.delayed, f)
	}
}

// endSession forgets the session: the next request names every partition and asks for a new one.
func (r *round) endSession() {
	r.session, r.epoch, r.sessionless, r.allFlushed, r.partitionsInSession = 0, 0, false, false, 0
	r.pipelined = false
	r.sessionCount++
	r.forget = nil
	r.inFlightBefore, r.inFlight = r.inFlightBefore+r.inFlight, 0
	for _, f := range r.all {
		f.inSession = false
	}
}

// failed pauses the whole lane, after a failure that does not belong to one partition.
func (r *round) failed(err error) {
	r.m.retrying("replica_fetch", err, "leader", r.id.node)
	r.endSession()
	r.retryAt = r.m.now().Add(backoff.Delay(minBackoff, r.m.replica.backoff, r.failures))
	r.failures++
}

// send sends the next request, if there is anything to fetch and not too many requests are in flight.
func (r *round) send(now time.Time) {
	changed := len(r.dirty)+len(r.forget) > 0
	if r.inFlight >= maxInFlight || r.inFlight+r.inFlightBefore >= maxUnanswered || r.inFlight > 0 && (r.session == 0 || !changed || r.awaitsSync) {
		return
	}
	req := r.request(now)
	if req == nil {
		return
	}
	a := fetchAnswer{request: r.requests, sessionCount: r.sessionCount, full: r.session == 0}
	if !a.full {
		if r.epoch++; r.epoch <= 0 {
			r.epoch = 1
		}
	}
	r.inFlight++
	if r.partitionsInSession == 0 { // the request makes the leader forget the last ones, and so the session
		r.endSession()
	}
	r.m.peers.Fetch(r.ctx, r.id.node, FetchLane+r.id.number, req, func(got Fetched) {
		a.Fetched = got
		r.arrived(a)
	})
}

// request builds the next Fetch request; nil if there is nothing to fetch.
func (r *round) request(now time.Time) *kmsg.FetchRequest {
	r.requests++
	full := r.session == 0
	topics := fetchTopics{allFlushed: r.allFlushed}
	if full {
		for _, id := range slices.SortedFunc(maps.Keys(r.all), kafkaproto.TopicPartition.Compare) {
			r.addToRequest(&topics, r.all[id], now)
		}
	} else {
		for _, f := range r.dirty {
			if r.all[f.key()] == f {
				r.addToRequest(&topics, f, now)
			}
		}
	}
	for _, f := range r.dirty {
		f.dirty = false
	}
	clear(r.dirty)
	r.dirty = r.dirty[:0]
	if full && r.partitionsInSession == 0 {
		return nil
	}
	s := &r.m.replica
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID = r.m.nodeID
	self, _ := r.m.broker(r.m.nodeID)
	req.ReplicaState.ID, req.ReplicaState.Epoch = r.m.nodeID, self.Epoch
	req.MinBytes, req.MaxBytes = s.minBytes, s.responseSize
	if (!full || r.sessionless) && r.partitionsInSession > 0 {
		req.MaxWaitMillis = int32(s.wait.Milliseconds())
	} // the request that opens a session does not wait at the leader: nothing can be added to the session before its answer
	req.SessionID, req.SessionEpoch = r.session, r.epoch
	if r.inFlight+r.inFlightBefore == 0 {
		req.UnknownTags.Set(kafkaproto.TagAllReceived, nil)
	}
	if r.pipelined && r.inFlight > 0 {
		req.UnknownTags.Set(kafkaproto.TagPipelined, nil)
	}
	if req.Topics = topics.list; r.allFlushed {
		req.UnknownTags.Set(kafkaproto.TagAllFlushed, nil)
	}
	if !full {
		r.forget = slices.DeleteFunc(r.forget, func(id kafkaproto.TopicPartition) bool {
			f := r.all[id]
			return f != nil && f.inSession // named again; the leader handles forgotten partitions last
		})
		req.ForgottenTopics = forgotten(r.forget)
	}
	r.forget = nil
	return req
}

// addToRequest adds a partition to a request, if it may be fetched now.
func (r *round) addToRequest(topics *fetchTopics, f *following, now time.Time) {
	next, report, ok := f.nextFetch(now)
	if !ok {
		return
	}
	if wait := f.throttleWait(now); wait > 0 {
		f.throttledUntil = now.Add(wait)
		r.delay(f, now)
		return
	}
	f.noteReported(report)
	f.p.mu.Lock()
	high := f.knownHighWatermark()
	f.p.mu.Unlock()
	f.sent.FlushedEnd = next.FlushedEnd
	if flushOnly := r.pipelined && f.inSession && f.sent == next; !flushOnly {
		f.sent, f.sentIn = next, r.requests
	}
	if !f.inSession {
		f.inSession = true
		r.partitionsInSession++
	}
	p := topics.add(f, next, high, r.m.replica.partitionSize)
	setReportTags(&p.UnknownTags, report)
}

// fetchTopics groups the partitions of a request by topic.
type fetchTopics struct {
	list       []kmsg.FetchRequestTopic
	at         map[kafkaproto.TopicID]int
	allFlushed bool // the request has kafkaproto.TagAllFlushed
}

// add adds a partition, and returns it. The pointer is valid until the next call.
func (t *fetchTopics) add(f *following, next replication.Fetch, high kafkaproto.Offset, maxBytes int32) *kmsg.FetchRequestTopicPartition {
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
	f.offerReads(&p.UnknownTags)
	if f.suspect >= 0 {
		p.UnknownTags.Set(kafkaproto.TagCorruptAt, be64(int64(f.suspect)))
		f.suspect = kafkaproto.NoOffset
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
