package broker

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/shares"
	"github.com/streambus/streambus/shares/leader"
)

// shareFetch is one ShareFetch request that is being handled.
//
// It takes records on the connection's goroutine. If there are none, it waits for its partitions and for their deliveries, without a goroutine. Whenever one of
// them has something, a task tries again. It is answered when that is over, and all acknowledgements that came with it are stored.
type shareFetch struct {
	s          *sharing
	r          *request
	image      *controller.Image
	session    *shareSession
	first      bool // the session begins; the answer then names every partition
	last       bool // the session ends with the answer
	partitions []sessionKey
	records    int
	size       int
	exact      bool
	maxBytes   int
	minBytes   int
	wait       time.Duration
	acks       []shareAck
	parts      atomic.Int32 // that are not done: of the request's acknowledgements, and the fetch; see partDone

	mu      sync.Mutex // held while records are taken; guards all below until the fetch is over
	over    bool
	got     []shareGot
	waiter  *partition.Waiter
	waiting []waitingShare
	timer   env.Timer
}

// shareGot is what a fetch has of a partition.
type shareGot struct {
	at sessionKey
	leader.Got
	err error
}

type waitingShare struct {
	key  shares.Key
	part *partition.Partition
}

// partDone is called for each part of the request that is done. parts counts down from 0, to which begin adds their number.
func (f *shareFetch) partDone() {
	if f.parts.Add(-1) == 0 {
		f.answer()
	}
}

// begin fetches, or waits for records.
func (f *shareFetch) begin() {
	f.mu.Lock()
	if len(f.partitions) == 0 || f.take(false) || f.wait <= 0 {
		f.finish()
	} else if !f.r.wait(f.giveUp) {
		f.finish()
	} else {
		f.waiter = partition.NewWaiter(func() { f.s.tasks.Run(f.takeAgain) })
		f.register()
		f.timer = f.s.env.Clock.AfterFunc(f.wait, f.timeIsUp)
		if f.take(false) { // what came before the waiter was there
			f.finish()
		}
	}
	f.mu.Unlock()
	if f.parts.Add(int32(len(f.acks))+1) == 0 {
		f.answer()
	}
}

// register waits for the partitions themselves. Their deliveries are given the waiter by take.
func (f *shareFetch) register() {
	for _, at := range f.partitions {
		if part, err := f.s.findPartition(f.image, at); err == nil {
			part.Wait(f.waiter)
			f.waiting = append(f.waiting, waitingShare{f.keyOf(at), part})
		}
	}
}

func (f *shareFetch) keyOf(at sessionKey) shares.Key {
	return shares.Key{Group: f.session.group, Topic: at.id, Partition: at.partition}
}

// takeAgain is a task, see package taskpool.
func (f *shareFetch) takeAgain() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.over {
		return
	}
	f.waiter.Arm()
	if f.take(false) {
		f.finish()
	}
}

// timeIsUp is called when max.wait.ms have passed.
func (f *shareFetch) timeIsUp() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.over {
		f.take(true)
		f.finish()
	}
}

