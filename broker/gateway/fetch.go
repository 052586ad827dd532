package gateway

// A Fetch is sent to all leaders in parallel, and completes as soon as one has enough data. Waiting for all would delay
// each record by max.wait.ms.
//
//   - Requests to the other leaders stay in flight. The client's next Fetch usually repeats them, and reuses their
//     responses.
//   - If a leader's wait ends before the client's, it gets a new request for the remaining time.
//   - A response must list every partition. Those with a request in flight get the offsets that their leader last
//     reported.
//   - If a leader has reported none recently, or its last request was wasted, it first gets a request with no wait
//     time, and the Fetch waits for that response. Otherwise a client that is slow, or whose requests keep changing,
//     would get records from the fastest leader only.
//
// This file sees only full requests and responses. client_session.go and link_session.go implement fetch sessions.

import (
	"maps"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	// maxFetchBytes limits the total bytes requested from all leaders, because the gateway must buffer them.
	maxFetchBytes = 16 << 20
	// maxResponseAge is how long a leader's response may be reused.
	maxResponseAge = time.Second
	// responseGrace is how long a Fetch waits for a leader beyond max.wait.ms.
	responseGrace = 2 * time.Second
)

// source is a leader that the client fetches from.
type source struct {
	node      int32
	req       kmsg.FetchRequest   // its part of the client's latest request
	wanted    map[item]position   // the same, by partition
	upstream  *upstreamFetch      // nil once its response has gone to the client
	offsets   map[item]logOffsets // as the leader last reported them
	offsetsAt time.Time
	skipped   int // consecutive responses to the client that its records did not fit into
}

// position holds the parameters of a Fetch for one partition.
type position struct {
	offset                  int64
	epoch, lastEpoch, bytes int32
}

type logOffsets struct{ highWatermark, lastStable, logStart int64 }

// upstreamFetch is one Fetch request to a leader.
type upstreamFetch struct {
	until   time.Time // when its max wait ends
	result  atomic.Pointer[fetched]
	dropped atomic.Bool
}

// drop releases the response, now or when it arrives. The client will not receive it.
func (u *upstreamFetch) drop() {
	u.dropped.Store(true)
	if res := u.result.Load(); res != nil {
		res.frame.release()
	}
}

func dropUpstreamFetches(sources map[int32]*source) {
	for _, s := range sources {
		if s.upstream != nil {
			s.upstream.drop()
		}
	}
}

// fetched is a leader's response.
type fetched struct {
	resp   *kmsg.FetchResponse
	frame  *frame // nil if the leader did not respond
	at     time.Time
	bytes  int  // total size of the records
	urgent bool // has an error, a throttle time or a diverging epoch to report immediately
}

// fetch is the state of one Fetch request from the client.
type fetch struct {
	c        *Client
	r        Request
	req      *kmsg.FetchRequest
	session  *clientSession // nil without one
	maxBytes int
	waits    bool
	until    time.Time
	required []*upstreamFetch // must complete before the client gets its response
}

func (c *Client) fetch(r Request, sent *kmsg.FetchRequest) {
	req, session, err := c.joinSession(sent)
	if err != nil {
		r.Done(Response{Body: &kmsg.FetchResponse{Version: sent.Version, ErrorCode: err.Num}})
		return
	}
	now := c.o.Clock.Now()
	f := &fetch{c: c, r: r, req: req, session: session, maxBytes: min(max(int(req.MaxBytes), 0), maxFetchBytes), until: now}
	if f.waits = req.MaxWaitMillis > 0 && req.MinBytes > 0; f.waits {
		f.until = now.Add(time.Duration(req.MaxWaitMillis) * time.Millisecond)
	}
	previous := c.sources
	c.sources = f.split()
	for node, s := range c.sources {
		f.begin(s, previous[node], now)
	}
	dropUpstreamFetches(previous)
	c.fetching.Add(1)
	c.o.Go(func() {
		defer c.fetching.Done()
		f.wait()
		r.Done(f.buildResponse())
	})
}

