package broker

// For some minutes after a switchover, the formerly active cluster proxies requests that clients cannot safely retry
// (standby.Decide). This cluster authorizes the client, and the active cluster authorizes the link's user. If either
// check fails, the request is rejected like any other request to a standby.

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
			r.throttleTime = r.recordUsage(security.ProducerByteRate, float64(r.bytesIn))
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

// relayedTopic returns the topic, or nil if it does not exist or the client lacks the permission.
func relayedTopic(r *request, need permission, key partitionKey) *controller.Topic {
	image := r.conn.s.quorum.Image()
	if topic, err := findTopic(image, key); r.authorizeTopic(need, image, key) == nil && err == nil {
		return topic
	}
	return nil
}

// linkUnauthorized reports whether an error from the active cluster concerns the link user's ACLs, and so must not be
// passed on to the client.
func linkUnauthorized(code int16) bool {
	return code == kafkaproto.ErrTopicAuthorizationFailed.Num || code == kafkaproto.ErrGroupAuthorizationFailed.Num
}

func relayProduce(r *request, l *controller.Link, req *kmsg.ProduceRequest) (_ kmsg.Response, all bool) {
	if req.Version < 3 || req.Acks != 1 && req.Acks != -1 || req.TransactionID != nil || transactionalProducers(req) > 0 {
		return nil, false
	}
	relayReq := kmsg.NewPtrProduceRequest()
	for _, t := range req.Topics {
		topic := relayedTopic(r, writeTopic, partitionKey{byID: req.Version >= 13, id: t.TopicID, name: t.Topic})
		if topic == nil || topic.Internal {
			return nil, false
		}
		to := kmsg.ProduceRequestTopic{Topic: topic.Name, TopicID: topic.ID}
		for _, p := range t.Partitions {
			if !hasPartition(topic, p.Partition) {
				return nil, false
			}
			// Copy the records. The frame is reused after the response, which may be sent while the relayed request is
			// still being written.
			to.Partitions = append(to.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p.Partition, Records: bytes.Clone(p.Records)})
		}
		relayReq.Topics = append(relayReq.Topics, to)
	}
	result, err := r.conn.s.links.Relay(r.ctx, l.Name, relayReq)
	if err != nil {
		return nil, false
	}
	resp, all := standbyErrorResponse(req).(*kmsg.ProduceResponse), true
	for i, t := range result.(*kmsg.ProduceResponse).Topics {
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

// rejectedBatch is a batch that had already passed handledByStandby when a switchover began, and that its partition
// then rejected.
type rejectedBatch struct {
	part    *producePartition
	records []byte
}

// retryAfterSwitch treats such batches as if they had arrived a moment later. It waits for the switchover to finish,
// and then relays them, or appends them if this cluster is active again.
func retryAfterSwitch(p *produce, frame *frame) {
	r, batches := p.r, p.mirrorRejected
	if links := p.image.Links(); len(links) != 1 || !links[0].Paired || isStandbyLocal(r) {
		return
	}
	l, _ := awaitSwitch(r)
	var result kmsg.Response
	all := false
	if standby.Relaying(p.s.env.Clock.Now(), l) {
		relayReq := &kmsg.ProduceRequest{Version: p.req.Version, Acks: p.req.Acks}
		for _, b := range batches {
			relayReq.Topics = append(relayReq.Topics, kmsg.ProduceRequestTopic{
				Topic: b.part.key.name, TopicID: b.part.key.id, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: b.part.key.partition, Records: b.records}},
			})
		}
		result, all = relayProduce(r, l, relayReq)
	}
	p.image = p.s.quorum.Image()
	for i, b := range batches {
		out := b.part.out
		b.part.err = nil // otherwise addLeaders would reveal the mirror's leader and epoch
		switch {
		case result != nil:
			relayed := &result.(*kmsg.ProduceResponse).Topics[i].Partitions[0]
			out.ErrorCode, out.ErrorMessage = relayed.ErrorCode, relayed.ErrorMessage
			out.BaseOffset, out.LogAppendTime, out.LogStart = kafkaproto.Offset(relayed.BaseOffset), kafkaproto.Timestamp(relayed.LogAppendTime), kafkaproto.Offset(relayed.LogStartOffset)
		case p.image.Standby() == nil:
			*out = kafkaproto.NewProduceResponsePartition(out.Partition)
			p.pending.Add(1)
			p.appendPartition(b.part, b.records, frame, false)
		}
	}
	if l = p.image.Standby(); l != nil && !all {
		recordRejection(r, l)
	}
}

func relayCommit(r *request, l *controller.Link, req *kmsg.OffsetCommitRequest) kmsg.Response {
	ownTimes := req.Version < 2 || req.Version < 5 && req.RetentionTimeMillis != -1 // later versions have no field for these times
	if ownTimes || req.MemberID == "" || r.authorize(readGroup, req.Group) != nil {
		return nil
	}
	relayReq := kmsg.NewPtrOffsetCommitRequest()
	relayReq.Group, relayReq.Generation, relayReq.MemberID, relayReq.InstanceID = req.Group, req.Generation, req.MemberID, req.InstanceID
	for _, t := range req.Topics {
		topic := relayedTopic(r, readTopic, partitionKey{byID: req.Version >= 10, id: t.TopicID, name: t.Topic})
		if topic == nil {
			return nil
		}
		relayReq.Topics = append(relayReq.Topics, kmsg.OffsetCommitRequestTopic{Topic: topic.Name, TopicID: topic.ID, Partitions: t.Partitions})
	}
	result, err := r.conn.s.links.Relay(r.ctx, l.Name, relayReq)
	resp, ok := result.(*kmsg.OffsetCommitResponse)
	if err != nil || !ok || len(resp.Topics) != len(relayReq.Topics) {
		return nil
	}
	for i := range resp.Topics {
		t := &resp.Topics[i]
		t.Topic, t.TopicID = relayReq.Topics[i].Topic, relayReq.Topics[i].TopicID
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
	relayReq := kmsg.NewPtrHeartbeatRequest()
	relayReq.Group, relayReq.Generation, relayReq.MemberID, relayReq.InstanceID = req.Group, req.Generation, req.MemberID, req.InstanceID
	result, err := r.conn.s.links.Relay(r.ctx, l.Name, relayReq)
	if resp, ok := result.(*kmsg.HeartbeatResponse); err == nil && ok && !linkUnauthorized(resp.ErrorCode) {
		return resp
	}
	return nil
}

func relayLeave(r *request, l *controller.Link, req *kmsg.LeaveGroupRequest) kmsg.Response {
	if r.authorize(readGroup, req.Group) != nil {
		return nil
	}
	relayReq := kmsg.NewPtrLeaveGroupRequest()
	if relayReq.Group, relayReq.Members = req.Group, req.Members; req.Version < 3 {
		relayReq.Members = []kmsg.LeaveGroupRequestMember{{MemberID: req.MemberID}}
	}
	result, err := r.conn.s.links.Relay(r.ctx, l.Name, relayReq)
	resp, ok := result.(*kmsg.LeaveGroupResponse)
	if err != nil || !ok || linkUnauthorized(resp.ErrorCode) {
		return nil
	}
	if req.Version < 3 && resp.ErrorCode == 0 && len(resp.Members) == 1 {
		resp.ErrorCode = resp.Members[0].ErrorCode
	}
	return resp
}
