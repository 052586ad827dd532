package sim

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
)

// fetchServer serves followers' fetches. It has fetch sessions like those of package broker.
// Everything except the waiters' functions runs on the goroutine of Run.
type fetchServer struct {
	l        *process
	last     int32
	sessions map[int32]*session
	closed   map[int32]chan struct{} // by follower; closed when its connections are reset
}

type session struct {
	epoch   int32
	order   []kafkaproto.TopicPartition
	parts   map[kafkaproto.TopicPartition]*sessionPart
	waiting *pendingFetch
	contact partition.FollowerSession

	sentRecords bool // in the last response
}

type sessionPart struct {
	requested kmsg.FetchRequestTopicPartition
	report    kafkaproto.FollowerReport // decoded from requested
	high      int64
	start     int64
	cursor    log.Cursor
	tiered    kafkaproto.Offset
}

// pendingFetch is a fetch that waits for records.
type pendingFetch struct {
	f       *fetchServer
	session *session
	id      int32
	req     *kmsg.FetchRequest
	reply   func(any)
	waiter  *partition.Waiter
	on      []*partition.Partition
	timer   *event
	over    bool

	reportOnly bool // see kafkaproto.TagPipelined
}

func newFetchServer(l *process) *fetchServer {
	return &fetchServer{l: l, sessions: map[int32]*session{}, closed: map[int32]chan struct{}{}}
}

// connection returns a channel that is closed with a follower's current connections.
func (f *fetchServer) connection(follower int32) <-chan struct{} {
	if f.closed[follower] == nil {
		f.closed[follower] = make(chan struct{})
	}
	return f.closed[follower]
}

func (f *fetchServer) disconnect(follower int32) {
	if closed := f.closed[follower]; closed != nil {
		close(closed)
		delete(f.closed, follower)
	}
}

// serve responds to a fetch, possibly after a delay.
func (f *fetchServer) serve(req *kmsg.FetchRequest, reply func(any)) {
	p := &pendingFetch{f: f, req: req, reply: reply}
	if code := p.open(); code != 0 {
		resp := kmsg.NewPtrFetchResponse()
		resp.ErrorCode = code
		reply(resp)
		return
	}
	p.session.contact.Requested(kafkaproto.HasTag(&req.UnknownTags, kafkaproto.TagAllReceived), f.connection(req.ReplicaState.ID))
	p.session.update(req, f.l.manager)
	p.reportOnly = p.session.sentRecords && kafkaproto.HasTag(&req.UnknownTags, kafkaproto.TagPipelined)
	newWaiter := partition.NewReplicaWaiter
	if f.l.s.plan.operated() {
		newWaiter = partition.NewServingReplicaWaiter
	}
	p.waiter = newWaiter(func() {
		f.l.s.after(0, &event{owner: f.l.n, process: f.l, what: "news", do: func() { p.news() }})
	})
	for _, id := range p.session.order {
		if part, err := f.l.manager.Partition(id); err == nil {
			part.Wait(p.waiter)
			p.on = append(p.on, part)
		}
	}
	p.session.waiting = p
	if p.look(req.MaxWaitMillis == 0 || p.reportOnly) {
		return
	}
	wait := time.Duration(req.MaxWaitMillis) * time.Millisecond
	p.timer = f.l.s.after(wait, &event{owner: f.l.n, process: f.l, what: "fetch waited", do: func() { p.look(true) }})
}

// open finds or makes the session, or returns an error code.
func (p *pendingFetch) open() int16 {
	f := p.f
	if p.req.SessionEpoch == 0 {
		f.last++
		p.id, p.session = f.last, &session{epoch: 1, parts: map[kafkaproto.TopicPartition]*sessionPart{}}
		f.sessions[p.id] = p.session
		return 0
	}
	p.id, p.session = p.req.SessionID, f.sessions[p.req.SessionID]
	switch {
	case p.session == nil:
		return kafkaproto.ErrFetchSessionIDNotFound.Num
	case p.session.epoch != p.req.SessionEpoch:
		return kafkaproto.ErrInvalidFetchSessionEpoch.Num
	}
	p.session.epoch++
	if before := p.session.waiting; before != nil {
		before.look(true)
	}
	return 0
}

func (s *session) update(req *kmsg.FetchRequest, m *partition.Manager) {
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			id := kafkaproto.TopicPartition{Topic: t.TopicID, Partition: kafkaproto.PartitionID(p.Partition)}
			if s.parts[id] == nil {
				s.order = append(s.order, id)
				s.parts[id] = &sessionPart{high: -1}
			}
			s.parts[id].requested, s.parts[id].high = p, -1 // as the broker's sessions do for followers
			s.parts[id].report = kafkaproto.ReadFollowerReport(&p, kafkaproto.HasTag(&req.UnknownTags, kafkaproto.TagAllFlushed))
		}
	}
	for _, t := range req.ForgottenTopics {
		for _, p := range t.Partitions {
			id := kafkaproto.TopicPartition{Topic: t.TopicID, Partition: kafkaproto.PartitionID(p)}
			delete(s.parts, id)
			if forgotten, err := m.Partition(id); err == nil {
				s.contact.Forget(forgotten)
			}
			s.order = slices.DeleteFunc(s.order, func(o kafkaproto.TopicPartition) bool { return o == id })
		}
	}
}

func (p *pendingFetch) news() {
	if p.over {
		return
	}
	p.waiter.Arm()
	p.look(false)
}