// split finds the leaders and builds their requests. The requests omit the rack, so that no leader redirects the client
// to a follower. They also omit the client's tagged fields, which point into the client's frame.
func (f *fetch) split() map[int32]*source {
	image, sources := f.c.o.Image(), map[int32]*source{}
	for _, t := range f.req.Topics {
		for _, p := range t.Partitions {
			it := item{topic: t.Topic, topicID: t.TopicID, partition: p.Partition}
			node := f.c.leaderOf(partitionOf(image, it))
			s := sources[node]
			if s == nil {
				s = &source{node: node, req: kmsg.NewFetchRequest(), wanted: map[item]position{}}
				sources[node] = s
			}
			p.UnknownTags = kmsg.Tags{}
			s.req.Topics = appendPartition(s.req.Topics, it, p)
			s.wanted[it] = position{p.FetchOffset, p.CurrentLeaderEpoch, p.LastFetchedEpoch, p.PartitionMaxBytes}
		}
	}
	for _, s := range sources {
		s.req.Version, s.req.IsolationLevel, s.req.SessionEpoch = f.req.Version, f.req.IsolationLevel, lastEpoch
		s.req.ReplicaID, s.req.ReplicaState.ID, s.req.ReplicaState.Epoch = f.req.ReplicaID, f.req.ReplicaState.ID, f.req.ReplicaState.Epoch
		if undelayed(f.req) {
			s.req.UnknownTags.Set(kafkaproto.TagUndelayed, nil)
		}
		s.req.MinBytes, s.req.MaxBytes = f.req.MinBytes, int32((f.maxBytes+len(sources)-1)/len(sources))
	}
	return sources
}

// begin gives a source its upstream fetch. previous is the same leader's source in the client's last Fetch, or nil.
// There are three cases:
//
//   - The previous upstream fetch is unconsumed, has the same parameters, and is usable. It is taken over.
//   - The previous one was consumed, and its offsets are recent. A new fetch waits as long as the client's.
//   - Otherwise, a new fetch is sent with no wait time, and the client's response waits for it.
func (f *fetch) begin(s, previous *source, now time.Time) {
	if previous != nil {
		s.offsets, s.offsetsAt, s.skipped = previous.offsets, previous.offsetsAt, previous.skipped
	}
	switch {
	case previous != nil && previous.upstream != nil && s.sameRequest(previous) && f.canReuse(previous.upstream, now):
		s.upstream, previous.upstream = previous.upstream, nil
	case previous != nil && previous.upstream == nil && s.hasFreshOffsets(now):
		f.send(s, f.until)
	default:
		f.send(s, now)
		f.required = append(f.required, s.upstream)
	}
}

func undelayed(req *kmsg.FetchRequest) bool {
	return kafkaproto.HasTag(&req.UnknownTags, kafkaproto.TagUndelayed)
}

func (s *source) sameRequest(other *source) bool {
	a, b := &s.req, &other.req
	return a.Version == b.Version && a.IsolationLevel == b.IsolationLevel && a.MinBytes == b.MinBytes && undelayed(a) == undelayed(b) &&
		a.ReplicaID == b.ReplicaID && a.ReplicaState.ID == b.ReplicaState.ID && maps.Equal(s.wanted, other.wanted)
}

// hasFreshOffsets reports whether the leader's last offsets can stand in for a response. They must be recent and cover
// every partition, and no high watermark may be below the client's fetch offset.
func (s *source) hasFreshOffsets(now time.Time) bool {
	for it, at := range s.wanted {
		if known, ok := s.offsets[it]; !ok || known.highWatermark < at.offset {
			return false
		}
	}
	return now.Sub(s.offsetsAt) < maxResponseAge
}

// canReuse reports whether the upstream fetch of an earlier request can serve this one. If it is in flight, it must not
// wait longer than this request. If it has completed, its response must be recent and have something to report.
func (f *fetch) canReuse(u *upstreamFetch, now time.Time) bool {
	res := u.result.Load()
	if res == nil {
		return !u.until.After(f.until)
	}
	return now.Sub(res.at) < maxResponseAge && (res.bytes > 0 || res.urgent)
}

