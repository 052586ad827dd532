package broker

// ShareFetch (key 78): acquires records for a share group member, and applies its acknowledgements (KIP-932)
//
// Versions: 1-2. Lock renewal (KIP-1222) and exact record limits (KIP-1206) from 2.
//
// Behaviour:
//   - Batches are sent from the log unchanged. The response lists the acquired offset ranges separately. After a
//     redelivery backoff, a batch may be reduced to the acquired records.
//   - The response is delayed until records are available or max.wait.ms has passed, and until the acknowledgements are
//     persisted. In a group that is ordered by key, the acquisitions are persisted too.
//   - A request that renews locks acquires no records, because waiting for them would defeat the renewal.
//   - A member has one session per node, or per virtual broker. When the session or its connection ends, the member's
//     acquired records are released, unless its group is ordered by key.
//   - At the session limit, the member gets SHARE_SESSION_LIMIT_REACHED after max.wait.ms.

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/shares"
	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/kafkaproto"
)

func handleShareFetch(server *Server, r *request) {
	s := &server.sharing
	req := r.req.(*kmsg.ShareFetchRequest)
	err := s.checkShareMember(r, req.GroupID, req.MemberID)
	if err == nil && req.IsRenewAck && (req.MaxBytes != 0 || req.MinBytes != 0 || req.MaxRecords != 0 || req.MaxWaitMillis != 0) {
		err = kafkaproto.ErrInvalidRequest // a renewal must not also request records
	}
	if err != nil {
		s.reject(r, err)
		return
	}
	f := &shareFetch{
		s: s, r: r, maxRecords: int(req.MaxRecords), batchSize: int(req.BatchSize), exact: req.Version >= 2 && req.ShareAcquireMode == 1,
		maxBytes: r.fetchLimit(min(s.limits.fetchBytes, int(max(req.MaxBytes, 0)))), maxWait: time.Duration(max(req.MaxWaitMillis, 0)) * time.Millisecond,
	}
	f.minBytes = min(int(req.MinBytes), f.maxBytes)
	named, acks := f.partitionsOf(req)
	key, several := shareSessionKey{*req.GroupID, *req.MemberID}, r.conn.hasSeveralSessions(&req.UnknownTags)
	switch epoch := req.ShareSessionEpoch; {
	case epoch == firstShareEpoch && len(acks) > 0:
		err = kafkaproto.ErrInvalidRequest
	case epoch == firstShareEpoch:
		var opened bool
		if f.session, opened = s.begin(r.conn, key, several, named); !opened {
			f.rejectSessionLimit()
			return
		}
	default:
		// Java closes a session that has no partitions left with a fetch, even while its application processes records from it.
		keepLocks := epoch == lastShareEpoch && s.deliveries.Options(key.group).OrderByKey
		f.session, err = s.next(r.conn, key, several, keepLocks, epoch)
	}
	if err != nil {
		s.reject(r, err)
		return
	}
	f.first, f.last = req.ShareSessionEpoch == firstShareEpoch, req.ShareSessionEpoch == lastShareEpoch
	if !f.last {
		var fits bool
		if f.partitions, fits = s.update(f.session, named, forgotten(req)); !fits {
			s.end(f.session)
			f.rejectSessionLimit()
			return
		}
	}
	if f.last || req.IsRenewAck {
		f.partitions = nil
	}
	if !s.memory.mayDelay(r, int64(len(f.partitions))*elementCost) { // each delayed request holds a copy of the session's partitions
		f.maxWait = 0
	}
	r.releaseFrame()
	f.parts.Store(int32(len(acks)) + 2)
	f.acks = s.acknowledge(r, s.quorum.Image(), f.session, acks, ackRules{renews: req.Version >= 2, renewal: req.IsRenewAck}, f.partDone)
	f.begin()
}

// partitionsOf returns a request's partitions and acknowledgements.
func (f *shareFetch) partitionsOf(req *kmsg.ShareFetchRequest) (named []partitionKey, acks []shareAck) {
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			key := partitionKey{byID: true, id: t.TopicID, partition: p.Partition}
			named = append(named, key)
			if len(p.AcknowledgementBatches) == 0 {
				continue
			}
			a := shareAck{tp: key}
			for _, b := range p.AcknowledgementBatches {
				a.batches = append(a.batches, delivery.Ack{First: kafkaproto.Offset(b.FirstOffset), Last: kafkaproto.Offset(b.LastOffset), Types: b.AcknowledgeTypes})
			}
			acks = append(acks, a)
		}
	}
	return named, acks
}

