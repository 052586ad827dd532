package broker

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/coordinator/shares/leader"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/security"
)

// shareFetch is one ShareFetch request in progress.
//
// It first tries to acquire records on the connection's reader goroutine. If there are none, it registers a waiter with
// its partitions and with their share state, and waits without a goroutine. Each time the waiter fires, a task tries
// again. The response is sent when the fetch has finished and all acknowledgements in the request have been persisted.
type shareFetch struct {
	s          *shareServer
	r          *request
	session    *shareSession
	first      bool // the request opens the session, so the response lists every partition
	last       bool // the session closes after the response
	partitions []partitionKey
	maxRecords int
	batchSize  int
	exact      bool
	maxBytes   int
	minBytes   int
	maxWait    time.Duration
	acks       []shareAck
	parts      atomic.Int32 // the unfinished writes, plus one for the fetch and one for begin

	mu       sync.Mutex // held while records are acquired; guards the fields below until the fetch has finished
	finished bool
	results  []shareResult
	waiter   *partition.Waiter
	waiting  []waitingShare
	timer    env.Timer
	began    time.Time // when the timer was started
	ordered  bool      // the group is ordered by key
}

// shareResult holds the records acquired from one partition, or its error.
type shareResult struct {
	tp partitionKey
	leader.Got
	err error
}

type waitingShare struct {
	key  shares.Key
	part *partition.Partition
}

// partDone is called when one of parts has finished, and responds after the last of them.
func (f *shareFetch) partDone() {
	if f.parts.Add(-1) == 0 {
		f.respond()
	}
}

// begin acquires records, or starts waiting for them.
func (f *shareFetch) begin() {
	f.mu.Lock()
	if len(f.partitions) == 0 || f.acquire(false) || f.maxWait <= 0 {
		f.finish()
	} else if !f.r.beginWait(f.abandon) {
		f.finish()
	} else {
		f.waiter = partition.NewWaiter(func() { f.s.tasks.Run(f.acquireAgain) })
		f.register()
		f.began = f.s.env.Clock.Now()
		f.timer = f.s.env.Clock.AfterFunc(f.maxWait, f.expire)
		f.acquireOrWait() // records may have arrived before the waiter was registered
	}
	f.mu.Unlock()
	f.partDone()
}

// register adds the waiter to the partitions. acquire adds it to their share state.
func (f *shareFetch) register() {
	image := f.s.quorum.Image()
	for _, tp := range f.partitions {
		if part, err := f.s.findPartition(image, tp); err == nil {
			part.Wait(f.waiter)
			f.waiting = append(f.waiting, waitingShare{f.keyOf(tp), part})
		}
	}
}

func (f *shareFetch) keyOf(tp partitionKey) shares.Key {
	return shares.Key{Group: f.session.group, Topic: tp.id, Partition: tp.partition}
}

// acquireAgain retries after the waiter has fired. It runs as a task, and must not block.
func (f *shareFetch) acquireAgain() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.finished {
		return
	}
	f.waiter.Arm()
	f.acquireOrWait()
}

// acquireOrWait finishes a waiting fetch if it can. Otherwise it shortens the wait if the member's own locks hold up keys.
func (f *shareFetch) acquireOrWait() {
	if f.acquire(false) {
		f.finish()
		return
	}
	if !f.ordered {
		return
	}
	for _, w := range f.waiting {
		if limit, ok := f.s.deliveries.MaxWait(w.key, f.session.member, f.began); ok && limit < f.maxWait {
			f.maxWait = limit
			f.timer.Reset(max(f.began.Add(limit).Sub(f.s.env.Clock.Now()), 0))
		}
	}
}

// expire finishes the fetch when max.wait.ms has passed.
func (f *shareFetch) expire() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.finished {
		f.acquire(true)
		f.finish()
	}
}