// send sends a source's request, with a max wait that ends at until. Its arrival makes the leader complete the previous
// fetch on the link.
func (f *fetch) send(s *source, until time.Time) {
	c, req, u := f.c, s.req, &upstreamFetch{until: until}
	s.upstream = u
	req.MaxWaitMillis = int32(max(until.Sub(c.o.Clock.Now())+time.Millisecond-1, 0) / time.Millisecond)
	image, diskless := c.o.Image(), 0
	for _, t := range req.Topics {
		if c.resolves(image, item{topic: t.Topic, topicID: t.TopicID}) {
			diskless++
		}
	}
	references := req.Version >= 4 && req.ReplicaID < 0 && req.ReplicaState.ID < 0 && diskless > 0
	complete := func(o outcome) {
		if o.err != nil {
			o.resp = c.errorResponse(&req, kafkaproto.ErrNotLeaderOrFollower)
		}
		if u.result.Store(newFetched(o, c.o.Clock.Now())); u.dropped.Load() {
			o.frame.release()
		}
		select {
		case c.arrived <- struct{}{}:
		default:
		}
	}
	l := c.linkFor(linkKey{node: s.node, fetches: true}, references && diskless == len(req.Topics))
	reduced := l.session.reduce(req, s.wanted)
	l.send(f.r.Header.ClientID, reduced, references, func(o outcome) {
		if o.err == nil {
			l.session.complete(reduced, o.resp.(*kmsg.FetchResponse), s.wanted)
		}
		if !references || o.err != nil || u.dropped.Load() { // a dropped response never reaches the client
			complete(o)
			return
		}
		c.o.Go(func() {
			c.resolveFetch(o)
			complete(o)
		})
	})
}

func newFetched(o outcome, now time.Time) *fetched {
	res := &fetched{resp: o.resp.(*kmsg.FetchResponse), frame: o.frame, at: now}
	res.urgent = res.resp.ThrottleMillis > 0 || res.resp.ErrorCode != 0
	for _, p := range res.partitions {
		if o.err != nil {
			p.HighWatermark, p.LogStartOffset = -1, -1
		}
		res.bytes += len(p.RecordBatches)
		for _, span := range p.detached {
			res.bytes += span.Len
		}
		res.urgent = res.urgent || p.ErrorCode != 0 && !isUnknownPartition(p.ErrorCode) || p.DivergingEpoch.Epoch >= 0
	}
	return res
}

// wait blocks until it is time to respond to the client.
func (f *fetch) wait() {
	late := f.c.o.Clock.NewTimer(f.until.Sub(f.c.o.Clock.Now()) + responseGrace)
	defer late.Stop()
	for !f.poll() {
		select {
		case <-f.c.arrived:
		case <-late.C():
			return
		case <-f.c.draining.Done():
			return
		}
	}
}

// poll reports whether the responses so far are enough to respond to the client. If not, it sends a new request to each
// leader whose wait ended before the client's.
func (f *fetch) poll() bool {
	for _, u := range f.required {
		if u.result.Load() == nil {
			return false
		}
	}
	var early []*source
	bytes, inFlight, enough := 0, 0, false
	for _, s := range f.c.sources {
		res := s.upstream.result.Load()
		if res == nil {
			inFlight++
			continue
		}
		bytes += res.bytes
		enough = enough || res.urgent
		if s.upstream.until.Before(f.until) {
			early = append(early, s)
		} else if res.bytes > 0 && res.at.Before(f.until) {
			enough = true // the leader responded early, so it has found MinBytes satisfied or no more fits
		}
	}
	switch {
	case !f.waits:
		return inFlight == 0
	case enough || bytes >= int(f.req.MinBytes) || inFlight+len(early) == 0:
		return true
	}
	for _, s := range early {
		s.recordOffsets(s.upstream.result.Load())
		s.upstream.drop()
		f.send(s, f.until)
	}
	return false
}

func (s *source) recordOffsets(res *fetched) {
	s.offsets, s.offsetsAt = make(map[item]logOffsets, len(s.wanted)), res.at
	for it, p := range res.partitions {
		s.offsets[it] = logOffsets{p.HighWatermark, p.LastStableOffset, p.LogStartOffset}
	}
}

// partitionData is a leader's response for one partition.
type partitionData struct {
	*kmsg.FetchResponseTopicPartition
	detached []env.Span // the records, if they were detached from RecordBatches
}

func (res *fetched) partitions(yield func(item, partitionData) bool) {
	nth := 0
	for _, t := range res.resp.Topics {
		for i := range t.Partitions {
			p := partitionData{FetchResponseTopicPartition: &t.Partitions[i]}
			if res.frame != nil {
				p.detached = res.frame.detached[nth]
			}
			if nth++; !yield(item{topic: t.Topic, topicID: t.TopicID, partition: p.Partition}, p) {
				return
			}
		}
	}
}

// isUnknownPartition reports whether an error code means that a partition is not in the metadata.
func isUnknownPartition(code int16) bool {
	return code == kafkaproto.ErrUnknownTopicOrPartition.Num || code == kafkaproto.ErrUnknownTopicID.Num
}
