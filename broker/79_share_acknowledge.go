package broker

// ShareAcknowledge (key 79): acknowledges records without fetching more (KIP-932)
//
// Versions: 1-2. Renewed locks (KIP-1222) from 2 on.
//
// Behaviour:
//   - Each partition has its own error, and its acknowledgements apply atomically. The response is sent when they are persisted.
//   - This request cannot open a session. Closing a session releases all records that the member holds, without a
//     redelivery backoff.

import (
	"slices"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/shares/delivery"
	"github.com/streambus/streambus/kafkaproto"
)

func handleShareAcknowledge(server *Server, r *request) {
	s := &server.sharing
	req := r.req.(*kmsg.ShareAcknowledgeRequest)
	err := s.checkShareMember(r, req.GroupID, req.MemberID)
	var session *shareSession
	last, several := req.ShareSessionEpoch == lastShareEpoch, r.conn.hasSeveralSessions(&req.UnknownTags)
	switch {
	case err != nil:
	case req.ShareSessionEpoch == firstShareEpoch:
		err = kafkaproto.ErrInvalidShareSessionEpoch
	case several:
		session, err = s.anySession(shareSessionKey{*req.GroupID, *req.MemberID}, last)
	default:
		session, err = s.next(r.conn, shareSessionKey{*req.GroupID, *req.MemberID}, false, false, req.ShareSessionEpoch)
	}
	if err != nil {
		s.reject(r, err)
		return
	}
	var acks []shareAck
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			a := shareAck{tp: partitionKey{byID: true, id: t.TopicID, partition: t.Partitions[j].Partition}}
			for _, b := range t.Partitions[j].AcknowledgementBatches {
				a.batches = append(a.batches, delivery.Ack{First: kafkaproto.Offset(b.FirstOffset), Last: kafkaproto.Offset(b.LastOffset), Types: b.AcknowledgeTypes})
			}
			acks = append(acks, a)
		}
	}
	rules := ackRules{renews: req.Version >= 2, renewal: req.IsRenewAck, handsBack: handsBack(r.conn, req)}
	r.releaseFrame()
	var missing atomic.Int32
	missing.Store(int32(len(acks)) + 1)
	done := func() {
		if missing.Add(-1) == 0 {
			r.reply(s.acknowledged(r, session.group, acks))
			if last && !several {
				s.end(session)
			}
		}
	}
	s.acknowledge(r, s.quorum.Image(), session, acks, rules, done)
	done()
}

// tagHandsBack is an empty field of a forwarded ShareAcknowledge. It replaces the client's software name, which only the
// gateway knows.
const tagHandsBack = 10160

// handsBack reports whether a request closes its session, and releases the records that the application has not
// processed. franz-go does that. Java and librdkafka leave them unacknowledged, so their releases are always failures.
func handsBack(c *conn, req *kmsg.ShareAcknowledgeRequest) bool {
	return req.ShareSessionEpoch == lastShareEpoch && (c.software == "kgo" || kafkaproto.HasTag(&req.UnknownTags, tagHandsBack))
}

// tagHandBack prepares a request for forwarding.
func tagHandBack(c *conn, req kmsg.Request) {
	if ack, ok := req.(*kmsg.ShareAcknowledgeRequest); ok && handsBack(c, ack) {
		ack.UnknownTags.Set(tagHandsBack, nil)
	}
}

func (s *shareServer) acknowledged(r *request, group string, acks []shareAck) kmsg.Response {
	resp := kmsg.NewPtrShareAcknowledgeResponse()
	resp.AcquisitionLockTimeoutMillis = int32(s.deliveries.LockTime(group).Milliseconds())
	any := slices.ContainsFunc(acks, func(a shareAck) bool { return a.submitted })
	for i := range acks {
		a := &acks[i]
		if len(a.batches) == 0 && a.err == nil && !any {
			continue // as in Kafka
		}
		if n := len(resp.Topics); n == 0 || resp.Topics[n-1].TopicID != a.tp.id {
			resp.Topics = append(resp.Topics, kmsg.ShareAcknowledgeResponseTopic{TopicID: a.tp.id})
		}
		t := &resp.Topics[len(resp.Topics)-1]
		out := kmsg.ShareAcknowledgeResponseTopicPartition{Partition: a.tp.partition, ErrorCode: kafkaproto.Code(a.err), ErrorMessage: kafkaproto.Message(a.err)}
		out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = s.leaderFor(r, a.tp, a.err,
			func(id int32) bool {
				return slices.ContainsFunc(resp.NodeEndpoints, func(n kmsg.ShareAcknowledgeResponseNodeEndpoint) bool { return n.NodeID == id })
			},
			func(id int32, l controller.Listener, rack *string) {
				resp.NodeEndpoints = append(resp.NodeEndpoints, kmsg.ShareAcknowledgeResponseNodeEndpoint{NodeID: id, Host: l.Host, Port: l.Port, Rack: rack})
			})
		t.Partitions = append(t.Partitions, out)
	}
	return resp
}
