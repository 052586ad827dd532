package gateway

// A ShareFetch is sent to all leaders in parallel. When one has records, the others are made to respond immediately,
// and the responses are merged. Unlike in a Fetch, no request stays in flight, because it would lock records that the
// member has not requested.

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// rotationWaitMillis is the max wait when the member requests fewer records than there are leaders, so that the leaders
// must be polled in rotation.
const rotationWaitMillis = 50

type acknowledgements = []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch

// shareFetch is the state of one ShareFetch request from the client.
type shareFetch struct {
	c       *Client
	r       Request
	req     *kmsg.ShareFetchRequest
	member  member
	session *shareSession
	acks    map[item]acknowledgements
	unsent  []item // acks not forwarded: their leader has no session, so the member holds none of its records
	parts   []*part
}

func (c *Client) shareFetch(r Request, req *kmsg.ShareFetchRequest) {
	f := &shareFetch{c: c, r: r, req: req, member: memberOf(req.GroupID, req.MemberID), acks: map[item]acknowledgements{}}
	if err := f.openSession(); err != nil {
		r.Done(Response{Body: &kmsg.ShareFetchResponse{Version: req.Version, ErrorCode: kafkaproto.Code(err)}})
		return
	}
	f.split()
	f.splitLimits()
	image := c.o.Image()
	references := false
	for it := range f.session.partitions {
		references = references || c.resolves(image, it)
	}
	completed := make(chan *part, len(f.parts))
	for _, p := range f.parts {
		p.link.send(r.Header.ClientID, p.req, references, func(o outcome) {
			p.outcome = o
			completed <- p
		})
	}
	c.o.Go(func() {
		f.wait(completed)
		if references {
			f.resolve()
		}
		resp := f.buildResponse()
		if resp.ErrorCode != 0 || req.ShareSessionEpoch == lastEpoch {
			c.endSession(f.member) // releases the records acquired from the other leaders
		}
		r.Done(Response{Body: resp})
	})
}

// openSession finds or creates the session, and applies the request's added and forgotten partitions. It also collects
// the acknowledgements.
func (f *shareFetch) openSession() error {
	named := map[item]bool{}
	for _, t := range f.req.Topics {
		for _, p := range t.Partitions {
			it := item{topicID: t.TopicID, partition: p.Partition}
			if named[it] = true; len(p.AcknowledgementBatches) > 0 {
				f.acks[it] = append(f.acks[it], p.AcknowledgementBatches...)
			}
		}
	}
	s, first := f.c.sessions[f.member], f.req.ShareSessionEpoch == firstEpoch
	switch {
	case f.member.id == "", first && len(f.acks) > 0:
		return kafkaproto.ErrInvalidRequest
	case first && s != nil:
		s.epoch, s.partitions = firstEpoch, map[item]bool{}
	case first && len(f.c.sessions) >= maxSessions:
		return kafkaproto.ErrShareSessionLimitReached
	case first:
		s = &shareSession{partitions: map[item]bool{}, leaders: map[int32]leaderSession{}}
		f.c.sessions[f.member] = s
	case s == nil:
		return kafkaproto.ErrShareSessionNotFound
	case !s.advance(f.req.ShareSessionEpoch):
		return kafkaproto.ErrInvalidShareSessionEpoch
	}
	f.session = s
	maps.Copy(s.partitions, named)
	for _, t := range f.req.ForgottenTopicsData {
		for _, p := range t.Partitions {
			delete(s.partitions, item{topicID: t.TopicID, partition: p})
		}
	}
	return nil
}

// split builds a part for each leader of a partition that is fetched or acknowledged.
func (f *shareFetch) split() {
	image, byNode := f.c.o.Image(), map[int32][]item{}
	all := slices.AppendSeq(slices.Collect(maps.Keys(f.acks)), maps.Keys(f.session.partitions))
	slices.SortFunc(all, func(a, b item) int {
		return cmp.Or(bytes.Compare(a.topicID[:], b.topicID[:]), cmp.Compare(a.partition, b.partition))
	})
	for _, it := range slices.Compact(all) {
		node := f.c.leaderOf(partitionOf(image, it))
		byNode[node] = append(byNode[node], it)
	}
	if len(byNode) == 0 {
		byNode[f.c.o.NodeID] = nil // some broker must validate the request
	}
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		f.parts = append(f.parts, f.partFor(node, byNode[node]))
	}
}

// partFor builds the request that brings a leader's session up to date.
func (f *shareFetch) partFor(node int32, items []item) *part {
	req := *f.req
	req.Topics, req.ForgottenTopicsData = nil, nil
	previous := f.session.leaders[node]
	updated := leaderSession{f.c.link(linkKey{node, true, f.member}), map[item]bool{}}
	f.session.leaders[node] = updated
	if previous.link != updated.link || req.ShareSessionEpoch == firstEpoch {
		req.ShareSessionEpoch, previous.partitions = firstEpoch, map[item]bool{}
	}
	for _, it := range items {
		p := kmsg.ShareFetchRequestTopicPartition{Partition: it.partition, AcknowledgementBatches: f.acks[it]}
		if req.ShareSessionEpoch == firstEpoch && p.AcknowledgementBatches != nil {
			f.unsent, p.AcknowledgementBatches = append(f.unsent, it), nil
		}
		if n := len(req.Topics); n == 0 || req.Topics[n-1].TopicID != it.topicID {
			req.Topics = append(req.Topics, kmsg.ShareFetchRequestTopic{TopicID: it.topicID})
		}
		last := &req.Topics[len(req.Topics)-1]
		last.Partitions = append(last.Partitions, p)
		previous.partitions[it] = true // the leader adds every listed partition to its session
		if f.session.partitions[it] && f.req.ShareSessionEpoch != lastEpoch {
			updated.partitions[it] = true
		}
	}
	for it := range previous.partitions {
		if !updated.partitions[it] {
			req.ForgottenTopicsData = append(req.ForgottenTopicsData, kmsg.ShareFetchRequestForgottenTopicsData{TopicID: it.topicID, Partitions: []int32{it.partition}})
		}
	}
	return &part{node: node, req: &req, link: updated.link}
}

