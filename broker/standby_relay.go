package broker

// For some minutes after a switch, the cluster that handed over proxies requests that clients cannot safely retry (standby.Decide).
// The client is authorized here, and the link's user in the active cluster. If either lacks a permission, the request is rejected like any other.

import (
	"bytes"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/standby"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// readsFromMirrors reports whether a standby serves a consumer's fetch.
func readsFromMirrors(r *request, l *controller.Link) bool {
	return standbyClient(r).PollsMetadata && standby.Relaying(r.conn.s.env.Clock.Now(), l)
}

// relay returns the active cluster's response, or nil if the request cannot be relayed. all is false if part of it was rejected.
func relay(r *request, l *controller.Link) (resp kmsg.Response, all bool) {
	switch req := r.req.(type) {
	case *kmsg.ProduceRequest:
		if resp, all = relayProduce(r, l, req); resp != nil {
			r.delay = r.use(security.ProducerByteRate, float64(r.bytesIn))
		}
		return resp, all
	case *kmsg.OffsetCommitRequest:
		resp = relayCommit(r, l, req)
	case *kmsg.HeartbeatRequest:
		resp = relayHeartbeat(r, l, req)
	case *kmsg.LeaveGroupRequest:
		resp = relayLeave(r, l, req)
	}
	return resp, resp != nil
}

// relayedTopic returns nil if a topic is not there, or the client lacks the right.
func relayedTopic(r *request, need right, key sessionKey) *controller.Topic {
	image := r.conn.s.quorum.Image()
	if topic, err := findTopic(image, key); r.authorizeTopic(need, image, key) == nil && err == nil {
		return topic
	}
	return nil
}

// linkUnauthorized reports whether an error of the other cluster is about the link's user, and so nothing that the client should hear.
func linkUnauthorized(code int16) bool {
	return code == kafkaproto.ErrTopicAuthorizationFailed.Num || code == kafkaproto.ErrGroupAuthorizationFailed.Num
}

func relayProduce(r *request, l *controller.Link, req *kmsg.ProduceRequest) (_ kmsg.Response, all bool) {
	if req.Version < 3 || req.Acks != 1 && req.Acks != -1 || req.TransactionID != nil || transactionalProducers(req) > 0 {
		return nil, false
	}
	ask := kmsg.NewPtrProduceRequest()
	for _, t := range req.Topics {
		topic := relayedTopic(r, writeTopic, sessionKey{byID: req.Version >= 13, id: t.TopicID, name: t.Topic})
		if topic == nil || topic.Internal {
			return nil, false
		}
		to := kmsg.ProduceRequestTopic{Topic: topic.Name, TopicID: topic.ID}
		for _, p := range t.Partitions {
			if !hasPartition(topic, p.Partition) {
				return nil, false
			}
			// The request's frame is used again after the response, which may come while this is still being sent.
			to.Partitions = append(to.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p.Partition, Records: bytes.Clone(p.Records)})
		}
		ask.Topics = append(ask.Topics, to)
	}
	answer, err := r.conn.s.links.Relay(r.ctx, l.Name, ask)
	if err != nil {
		return nil, false
	}
	resp, all := standbyErrorResponse(req).(*kmsg.ProduceResponse), true
	for i, t := range answer.(*kmsg.ProduceResponse).Topics {
		for j, p := range t.Partitions {
			if p.ErrorCode == kafkaproto.ErrNotLeaderOrFollower.Num || linkUnauthorized(p.ErrorCode) {
				all = false
			} else {
				resp.Topics[i].Partitions[j] = p
			}
		}
	}
	return resp, all
}

// caughtBatch is one that was past handledByStandby when a hold began, and has been rejected by its partition.
type caughtBatch struct {
	row     *producePartition
	records []byte
}