// abandon finishes the fetch when the connection is drained or closed, and leaves the records to other members. It is
// also called when a gateway cancels the wait. That member still wants records, so the fetch then acquires what is
// available.
func (f *shareFetch) abandon() {
	if f.r.conn.forwarded && f.r.ctx.Err() == nil {
		f.expire()
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.finished {
		f.finish()
	}
}

// finish ends the wait. The caller holds mu.
func (f *shareFetch) finish() {
	f.finished = true
	for _, w := range f.waiting {
		w.part.Unwait(f.waiter)
		f.s.deliveries.Unwait(w.key, f.waiter)
	}
	if f.waiting = nil; f.timer != nil {
		f.timer.Stop()
	}
	for i := range f.results {
		if g := &f.results[i]; g.Stored != nil {
			f.parts.Add(1)
			go f.awaitStored(g)
		}
	}
	f.partDone()
}

// awaitStored withholds records if their acquisition cannot be stored. That is no error: the member fetches again.
func (f *shareFetch) awaitStored(g *shareResult) {
	if !<-g.Stored {
		g.Got = leader.Got{Read: g.Read}
	}
	f.partDone()
}

// acquire acquires records from the partitions in session order, and reports whether the fetch should finish.
//
// As in Kafka, unknown and unauthorized partitions end the wait only if the request has no others.
func (f *shareFetch) acquire(ignoreMinBytes bool) bool {
	image := f.s.quorum.Image()
	f.results = f.results[:0]
	bytes, records, urgent, anyKnown := 0, f.maxRecords, false, false
	parts := make([]*partition.Partition, len(f.partitions))
	for i, tp := range f.partitions {
		err := f.r.authorizeTopic(readTopic, image, tp)
		if err == nil {
			parts[i], err = f.s.findPartition(image, tp)
		}
		if anyKnown = anyKnown || err == nil || needsLeaderHint(err); err != nil {
			f.results = append(f.results, shareResult{tp: tp, err: err})
			urgent = urgent || needsLeaderHint(err)
		}
	}
	o := f.s.deliveries.Options(f.session.group)
	f.ordered = o.OrderByKey
	if !ignoreMinBytes && f.minBytes > 1 && !f.enough(parts, &o) {
		return urgent || !anyKnown
	}
	copied := 0    // the part of bytes that is from diskless topics, and so in memory
	postponed := 0 // the first such partition usually has maxRecords, so the others are only read ahead
	for i, tp := range f.partitions {
		if parts[i] == nil || records <= 0 || bytes >= f.maxBytes {
			continue
		}
		wanted := leader.Wanted{
			Member: f.session.member, MaxBytes: f.maxBytes - bytes, OneBatch: bytes == 0, Records: records, Exact: f.exact, Size: f.batchSize, Waiter: f.waiter,
			Overbooked: postponed, Combined: bytes > 0, MaxUnpackedBytes: max(f.r.responsePool().recordAllowance()-bytes, 1),
		}
		if parts[i].HasReferences() {
			wanted.MaxBytes = min(wanted.MaxBytes, max(f.r.responsePool().recordAllowance()-copied, 0))
			if f.r.usesReferences() {
				wanted.References = partition.KeepReadableReferences
			}
		}
		got, err := f.s.deliveries.Take(f.keyOf(tp), parts[i], &o, &wanted)
		parts[i].CountFetch(got.Bytes, false, err != nil)
		if err == nil {
			f.r.client.Read(parts[i].TopicName(), got.Bytes)
		}
		if err != nil || len(got.Taken) > 0 {
			f.results = append(f.results, shareResult{tp: tp, Got: got, err: err})
			urgent = true
		}
		bytes += got.Bytes
		if got.Postponed {
			postponed++
		}
		if parts[i].HasReferences() {
			copied += got.Bytes
		}
		for _, t := range got.Taken {
			records -= int(t.Last-t.First) + 1
		}
		if len(got.Taken) > 0 && got.Taken[0].Apart {
			break
		}
	}
	if bytes > 0 {
		f.releaseIfEnded()
	}
	return urgent || !anyKnown
}

// releaseIfEnded releases the records that were acquired after the end of the session had released the others.
func (f *shareFetch) releaseIfEnded() {
	switch ended, closed := f.s.hasEnded(f.session); {
	case ended && closed:
		f.s.deliveries.HandBack(f.session.group, f.session.member)
	case ended:
		for _, tp := range f.partitions {
			f.s.deliveries.Release(f.keyOf(tp), f.session.member)
		}
	}
}

// enough reports whether min.bytes are available, without acquiring them. A partition whose state is not known yet
// counts as enough.
func (f *shareFetch) enough(parts []*partition.Partition, o *leader.Options) bool {
	bytes := 0
	for i, tp := range f.partitions {
		if parts[i] != nil && bytes < f.minBytes {
			bytes += f.s.deliveries.Available(f.keyOf(tp), parts[i], o, f.waiter)
		}
	}
	return bytes >= f.minBytes
}

// respond builds and sends the response, once all parts of the request have finished.
func (f *shareFetch) respond() {
	resp := kmsg.NewPtrShareFetchResponse()
	resp.AcquisitionLockTimeoutMillis = int32(f.s.deliveries.LockTime(f.session.group).Milliseconds())
	var records [][][]env.Span // indexed by topic and partition position in the response
	topicIndex := map[kafkaproto.TopicID]int{}
	partitionIndex := map[partitionKey]int{}
	entryFor := func(tp partitionKey) (*kmsg.ShareFetchResponseTopicPartition, *[]env.Span) {
		i, ok := topicIndex[tp.id]
		if !ok {
			i = len(resp.Topics)
			topicIndex[tp.id] = i
			resp.Topics, records = append(resp.Topics, kmsg.ShareFetchResponseTopic{TopicID: tp.id}), append(records, nil)
		}
		t := &resp.Topics[i]
		j, ok := partitionIndex[tp]
		if !ok {
			j = len(t.Partitions)
			partitionIndex[tp] = j
			t.Partitions, records[i] = append(t.Partitions, kmsg.ShareFetchResponseTopicPartition{Partition: tp.partition}), append(records[i], nil)
		}
		return &t.Partitions[j], &records[i][j]
	}
	if f.first {
		for _, tp := range f.partitions {
			entryFor(tp)
		}
	}
	bytes := 0
	for i := range f.results {
		g := &f.results[i]
		out, spans := entryFor(g.tp)
		if g.err != nil {
			f.addError(resp, out, g)
			continue
		}
		if g.Stored != nil && !f.s.deliveries.RestartLocks(f.keyOf(g.tp), f.session.member, g.Taken) {
			continue
		}
		for _, t := range g.Taken {
			out.AcquiredRecords = append(out.AcquiredRecords, kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{FirstOffset: int64(t.First), LastOffset: int64(t.Last), DeliveryCount: t.Count})
		}
		*spans = g.Spans
		bytes += g.Bytes
		f.s.moveToEnd(f.session, g.tp)
		f.lend(g)
	}
	for i := range f.acks {
		out, _ := entryFor(f.acks[i].tp)
		out.AcknowledgeErrorCode, out.AcknowledgeErrorMessage = kafkaproto.Code(f.acks[i].err), kafkaproto.Message(f.acks[i].err)
	}
	if event := f.s.events.Fetched; event != nil {
		event(bytes)
	}
	resp.ThrottleMillis = f.r.throttle(f.r.recordUsage(security.ConsumerByteRate, float64(bytes)))
	chunks, size := kafkaproto.EncodeShareFetch(f.r.header.Version, f.r.header.CorrelationID, resp, func(topic, partition int) []env.Span { return records[topic][partition] })
	f.r.replyChunks(chunks, size, f.release)
	if f.last {
		f.s.end(f.session)
	}
}

func (f *shareFetch) addError(resp *kmsg.ShareFetchResponse, out *kmsg.ShareFetchResponseTopicPartition, g *shareResult) {
	out.ErrorCode, out.ErrorMessage = kafkaproto.Code(g.err), kafkaproto.Message(g.err)
	out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = f.s.leaderFor(f.r, g.tp, g.err,
		func(id int32) bool {
			return slices.ContainsFunc(resp.NodeEndpoints, func(n kmsg.ShareFetchResponseNodeEndpoint) bool { return n.NodeID == id })
		},
		func(id int32, l controller.Listener, rack *string) {
			resp.NodeEndpoints = append(resp.NodeEndpoints, kmsg.ShareFetchResponseNodeEndpoint{NodeID: id, Host: l.Host, Port: l.Port, Rack: rack})
		})
}

// lend protects files that the socket may read after the response has been sent; see fetch.lend.
func (f *shareFetch) lend(g *shareResult) {
	if slices.ContainsFunc(g.Spans, func(s env.Span) bool { return f.r.conn.sendsFile(s, f.r.bulk) }) {
		g.Read.Lend()
	}
}

// release frees the log reads once the response has been sent or dropped.
func (f *shareFetch) release() {
	for i := range f.results {
		if f.results[i].Read != nil {
			f.results[i].Read.Release()
		}
	}
}

// rejectSessionLimit responds with SHARE_SESSION_LIMIT_REACHED after max.wait.ms.
func (f *shareFetch) rejectSessionLimit() {
	p, waits := newWaitingRequest(f.r, func() kmsg.Response { return tooManySessions() })
	if waits {
		resp := tooManySessions()
		f.s.env.Clock.AfterFunc(f.maxWait, func() { p.reply(resp) })
	}
}

func tooManySessions() kmsg.Response {
	resp := kmsg.NewPtrShareFetchResponse()
	resp.ErrorCode = kafkaproto.ErrShareSessionLimitReached.Num
	return resp
}