// splitLimits gives each leader its share of the byte and record limits. If the record limit is strict (KIP-1206), the
// shares add up to it exactly, and the remainder rotates among the leaders.
func (f *shareFetch) splitLimits() {
	s, n, records := f.session, len(f.parts), max(int(f.req.MaxRecords), 0)
	s.rotation++
	for i, p := range f.parts {
		req := p.req.(*kmsg.ShareFetchRequest)
		req.MaxBytes = int32((min(max(int(req.MaxBytes), 0), maxFetchBytes) + n - 1) / n)
		if req.ShareAcquireMode != 1 {
			req.MaxRecords = int32((records + n - 1) / n)
			continue
		}
		req.MaxRecords = int32((records + (i+s.rotation)%n) / n)
		switch {
		case records == 0 || records >= n:
		case s.emptyFetches < n: // a leader had records recently, so rotate back to it without waiting
			req.MaxWaitMillis = 0
		default:
			req.MaxWaitMillis = min(req.MaxWaitMillis, rotationWaitMillis)
		}
	}
}

// wait blocks until all parts have completed.
func (f *shareFetch) wait(completed <-chan *part) {
	pending, draining := slices.Clone(f.parts), f.c.draining.Done()
	for len(pending) > 0 {
		hurry := true
		select {
		case p := <-completed:
			pending = slices.DeleteFunc(pending, func(other *part) bool { return other == p })
			hurry = p.err != nil || endsWait(p.resp.(*kmsg.ShareFetchResponse))
		case <-draining:
		}
		if hurry && draining != nil {
			draining = nil
			for _, p := range pending { // any request on a link completes the fetch that waits there
				p.link.send(f.r.Header.ClientID, kmsg.NewPtrApiVersionsRequest(), false, func(outcome) {})
			}
		}
	}
}

func endsWait(resp *kmsg.ShareFetchResponse) bool {
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if len(p.AcquiredRecords) > 0 || p.ErrorCode != 0 && !isUnknownPartition(p.ErrorCode) && p.ErrorCode != kafkaproto.ErrTopicAuthorizationFailed.Num {
				return true
			}
		}
	}
	return resp.ErrorCode != 0
}

// buildResponse merges the leaders' responses. A leader that is unreachable or has lost the session fails only its own
// partitions.
func (f *shareFetch) buildResponse() *kmsg.ShareFetchResponse {
	var lockMillis int32
	f.session.emptyFetches++
	for _, p := range f.parts {
		resp, ok := p.resp.(*kmsg.ShareFetchResponse)
		lost := !ok || resp.ErrorCode == kafkaproto.ErrShareSessionNotFound.Num
		if lost {
			p.link.fail(errClosed)
			resp = f.c.errorResponse(p.req, kafkaproto.ErrNotLeaderOrFollower).(*kmsg.ShareFetchResponse)
			p.resp, resp.ErrorCode = resp, 0
		}
		lockMillis = max(lockMillis, resp.AcquisitionLockTimeoutMillis)
		f.finish(resp, lost)
	}
	resp := splitRequest{parts: f.parts}.merge(partitionLists).(*kmsg.ShareFetchResponse)
	resp.AcquisitionLockTimeoutMillis, resp.NodeEndpoints = lockMillis, nil
	if len(f.unsent) > 0 {
		rejectAcknowledgements(resp, f.unsent)
	}
	return resp
}

// finish removes references to real brokers from a leader's response. If the leader was lost, it also fails the
// acknowledgements for its partitions.
func (f *shareFetch) finish(resp *kmsg.ShareFetchResponse, lost bool) {
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			out := &t.Partitions[i]
			if lost {
				if out.Records = []byte{}; f.acks[item{topicID: t.TopicID, partition: out.Partition}] != nil {
					out.AcknowledgeErrorCode = out.ErrorCode
				}
			}
			if out.ErrorCode != 0 || out.AcknowledgeErrorCode != 0 {
				out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = -1, -1
			}
			if len(out.AcquiredRecords) > 0 {
				f.session.emptyFetches = 0
			}
		}
	}
}

// rejectAcknowledgements reports INVALID_RECORD_STATE for partitions, and adds those that the response lacks.
func rejectAcknowledgements(resp *kmsg.ShareFetchResponse, items []item) {
	code := kafkaproto.ErrInvalidRecordState.Num
	missing := make(map[item]bool, len(items))
	for _, it := range items {
		missing[it] = true
	}
	topics := map[[16]byte]int{}
	for i, t := range resp.Topics {
		topics[t.TopicID] = i
		for j := range t.Partitions {
			if it := (item{topicID: t.TopicID, partition: t.Partitions[j].Partition}); missing[it] {
				t.Partitions[j].AcknowledgeErrorCode = code
				delete(missing, it)
			}
		}
	}
	for _, it := range items {
		if !missing[it] {
			continue
		}
		delete(missing, it)
		if _, ok := topics[it.topicID]; !ok {
			topics[it.topicID] = len(resp.Topics)
			resp.Topics = append(resp.Topics, kmsg.ShareFetchResponseTopic{TopicID: it.topicID})
		}
		t := &resp.Topics[topics[it.topicID]]
		t.Partitions = append(t.Partitions, kmsg.ShareFetchResponseTopicPartition{Partition: it.partition, Records: []byte{}, AcknowledgeErrorCode: code})
	}
}