func forgotten(req *kmsg.ShareFetchRequest) (out []partitionKey) {
	for _, t := range req.ForgottenTopicsData {
		for _, p := range t.Partitions {
			out = append(out, partitionKey{byID: true, id: t.TopicID, partition: p})
		}
	}
	return out
}

// shareAck holds a member's acknowledgements for one partition, and their outcome.
type shareAck struct {
	tp        partitionKey
	batches   []delivery.Ack
	submitted bool // passed validation, and was handed to the share partition
	err       error
}

// ackRules specifies how to interpret the acknowledgements of a request.
type ackRules struct {
	renews    bool // the request's version supports them
	renewal   bool // the request has IsRenewAck set
	handsBack bool // its releases include records that were not processed
}

// acknowledge validates and persists a member's acknowledgements. It calls done once for each partition, possibly
// before it returns, and done must not block. The caller may read a partition's error after that call.
func (s *shareServer) acknowledge(r *request, image *controller.Image, session *shareSession, acks []shareAck, rules ackRules, done func()) []shareAck {
	for i := range acks {
		a := &acks[i]
		finish := func(err error) {
			a.err = err
			done()
		}
		topic, err := findTopic(image, a.tp)
		if err == nil {
			err = rules.check(a.batches)
		}
		if err == nil {
			err = r.authorize(readTopic, topic.Name)
		}
		if err == nil && (a.tp.partition < 0 || int(a.tp.partition) >= len(topic.Partitions)) {
			err = kafkaproto.ErrUnknownTopicOrPartition
		}
		if err != nil || len(a.batches) == 0 {
			finish(err)
			continue
		}
		a.submitted = true
		apply := s.deliveries.Acknowledge
		if rules.handsBack {
			apply = s.deliveries.AcknowledgeAndHandBack
		}
		apply(shares.Key{Group: session.group, Topic: a.tp.id, Partition: a.tp.partition}, session.member, a.batches, finish)
	}
	return acks
}

// check rejects malformed or overlapping acknowledgement batches, like KafkaApis.validateAcknowledgementBatches.
func (rules ackRules) check(batches []delivery.Ack) error {
	highest := delivery.Reject
	if rules.renews {
		highest = delivery.Renew
	}
	previous := kafkaproto.NoOffset
	for _, b := range batches {
		if b.First > b.Last || b.First < previous || len(b.Types) == 0 || len(b.Types) > 1 && int64(b.Last-b.First) != int64(len(b.Types))-1 ||
			slices.ContainsFunc(b.Types, func(t delivery.AckType) bool {
				return t < delivery.Gap || t > highest || t == delivery.Renew && !rules.renewal
			}) {
			return kafkaproto.ErrInvalidRequest
		}
		previous = b.Last
	}
	return nil
}

// leaderFor returns the leader hint for a partition's error, and calls add with the leader's endpoint unless the
// response already has it. On success both results are 0, as in Kafka. For errors unrelated to leadership they are -1.
// Kafka returns 0 there too, but franz-go before 1.22.3 takes that for a node id and never returns to the partition.
//
// franz-go gets no hint at all, and refreshes its metadata instead. It ignores a hint's epoch, and unchanged metadata does not correct a hint. A
// new leader that has not yet learned of its election would send it back to the failed one, for as long as that is down.
func (s *shareServer) leaderFor(r *request, tp partitionKey, err error, known func(id int32) bool, add func(id int32, l controller.Listener, rack *string)) (id, epoch int32) {
	if err == nil {
		return 0, 0
	}
	if !needsLeaderHint(err) || r.conn.software == "kgo" {
		return -1, int32(kafkaproto.NoLeaderEpoch)
	}
	image := s.quorum.Image()
	leader, leaderEpoch := s.leaderHint(image, tp, -1, kafkaproto.NoLeaderEpoch)
	if leader >= 0 && !known(leader) {
		if l, rack, ok := endpoint(r.conn.topology(image), leader); ok {
			add(leader, l, rack)
		}
	}
	return leader, int32(leaderEpoch)
}