// giveUp is called when the connection drains or was closed. The records are for others.
// It is also called when a gateway ends the wait, whose member still wants them.
func (f *shareFetch) giveUp() {
	if f.r.conn.forwarded && f.r.ctx.Err() == nil {
		f.timeIsUp()
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.over {
		f.finish()
	}
}

// finish ends the fetch. mu is held.
func (f *shareFetch) finish() {
	f.over = true
	for _, w := range f.waiting {
		w.part.Unwait(f.waiter)
		f.s.deliveries.Unwait(w.key, f.waiter)
	}
	if f.waiting = nil; f.timer != nil {
		f.timer.Stop()
	}
	f.partDone()
}

// take takes records from the partitions in turn. It returns whether there is something to answer. With anyway, min.bytes does not matter.
//
// Partitions that don't exist, or that the client may not read, end the wait only if there are no others, as in Kafka.
func (f *shareFetch) take(anyway bool) bool {
	f.image = f.s.quorum.Image()
	f.got = f.got[:0]
	bytes, records, urgent, anyKnown := 0, f.records, false, false
	parts := make([]*partition.Partition, len(f.partitions))
	for i, at := range f.partitions {
		err := f.r.authorizeTopic(readTopic, f.image, at)
		if err == nil {
			parts[i], err = f.s.findPartition(f.image, at)
		}
		if anyKnown = anyKnown || err == nil || wantsLeader(err); err != nil {
			f.got = append(f.got, shareGot{at: at, err: err})
			urgent = urgent || wantsLeader(err)
		}
	}
	o := f.s.deliveries.Options(f.session.group)
	if !anyway && f.minBytes > 1 && !f.enough(parts, &o) {
		return urgent || !anyKnown
	}
	for i, at := range f.partitions {
		if parts[i] == nil || records <= 0 || bytes >= f.maxBytes {
			continue
		}
		got, err := f.s.deliveries.Take(f.keyOf(at), parts[i], &o, &leader.Wanted{
			Member: f.session.member, MaxBytes: f.maxBytes - bytes, OneBatch: bytes == 0, Records: records, Exact: f.exact, Size: f.size, Waiter: f.waiter,
		})
		parts[i].CountFetch(got.Bytes, false, err != nil)
		if err != nil || len(got.Taken) > 0 {
			f.got = append(f.got, shareGot{at: at, Got: got, err: err})
			urgent = true
		}
		bytes += got.Bytes
		for _, t := range got.Taken {
			records -= int(t.Last-t.First) + 1
		}
	}
	if bytes > 0 && f.s.isOver(f.session) { // its records were freed before it had these
		for _, at := range f.partitions {
			f.s.deliveries.Release(f.keyOf(at), f.session.member)
		}
	}
	return urgent || !anyKnown
}

// enough tells whether min.bytes are there, without taking them. What is not known yet counts as enough.
func (f *shareFetch) enough(parts []*partition.Partition, o *leader.Options) bool {
	bytes := 0
	for i, at := range f.partitions {
		if parts[i] != nil && bytes < f.minBytes {
			bytes += f.s.deliveries.Available(f.keyOf(at), parts[i], o)
		}
	}
	return bytes >= f.minBytes
}

// answer builds the response when all parts of the request are done.
func (f *shareFetch) answer() {
	resp := kmsg.NewPtrShareFetchResponse()
	resp.AcquisitionLockTimeoutMillis = int32(f.s.deliveries.LockTime(f.session.group).Milliseconds())
	var records [][][]env.Span // by their place in the response
	topicIndex := map[kafkaproto.TopicID]int{}
	partitionIndex := map[sessionKey]int{}
	place := func(at sessionKey) (*kmsg.ShareFetchResponseTopicPartition, *[]env.Span) {
		i, ok := topicIndex[at.id]
		if !ok {
			i = len(resp.Topics)
			topicIndex[at.id] = i
			resp.Topics, records = append(resp.Topics, kmsg.ShareFetchResponseTopic{TopicID: at.id}), append(records, nil)
		}
		t := &resp.Topics[i]
		j, ok := partitionIndex[at]
		if !ok {
			j = len(t.Partitions)
			partitionIndex[at] = j
			t.Partitions, records[i] = append(t.Partitions, kmsg.ShareFetchResponseTopicPartition{Partition: at.partition}), append(records[i], nil)
		}
		return &t.Partitions[j], &records[i][j]
	}
	if f.first {
		for _, at := range f.partitions {
			place(at)
		}
	}
	bytes := 0
	for i := range f.got {
		g := &f.got[i]
		out, spans := place(g.at)
		if g.err != nil {
			f.addError(resp, out, g)
			continue
		}
		for _, t := range g.Taken {
			out.AcquiredRecords = append(out.AcquiredRecords, kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{FirstOffset: int64(t.First), LastOffset: int64(t.Last), DeliveryCount: t.Count})
		}
		*spans = g.Spans
		bytes += g.Bytes
		f.s.moveToEnd(f.session, g.at)
		f.lend(g)
	}
	for i := range f.acks {
		out, _ := place(f.acks[i].at)
		out.AcknowledgeErrorCode, out.AcknowledgeErrorMessage = kafkaproto.Code(f.acks[i].err), kafkaproto.Message(f.acks[i].err)
	}
	if event := f.s.events.Fetched; event != nil {
		event(bytes)
	}
	resp.ThrottleMillis = f.r.throttle(f.r.use(security.ConsumerByteRate, float64(bytes)))
	chunks, size := kafkaproto.EncodeShareFetch(f.r.header.Version, f.r.header.CorrelationID, resp, func(topic, partition int) []env.Span { return records[topic][partition] })
	f.r.replyChunks(chunks, size, f.release)
	if f.last {
		f.s.end(f.session)
	}
}

func (f *shareFetch) addError(resp *kmsg.ShareFetchResponse, out *kmsg.ShareFetchResponseTopicPartition, g *shareGot) {
	out.ErrorCode, out.ErrorMessage = kafkaproto.Code(g.err), kafkaproto.Message(g.err)
	out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = f.s.leaderFor(f.r, g.at, g.err,
		func(id int32) bool {
			return slices.ContainsFunc(resp.NodeEndpoints, func(n kmsg.ShareFetchResponseNodeEndpoint) bool { return n.NodeID == id })
		},
		func(id int32, l controller.Listener, rack *string) {
			resp.NodeEndpoints = append(resp.NodeEndpoints, kmsg.ShareFetchResponseNodeEndpoint{NodeID: id, Host: l.Host, Port: l.Port, Rack: rack})
		})
}

// lend is for files that the socket may read after the answer was sent, see fetch.lend.
func (f *shareFetch) lend(g *shareGot) {
	if slices.ContainsFunc(g.Spans, func(s env.Span) bool { return f.r.conn.sendsFile(s, f.r.bulk) }) {
		g.Read.Lend()
	}
}

// release is called when the answer was sent or dropped.
func (f *shareFetch) release() {
	for i := range f.got {
		if f.got[i].Read != nil {
			f.got[i].Read.Release()
		}
	}
}

// refuse tells a member after its wait that there are too many sessions.
func (f *shareFetch) refuse() {
	p, waits := park(f.r, func() kmsg.Response { return tooManySessions() })
	if waits {
		resp := tooManySessions()
		f.s.env.Clock.AfterFunc(f.wait, func() { p.reply(resp) })
	}
}

func tooManySessions() kmsg.Response {
	resp := kmsg.NewPtrShareFetchResponse()
	resp.ErrorCode = kafkaproto.ErrShareSessionLimitReached.Num
	return resp
}
