package gateway

// A ShareFetch is sent to all leaders in parallel. When one has records, the others are told to respond immediately, and the responses are
// merged. Unlike in a Fetch, no request stays in flight: it would lock records that the member has not asked for.

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// turnMillis is how long leaders wait when they take turns, because the member wants fewer records than there are leaders.
const turnMillis = 50

type acknowledgements = []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch

// shareFetch is one ShareFetch of a client.
type shareFetch struct {
	c       *Client
	r       Request
	req     *kmsg.ShareFetchRequest
	member  member
	session *shareSession
	acks    map[item]acknowledgements
	unsent  []item // of acks: their leader has no session, so it has given the member no records
	parts   []*part
}

func (c *Client) shareFetch(r Request, req *kmsg.ShareFetchRequest) {
	f := &shareFetch{c: c, r: r, req: req, member: memberOf(req.GroupID, req.MemberID), acks: map[item]acknowledgements{}}
	if err := f.openSession(); err != nil {
		r.Done(Answer{Body: &kmsg.ShareFetchResponse{Version: req.Version, ErrorCode: kafkaproto.Code(err)}})
		return
	}
	f.divide()
	f.divideLimits()
	answered := make(chan *part, len(f.parts))
	for _, p := range f.parts {
		p.link.send(r.Header.ClientID, p.req, func(o outcome) {
			p.outcome = o
			answered <- p
		})
	}
	c.o.Go(func() {
		f.wait(answered)
		resp := f.answer()
		if resp.ErrorCode != 0 || req.ShareSessionEpoch == lastEpoch {
			c.endSession(f.member) // which frees what other leaders have given
		}
		r.Done(Answer{Body: resp})
	})
}

// openSession finds or begins the session, and notes what the request says of partitions.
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

// divide makes a part for each leader of a partition that is fetched or acknowledged.
func (f *shareFetch) divide() {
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
		byNode[f.c.o.NodeID] = nil // some broker must check the request
	}
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		f.parts = append(f.parts, f.partFor(node, byNode[node]))
	}
}

// partFor makes the request that brings a leader's session up to date.
func (f *shareFetch) partFor(node int32, items []item) *part {
	req := *f.req
	req.Topics, req.ForgottenTopicsData = nil, nil
	before := f.session.leaders[node]
	now := leaderSession{f.c.link(linkKey{node, true, f.member}), map[item]bool{}}
	f.session.leaders[node] = now
	if before.link != now.link || req.ShareSessionEpoch == firstEpoch {
		req.ShareSessionEpoch, before.partitions = firstEpoch, map[item]bool{}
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
		before.partitions[it] = true // the leader adds all that is named
		if f.session.partitions[it] && f.req.ShareSessionEpoch != lastEpoch {
			now.partitions[it] = true
		}
	}
	for it := range before.partitions {
		if !now.partitions[it] {
			req.ForgottenTopicsData = append(req.ForgottenTopicsData, kmsg.ShareFetchRequestForgottenTopicsData{TopicID: it.topicID, Partitions: []int32{it.partition}})
		}
	}
	return &part{node: node, req: &req, link: now.link}
}

// divideLimits gives each leader its share of bytes and records. Where the number of records is exact (KIP-1206), the shares add up to it,
// and the remainder goes round.
func (f *shareFetch) divideLimits() {
	s, n, records := f.session, len(f.parts), max(int(f.req.MaxRecords), 0)
	s.turn++
	for i, p := range f.parts {
		req := p.req.(*kmsg.ShareFetchRequest)
		req.MaxBytes = int32((min(max(int(req.MaxBytes), 0), maxFetchBytes) + n - 1) / n)
		if req.ShareAcquireMode != 1 {
			req.MaxRecords = int32((records + n - 1) / n)
			continue
		}
		req.MaxRecords = int32((records + (i+s.turn)%n) / n)
		switch {
		case records == 0 || records >= n:
		case s.empty < n: // a leader that had records lately gets its next turn at once
			req.MaxWaitMillis = 0
		default:
			req.MaxWaitMillis = min(req.MaxWaitMillis, turnMillis)
		}
	}
}

// wait returns when all parts are answered.
func (f *shareFetch) wait(answered <-chan *part) {
	open, draining := slices.Clone(f.parts), f.c.draining.Done()
	for len(open) > 0 {
		hurry := true
		select {
		case p := <-answered:
			open = slices.DeleteFunc(open, func(other *part) bool { return other == p })
			hurry = p.err != nil || endsWait(p.resp.(*kmsg.ShareFetchResponse))
		case <-draining:
		}
		if hurry && draining != nil {
			draining = nil
			for _, p := range open { // any request ends the wait of the one before
				p.link.send(f.r.Header.ClientID, kmsg.NewPtrApiVersionsRequest(), func(outcome) {})
			}
		}
	}
}

func endsWait(resp *kmsg.ShareFetchResponse) bool {
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			if len(p.AcquiredRecords) > 0 || p.ErrorCode != 0 && !unknown(p.ErrorCode) && p.ErrorCode != kafkaproto.ErrTopicAuthorizationFailed.Num {
				return true
			}
		}
	}
	return resp.ErrorCode != 0
}

// answer joins the leaders' answers. A leader that is gone, or has lost the session, fails only its own partitions.
func (f *shareFetch) answer() *kmsg.ShareFetchResponse {
	var lockMillis int32
	f.session.empty++
	for _, p := range f.parts {
		resp, ok := p.resp.(*kmsg.ShareFetchResponse)
		lost := !ok || resp.ErrorCode == kafkaproto.ErrShareSessionNotFound.Num
		if lost {
			p.link.fail(errClosed)
			resp = f.c.refuse(p.req, kafkaproto.ErrNotLeaderOrFollower).(*kmsg.ShareFetchResponse)
			p.resp, resp.ErrorCode = resp, 0
		}
		lockMillis = max(lockMillis, resp.AcquisitionLockTimeoutMillis)
		f.finish(resp, lost)
	}
	resp := division{parts: f.parts}.join(partitionLists).(*kmsg.ShareFetchResponse)
	resp.AcquisitionLockTimeoutMillis, resp.NodeEndpoints = lockMillis, nil
	if len(f.unsent) > 0 {
		rejectAcknowledgements(resp, f.unsent)
	}
	return resp
}

// finish takes the names of nodes out of a leader's answer.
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
				f.session.empty = 0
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
