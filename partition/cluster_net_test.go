package partition

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// fakeNet delays and drops messages. Node 0 is the controller.
type fakeNet struct {
	idleFetches atomic.Int64 // requests with kafkaproto.TagIdle

	mu       sync.Mutex
	rng      *rand.Rand
	isolated [4]bool // isolated from all other nodes
	dead     [4]bool // refuses connections
	drop     int     // percent of responses that are lost
	slow     time.Duration

	fetches, named int // requests, and partitions in them
	// blocksLane, if not nil, reports whether the responses on a lane wait until heldUntil is closed.
	blocksLane func(lane int) bool
	heldUntil  chan struct{}

	last map[connection]requestSlot // of the latest request
}

type connection struct {
	from, to int32
	lane     int
}

// requestSlot keeps the requests and the responses of a connection in order.
type requestSlot struct{ admitted, responded chan struct{} }

func (f *fakeNet) nextTurn(c connection) (previous, own requestSlot) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.last == nil {
		f.last = map[connection]requestSlot{}
	}
	previous, ok := f.last[c]
	if !ok {
		done := make(chan struct{})
		close(done)
		previous = requestSlot{done, done}
	}
	f.last[c] = requestSlot{make(chan struct{}), make(chan struct{})}
	return previous, f.last[c]
}

func (f *fakeNet) isCut(a, b int32) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.isolated[a] || f.isolated[b]
}

func (f *fakeNet) isolate(node int32, cut bool) {
	f.mu.Lock()
	f.isolated[node] = cut
	f.mu.Unlock()
}

// stop makes a node refuse connections, which the others can distinguish from a network partition.
func (f *fakeNet) stop(node int32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.isolated[node], f.dead[node] = true, true
}

func (f *fakeNet) isDead(node int32) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.dead[node]
}

// fate returns the delay of a message and whether it is lost.
func (f *fakeNet) fate() (delay time.Duration, lost bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.slow > 0 {
		delay = time.Duration(f.rng.Int64N(int64(f.slow)))
	}
	return delay, f.rng.IntN(100) < f.drop
}