// look reads all partitions. It responds if there are enough bytes, or if the fetch has waited long enough.
func (p *pendingFetch) look(last bool) bool {
	if p.over {
		return true
	}
	resp := kmsg.NewPtrFetchResponse()
	resp.SessionID = p.id
	if p.req.SessionEpoch == 0 && p.id%2 == 0 { // the other sessions are like those of earlier releases
		resp.UnknownTags.Set(kafkaproto.TagAllFlushed, nil)
	}
	if p.req.SessionEpoch == 0 && p.id%5 != 2 { // likewise
		resp.UnknownTags.Set(kafkaproto.TagPipelined, nil)
	}
	enough := false
	var cur *kmsg.FetchResponseTopic
	for _, id := range p.session.order {
		part := p.session.parts[id]
		out, urgent := p.read(id, part)
		enough = enough || urgent
		if !urgent && (out.HighWatermark == part.high && out.LogStartOffset == part.start && tieredEnd(&out) == part.tiered) {
			continue
		}
		if cur == nil || cur.TopicID != id.Topic {
			resp.Topics = append(resp.Topics, kmsg.FetchResponseTopic{TopicID: id.Topic})
			cur = &resp.Topics[len(resp.Topics)-1]
		}
		cur.Partitions = append(cur.Partitions, out)
	}
	if !enough && !last {
		return false
	}
	p.respond(resp)
	return true
}

func (p *pendingFetch) respond(resp *kmsg.FetchResponse) {
	p.over = true
	if p.timer != nil {
		p.f.l.s.cancel(p.timer)
	}
	for _, part := range p.on {
		part.Unwait(p.waiter)
	}
	if p.session.waiting == p {
		p.session.waiting = nil
	}
	p.session.sentRecords = false
	for i := range resp.Topics {
		t := &resp.Topics[i]
		for j := range t.Partitions {
			out := &t.Partitions[j]
			p.session.sentRecords = p.session.sentRecords || len(out.RecordBatches) > 0
			part := p.session.parts[kafkaproto.TopicPartition{Topic: t.TopicID, Partition: kafkaproto.PartitionID(out.Partition)}]
			if part.high, part.start, part.tiered = out.HighWatermark, out.LogStartOffset, tieredEnd(out); out.ErrorCode != 0 {
				part.high = -1
			}
		}
	}
	p.session.contact.Responding(p.f.l.clock.Now())
	p.reply(resp)
}

// read reads one partition, and reports whether the fetch must complete immediately.
func (p *pendingFetch) read(id kafkaproto.TopicPartition, part *sessionPart) (out kmsg.FetchResponseTopicPartition, urgent bool) {
	out = kmsg.NewFetchResponseTopicPartition()
	out.Partition, out.HighWatermark, out.LogStartOffset = int32(id.Partition), -1, -1
	on, err := p.f.l.manager.Partition(id)
	if err != nil {
		out.ErrorCode = kafkaproto.Code(err)
		return out, true
	}
	r := partition.ReadRequest{
		Offset: kafkaproto.Offset(part.requested.FetchOffset), MaxBytes: int(part.requested.PartitionMaxBytes), MinOneBatch: true,
		CurrentLeaderEpoch: kafkaproto.LeaderEpoch(part.requested.CurrentLeaderEpoch), LastFetchedEpoch: kafkaproto.LeaderEpoch(part.requested.LastFetchedEpoch),
		ReplicaID: p.req.ReplicaState.ID, BrokerEpoch: p.req.ReplicaState.Epoch, Report: part.report, FollowerStart: kafkaproto.Offset(part.requested.LogStartOffset),
		Cursor: &part.cursor, Session: &p.session.contact,
	}
	if p.reportOnly {
		r.MaxBytes, r.MinOneBatch = 0, false
	}
	res := on.Read(r)
	switch {
	case res.Err != nil:
		out.ErrorCode = kafkaproto.Code(res.Err)
		return out, true
	case res.Diverging != nil:
		out.HighWatermark, out.LogStartOffset = int64(res.HighWatermark), int64(res.LogStart)
		out.DivergingEpoch.Epoch, out.DivergingEpoch.EndOffset = int32(res.Diverging.Epoch), int64(res.Diverging.End)
		return out, true
	}
	out.HighWatermark, out.LogStartOffset = int64(res.HighWatermark), int64(res.LogStart)
	if res.TieredEnd >= 0 {
		out.UnknownTags.Set(kafkaproto.TagTieredEnd, kafkaproto.AppendInt64s(nil, int64(res.TieredEnd)))
	}
	if res.SyncRequired {
		out.UnknownTags.Set(kafkaproto.TagSyncRequired, nil)
	}
	if out.RecordBatches, err = readSpans(res.Read); err != nil {
		out.ErrorCode = kafkaproto.ErrKafkaStorageError.Num
		return out, true
	}
	return out, len(out.RecordBatches) > 0 || out.HighWatermark > max(part.requested.HighWatermark, part.high) || res.SyncIsDue(part.report)
}

func tieredEnd(p *kmsg.FetchResponseTopicPartition) kafkaproto.Offset {
	return kafkaproto.TaggedOffset(&p.UnknownTags, kafkaproto.TagTieredEnd)
}

// readSpans copies the records, and releases the read.
func readSpans(r *log.Read) ([]byte, error) {
	defer r.Release()
	return r.Append([]byte{})
}
