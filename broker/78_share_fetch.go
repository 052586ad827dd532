package broker

// ShareFetch (key 78): acquires records for a share group member, and applies its acknowledgements (KIP-932)
//
// Versions: 1-2. Renewed locks (KIP-1222), and exact numbers of records (KIP-1206), from 2 on.
//
// Behaviour:
//   - Records are sent from the log as they are. The response lists the acquired ranges separately.
//   - The response waits until there are records, for max.wait.ms at most, and until the acknowledgements are persisted.
//   - A request that renews locks gets no records. The renewal would be of little use if the member waited for them.
//   - A member has a session on each node. When the session or its connection ends, its records are released.
//   - If there are too many sessions, the member is told so after max.wait.ms.

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/shares"
	"github.com/streambus/streambus/shares/delivery"
)

func handleShareFetch(server *Server, r *request) {
	s := &server.sharing
	req := r.req.(*kmsg.ShareFetchRequest)
	err := s.checkShareMember(r, req.GroupID, req.MemberID)
	if err == nil && req.IsRenewAck && (req.MaxBytes != 0 || req.MinBytes != 0 || req.MaxRecords != 0 || req.MaxWaitMillis != 0) {
		err = kafkaproto.ErrInvalidRequest // it renews locks, and wants records
	}
	if err != nil {
		s.refuse(r, err)
		return
	}
	f := &shareFetch{
		s: s, r: r, image: s.quorum.Image(), records: int(req.MaxRecords), size: int(req.BatchSize), exact: req.Version >= 2 && req.ShareAcquireMode == 1,
		maxBytes: r.fetchLimit(min(s.limits.fetchBytes, int(max(req.MaxBytes, 0)))), wait: time.Duration(max(req.MaxWaitMillis, 0)) * time.Millisecond,
	}
	f.minBytes = min(int(req.MinBytes), f.maxBytes)
	named, acks := f.partitionsOf(req)
	key := shareSessionKey{*req.GroupID, *req.MemberID}
	switch epoch := req.ShareSessionEpoch; {
	case epoch == firstShareEpoch && len(acks) > 0:
		err = kafkaproto.ErrInvalidRequest
	case epoch == firstShareEpoch:
		var room bool
		if f.session, room = s.begin(r.conn, key); !room {
			f.refuse()
			return
		}
	default:
		f.session, err = s.next(r.conn, key, epoch)
	}
	if err != nil {
		s.refuse(r, err)
		return
	}
	f.first, f.last = req.ShareSessionEpoch == firstShareEpoch, req.ShareSessionEpoch == lastShareEpoch
	if !f.last {
		var fits bool
		if f.partitions, fits = s.update(f.session, named, forgotten(req)); !fits {
			s.end(f.session)
			f.refuse()
			return
		}
	}
	if f.last || req.IsRenewAck {
		f.partitions = nil
	}
	if !s.memory.mayDelay(r, int64(len(f.partitions))*elementCost) { // each waiting request has a copy of the session
		f.wait = 0
	}
	r.releaseFrame()
	f.acks = s.acknowledge(r, f.image, f.session, acks, ackRules{renews: req.Version >= 2, renewal: req.IsRenewAck}, f.partDone)
	f.begin()
}

// partitionsOf returns the partitions that a request names, and its answers for records.
func (f *shareFetch) partitionsOf(req *kmsg.ShareFetchRequest) (named []sessionKey, acks []shareAck) {
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			key := sessionKey{byID: true, id: t.TopicID, partition: p.Partition}
			named = append(named, key)
			if len(p.AcknowledgementBatches) == 0 {
				continue
			}
			a := shareAck{at: key}
			for _, b := range p.AcknowledgementBatches {
				a.batches = append(a.batches, delivery.Ack{First: kafkaproto.Offset(b.FirstOffset), Last: kafkaproto.Offset(b.LastOffset), Types: b.AcknowledgeTypes})
			}
			acks = append(acks, a)
		}
	}
	return named, acks
}

func forgotten(req *kmsg.ShareFetchRequest) (out []sessionKey) {
	for _, t := range req.ForgottenTopicsData {
		for _, p := range t.Partitions {
			out = append(out, sessionKey{byID: true, id: t.TopicID, partition: p})
		}
	}
	return out
}

// shareAck is what a member says of the records of a partition, and what became of that.
type shareAck struct {
	at      sessionKey
	batches []delivery.Ack
	taken   bool // as far as its form goes
	err     error
}

// ackRules are what a request may say.
type ackRules struct {
	renews  bool // its version knows renewals
	renewal bool // it says that it has some
}

// acknowledge has a member's answers stored. done is called for each partition when that is done, perhaps before acknowledge returns; it must not block. The
// errors belong to the caller after that.
func (s *sharing) acknowledge(r *request, image *controller.Image, session *shareSession, acks []shareAck, rules ackRules, done func()) []shareAck {
	for i := range acks {
		a := &acks[i]
		finish := func(err error) {
			a.err = err
			done()
		}
		topic, err := findTopic(image, a.at)
		if err == nil {
			err = rules.check(a.batches)
		}
		if err == nil {
			err = r.authorize(readTopic, topic.Name)
		}
		if err == nil && (a.at.partition < 0 || int(a.at.partition) >= len(topic.Partitions)) {
			err = kafkaproto.ErrUnknownTopicOrPartition
		}
		if err != nil || len(a.batches) == 0 {
			finish(err)
			continue
		}
		a.taken = true
		s.deliveries.Acknowledge(shares.Key{Group: session.group, Topic: a.at.id, Partition: a.at.partition}, session.member, a.batches, finish)
	}
	return acks
}

// check refuses answers that contradict themselves. Kafka: KafkaApis.validateAcknowledgementBatches.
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

// leaderFor finds who leads a partition that this node does not, and adds its address to those that an answer has already. Beside another error both results
// are -1, and without one 0, as in Kafka. Kafka has 0 beside errors, too: franz-go takes that for a node, and never comes back to the partition.
func (s *sharing) leaderFor(r *request, at sessionKey, err error, known func(id int32) bool, add func(id int32, l controller.Listener, rack *string)) (id, epoch int32) {
	if err == nil {
		return 0, 0
	}
	if !wantsLeader(err) {
		return -1, int32(kafkaproto.NoLeaderEpoch)
	}
	image := s.quorum.Image()
	leader, leaderEpoch := s.newLeader(image, at, -1, kafkaproto.NoLeaderEpoch)
	if leader >= 0 && !known(leader) {
		if l, rack, ok := endpoint(r.conn.topology(image), leader); ok {
			add(leader, l, rack)
		}
	}
	return leader, int32(leaderEpoch)
}