func (f *fakeNet) count(req *kmsg.FetchRequest) {
	if kafkaproto.HasTag(&req.UnknownTags, kafkaproto.TagIdle) {
		f.idleFetches.Add(1)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fetches++
	for _, t := range req.Topics {
		f.named += len(t.Partitions)
	}
}

var errNet = errors.New("the network has lost it")

// link is a node's Peers. It encodes and decodes requests and responses, and overwrites a response's bytes when it is
// released.
type link struct{ n *clusterNode }

func (l link) travel(ctx context.Context) error {
	delay, lost := l.n.c.net.fate()
	if delay > 0 {
		select {
		case <-time.After(delay):
		case <-ctx.Done():
		}
	}
	if lost {
		return errNet
	}
	return ctx.Err()
}

func (l link) Fetch(ctx context.Context, node int32, lane int, req *kmsg.FetchRequest, then func(Fetched)) {
	previous, own := l.n.c.net.nextTurn(connection{l.n.id, node, lane})
	go func() {
		defer close(own.responded)
		<-previous.admitted
		admitted := sync.OnceFunc(func() { close(own.admitted) })
		resp, release, err := l.fetch(ctx, node, req, admitted)
		admitted()
		<-previous.responded
		net := &l.n.c.net
		net.mu.Lock()
		held, until := net.blocksLane != nil && net.blocksLane(lane), net.heldUntil
		net.mu.Unlock()
		if held {
			select {
			case <-until:
			case <-ctx.Done():
			}
		}
		then(Fetched{resp, release, err})
	}()
}

func (l link) fetch(ctx context.Context, node int32, req *kmsg.FetchRequest, admitted func()) (*kmsg.FetchResponse, func(), error) {
	to := l.n.c.nodes[node]
	if l.n.c.net.isCut(l.n.id, node) || !to.isAlive() {
		return nil, nil, errNet
	}
	l.n.c.net.count(req)
	var decoded kmsg.FetchRequest
	req.Version = 18
	decoded.Version = 18
	if err := decoded.ReadFrom(req.AppendTo(nil)); err != nil {
		return nil, nil, err
	}
	to.outside.RLock()
	server := to.fetches
	to.outside.RUnlock()
	given := server.serve(ctx, l.n, &decoded, admitted)
	if given == nil || l.n.c.net.isCut(l.n.id, node) {
		return nil, nil, errNet
	}
	if err := l.travel(ctx); err != nil {
		return nil, nil, err
	}
	given.Version = 18
	bytes := given.AppendTo(nil)
	resp := kmsg.NewPtrFetchResponse()
	resp.Version = 18
	if err := resp.ReadFrom(bytes); err != nil {
		return nil, nil, err
	}
	return resp, func() {
		for i := range bytes {
			bytes[i] = 0xee
		}
	}, nil
}

func (l link) Do(_ context.Context, node int32, _ int, req kmsg.Request) (kmsg.Response, error) {
	to := l.n.c.nodes[node]
	if l.n.c.net.isCut(l.n.id, node) || !to.isAlive() {
		return nil, errNet
	}
	list := req.(*kmsg.ListOffsetsRequest)
	topic, row := list.Topics[0], list.Topics[0].Partitions[0]
	out := kmsg.NewListOffsetsResponseTopicPartition()
	t, _ := l.n.c.image().Topic(topic.Topic)
	p := l.n.c.on(node, kafkaproto.TopicPartition{Topic: t.ID, Partition: kafkaproto.PartitionID(row.Partition)})
	if p == nil {
		return nil, errNet
	}
	r, err := p.ListOffset(ListRequest{Timestamp: row.Timestamp, Replica: list.ReplicaID >= 0, CurrentLeaderEpoch: kafkaproto.LeaderEpoch(row.CurrentLeaderEpoch)})
	out.Offset, out.ErrorCode = int64(r.Offset), kafkaproto.Code(err)
	resp := kmsg.NewPtrListOffsetsResponse()
	resp.Topics = []kmsg.ListOffsetsResponseTopic{{Partitions: []kmsg.ListOffsetsResponseTopicPartition{out}}}
	return resp, nil
}

// fetchServer is the leader's side of Fetch with sessions, modelled on the broker's.
type fetchServer struct {
	n        *clusterNode
	clock    env.Clock
	over     chan struct{}
	once     sync.Once
	mu       sync.Mutex
	last     int32
	sessions map[int32]*served

	offset atomic.Int64 // the last fetch offset
}

// served is a fetch session.
type served struct {
	epoch int32
	parts map[kafkaproto.TopicPartition]*servedPart
	end   chan struct{} // of the fetch that waits
	mu    sync.Mutex    // one fetch at a time

	contact                 FollowerSession
	sentRecords, reportOnly bool // see kafkaproto.TagPipelined
}

type servedPart struct {
	req    kmsg.FetchRequestTopicPartition
	report kafkaproto.FollowerReport // decoded from the request
	high   kafkaproto.Offset
	tiered kafkaproto.Offset
	start  int64
}

func newFetchServer(n *clusterNode, clock env.Clock) *fetchServer {
	return &fetchServer{n: n, clock: clock, over: make(chan struct{}), sessions: map[int32]*served{}}
}

func (s *fetchServer) close() { s.once.Do(func() { close(s.over) }) }

func (s *fetchServer) open(req *kmsg.FetchRequest) (session *served, id int32, code int16) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if req.SessionEpoch == 0 {
		s.last++
		session = &served{epoch: 1, parts: map[kafkaproto.TopicPartition]*servedPart{}, end: make(chan struct{})}
		s.sessions[s.last] = session
		return session, s.last, 0
	}
	session = s.sessions[req.SessionID]
	if session == nil {
		return nil, 0, kafkaproto.ErrFetchSessionIDNotFound.Num
	}
	if session.epoch != req.SessionEpoch {
		return nil, 0, kafkaproto.ErrInvalidFetchSessionEpoch.Num
	}
	session.epoch++
	close(session.end)
	session.end = make(chan struct{})
	return session, req.SessionID, 0
}