// saveCaught treats such batches as those that came a moment later: after the switch they are relayed, or appended if the writes are here again.
func saveCaught(p *produce, frame *frame) {
	r, caught := p.r, p.caught
	if links := p.image.Links(); len(links) != 1 || !links[0].Paired || isStandbyLocal(r) {
		return
	}
	l, _ := awaitSwitch(r)
	var answer kmsg.Response
	all := false
	if standby.Relaying(p.s.env.Clock.Now(), l) {
		ask := &kmsg.ProduceRequest{Version: p.req.Version, Acks: p.req.Acks}
		for _, b := range caught {
			ask.Topics = append(ask.Topics, kmsg.ProduceRequestTopic{
				Topic: b.row.key.name, TopicID: b.row.key.id, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: b.row.key.partition, Records: b.records}},
			})
		}
		answer, all = relayProduce(r, l, ask)
	}
	p.image = p.s.quorum.Image()
	for i, b := range caught {
		out := b.row.out
		b.row.err = nil // or the response would name the leader of the mirror, with its epoch
		switch {
		case answer != nil:
			told := &answer.(*kmsg.ProduceResponse).Topics[i].Partitions[0]
			out.ErrorCode, out.ErrorMessage = told.ErrorCode, told.ErrorMessage
			out.BaseOffset, out.LogAppendTime, out.LogStart = kafkaproto.Offset(told.BaseOffset), kafkaproto.Timestamp(told.LogAppendTime), kafkaproto.Offset(told.LogStartOffset)
		case p.image.Standby() == nil:
			*out = kafkaproto.NewProduceResponsePartition(out.Partition)
			p.unanswered.Add(1)
			p.append(b.row, b.records, frame, false)
		}
	}
	if l = p.image.Standby(); l != nil && !all {
		recordRejection(r, l)
	}
}

func relayCommit(r *request, l *controller.Link, req *kmsg.OffsetCommitRequest) kmsg.Response {
	ownTimes := req.Version < 2 || req.Version < 5 && req.RetentionTimeMillis != -1 // which later versions have no place for
	if ownTimes || req.MemberID == "" || r.authorize(readGroup, req.Group) != nil {
		return nil
	}
	ask := kmsg.NewPtrOffsetCommitRequest()
	ask.Group, ask.Generation, ask.MemberID, ask.InstanceID = req.Group, req.Generation, req.MemberID, req.InstanceID
	for _, t := range req.Topics {
		topic := relayedTopic(r, readTopic, sessionKey{byID: req.Version >= 10, id: t.TopicID, name: t.Topic})
		if topic == nil {
			return nil
		}
		ask.Topics = append(ask.Topics, kmsg.OffsetCommitRequestTopic{Topic: topic.Name, TopicID: topic.ID, Partitions: t.Partitions})
	}
	answer, err := r.conn.s.links.Relay(r.ctx, l.Name, ask)
	resp, ok := answer.(*kmsg.OffsetCommitResponse)
	if err != nil || !ok || len(resp.Topics) != len(ask.Topics) {
		return nil
	}
	for i := range resp.Topics {
		t := &resp.Topics[i]
		t.Topic, t.TopicID = ask.Topics[i].Topic, ask.Topics[i].TopicID
		for _, p := range t.Partitions {
			if linkUnauthorized(p.ErrorCode) {
				return nil
			}
		}
	}
	return resp
}

func relayHeartbeat(r *request, l *controller.Link, req *kmsg.HeartbeatRequest) kmsg.Response {
	if r.authorize(readGroup, req.Group) != nil {
		return nil
	}
	ask := kmsg.NewPtrHeartbeatRequest()
	ask.Group, ask.Generation, ask.MemberID, ask.InstanceID = req.Group, req.Generation, req.MemberID, req.InstanceID
	answer, err := r.conn.s.links.Relay(r.ctx, l.Name, ask)
	if resp, ok := answer.(*kmsg.HeartbeatResponse); err == nil && ok && !linkUnauthorized(resp.ErrorCode) {
		return resp
	}
	return nil
}

func relayLeave(r *request, l *controller.Link, req *kmsg.LeaveGroupRequest) kmsg.Response {
	if r.authorize(readGroup, req.Group) != nil {
		return nil
	}
	ask := kmsg.NewPtrLeaveGroupRequest()
	if ask.Group, ask.Members = req.Group, req.Members; req.Version < 3 {
		ask.Members = []kmsg.LeaveGroupRequestMember{{MemberID: req.MemberID}}
	}
	answer, err := r.conn.s.links.Relay(r.ctx, l.Name, ask)
	resp, ok := answer.(*kmsg.LeaveGroupResponse)
	if err != nil || !ok || linkUnauthorized(resp.ErrorCode) {
		return nil
	}
	if req.Version < 3 && resp.ErrorCode == 0 && len(resp.Members) == 1 {
		resp.ErrorCode = resp.Members[0].ErrorCode
	}
	return resp
}