// serve returns the response, or nil if the node is down.
func (s *fetchServer) serve(ctx context.Context, from *clusterNode, req *kmsg.FetchRequest, admitted func()) *kmsg.FetchResponse {
	resp := kmsg.NewPtrFetchResponse()
	session, id, code := s.open(req)
	if resp.ErrorCode = code; code != 0 {
		return resp
	}
	session.mu.Lock()
	defer session.mu.Unlock()
	s.mu.Lock()
	end := session.end
	s.mu.Unlock()
	admitted()
	session.contact.Requested(kafkaproto.HasTag(&req.UnknownTags, kafkaproto.TagAllReceived), nil)
	resp.SessionID = id
	session.reportOnly = session.sentRecords && kafkaproto.HasTag(&req.UnknownTags, kafkaproto.TagPipelined)
	knowsAllFlushed := s.n.id != 2 // node 2 acts like an earlier release
	if knowsAllFlushed && req.SessionEpoch == 0 {
		resp.UnknownTags.Set(kafkaproto.TagAllFlushed, nil)
		resp.UnknownTags.Set(kafkaproto.TagPipelined, nil)
	}
	allFlushed := knowsAllFlushed && kafkaproto.HasTag(&req.UnknownTags, kafkaproto.TagAllFlushed)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			key := kafkaproto.TopicPartition{Topic: t.TopicID, Partition: kafkaproto.PartitionID(p.Partition)}
			s.offset.Store(p.FetchOffset)
			session.parts[key] = &servedPart{req: p, report: kafkaproto.ReadFollowerReport(&p, allFlushed), high: -1}
		}
	}
	for _, t := range req.ForgottenTopics {
		for _, p := range t.Partitions {
			key := kafkaproto.TopicPartition{Topic: t.TopicID, Partition: kafkaproto.PartitionID(p)}
			delete(session.parts, key)
			session.contact.Forget(s.n.c.on(s.n.id, key))
		}
	}
	if len(session.parts) == 0 {
		s.mu.Lock()
		delete(s.sessions, id)
		s.mu.Unlock()
	}
	fired := make(chan struct{}, 1)
	w := NewReplicaWaiter(func() { signal(fired) })
	for key := range session.parts {
		if p := s.n.c.on(s.n.id, key); p != nil {
			p.Wait(w)
			defer p.Unwait(w)
		}
	}
	timer := time.NewTimer(time.Duration(req.MaxWaitMillis) * time.Millisecond)
	defer timer.Stop()
	for last := req.MaxWaitMillis == 0 || session.reportOnly; ; {
		enough, ok := s.look(from, session, req, resp, last)
		if !ok {
			return nil
		}
		if enough || last {
			session.sentRecords = countWithRecords(resp.Topics) > 0
			session.contact.Responding(s.clock.Now())
			return resp
		}
		select {
		case <-fired:
			w.Arm()
		case <-timer.C:
			last = true
		case <-end:
			last = true
		case <-s.over:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

// look reads all partitions, and reports whether there is enough data to respond. Neither node may be down.
func (s *fetchServer) look(from *clusterNode, session *served, req *kmsg.FetchRequest, resp *kmsg.FetchResponse, last bool) (enough, ok bool) {
	from.outside.RLock()
	defer from.outside.RUnlock()
	s.n.outside.RLock()
	defer s.n.outside.RUnlock()
	if !from.alive || !s.n.alive || s.n.c.net.isCut(from.id, s.n.id) {
		return false, false
	}
	resp.Topics = nil
	for key, part := range session.parts {
		out, ready := s.read(key, part, req, &session.contact)
		if session.reportOnly {
			out.RecordBatches = nil
		}
		enough = enough || ready
		tiered := kafkaproto.TaggedOffset(&out.UnknownTags, kafkaproto.TagTieredEnd)
		if ready || last && (out.HighWatermark != int64(part.high) || tiered != part.tiered || out.LogStartOffset != part.start) {
			part.start = out.LogStartOffset
			part.high, part.tiered = kafkaproto.Offset(out.HighWatermark), tiered
			if out.ErrorCode != 0 {
				part.high = -1
			}
			resp.Topics = append(resp.Topics, kmsg.FetchResponseTopic{TopicID: key.Topic, Partitions: []kmsg.FetchResponseTopicPartition{out}})
		}
	}
	return enough, true
}

func (s *fetchServer) read(key kafkaproto.TopicPartition, part *servedPart, req *kmsg.FetchRequest, contact *FollowerSession) (out kmsg.FetchResponseTopicPartition, ready bool) {
	out = kmsg.NewFetchResponseTopicPartition()
	out.Partition = int32(key.Partition)
	out.HighWatermark = -1
	p := s.n.c.on(s.n.id, key)
	if p == nil {
		out.ErrorCode = kafkaproto.ErrUnknownTopicID.Num
		return out, true
	}
	r := ReadRequest{
		Offset: kafkaproto.Offset(part.req.FetchOffset), MaxBytes: int(part.req.PartitionMaxBytes), MinOneBatch: true,
		CurrentLeaderEpoch: kafkaproto.LeaderEpoch(part.req.CurrentLeaderEpoch), LastFetchedEpoch: kafkaproto.LeaderEpoch(part.req.LastFetchedEpoch),
		ReplicaID: req.ReplicaState.ID, BrokerEpoch: req.ReplicaState.Epoch, Report: part.report,
		FollowerStart: kafkaproto.Offset(part.req.LogStartOffset), Offer: OfferIn(&part.req.UnknownTags), Session: contact,
	}
	res := p.Read(r)
	out.HighWatermark, out.LogStartOffset = int64(res.HighWatermark), int64(res.LogStart)
	if res.TieredEnd >= 0 {
		out.UnknownTags.Set(kafkaproto.TagTieredEnd, kafkaproto.AppendInt64s(nil, int64(res.TieredEnd)))
	}
	switch {
	case res.Err != nil:
		out.ErrorCode, out.HighWatermark = kafkaproto.Code(res.Err), -1
		return out, true
	case res.Diverging != nil:
		out.DivergingEpoch.Epoch, out.DivergingEpoch.EndOffset = int32(res.Diverging.Epoch), int64(res.Diverging.End)
		return out, true
	}
	if res.SyncRequired {
		out.UnknownTags.Set(kafkaproto.TagSyncRequired, nil)
	}
	ready = res.Read.Bytes > 0 || res.SyncIsDue(part.report)
	out.RecordBatches = bytesOf(s.n.c.t, res)
	return out, ready
}
