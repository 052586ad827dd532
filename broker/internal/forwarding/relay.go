package forwarding

// For some minutes after a switchover, the formerly active cluster relays requests that clients cannot safely retry (standby.Decide).
// These clients have negotiated their versions with an ordinary broker, so a request is converted to the form of broker.Links.Relay,
// and its response back. If either cluster denies any part of it, it is rejected like any other request to a standby.

import (
	"bytes"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// Relay returns the active cluster's response, or nil if the request cannot be relayed. send is broker.Links.Relay. all is false if
// some batches have NOT_LEADER_OR_FOLLOWER.
func Relay(r Request, send func(kmsg.Request) (kmsg.Response, error)) (resp kmsg.Response, all bool) {
	c := &call{Request: r}
	c.Body = c.relayedForm()
	if c.Body == nil || c.authorize() != nil || c.hasRejections() {
		return nil, false
	}
	clearUnknownTags(c.Body)
	resp, err := send(c.Body)
	if err != nil {
		return nil, false
	}
	switch resp := resp.(type) {
	case *kmsg.ProduceResponse:
		return resp, finishRelayedProduce(resp)
	case *kmsg.LeaveGroupResponse:
		if r.Body.GetVersion() < 3 && resp.ErrorCode == 0 && len(resp.Members) == 1 {
			resp.ErrorCode = resp.Members[0].ErrorCode
		}
	case *kmsg.OffsetCommitResponse:
		for i, t := range resp.Topics {
			_, resp.Topics[i].TopicID = c.nameAndID(t.Topic, t.TopicID)
		}
	}
	denied := false
	eachErrorCode(resp, func(code int16) { denied = denied || isDenial(code) })
	if denied {
		return nil, false
	}
	return resp, true
}

// relayedForm returns a copy of the request in which topics have both a name and an id, or nil if it cannot be relayed.
func (c *call) relayedForm() kmsg.Request {
	switch req := c.Body.(type) {
	case *kmsg.ProduceRequest:
		if req.Acks != 1 && req.Acks != -1 || req.TransactionID != nil {
			return nil
		}
		out := &kmsg.ProduceRequest{Version: req.Version}
		for _, t := range req.Topics {
			var to kmsg.ProduceRequestTopic
			to.Topic, to.TopicID = c.nameAndID(t.Topic, t.TopicID)
			for _, p := range t.Partitions { // after a timeout, the relayed request outlives the client's frame
				to.Partitions = append(to.Partitions, kmsg.ProduceRequestTopicPartition{Partition: p.Partition, Records: bytes.Clone(p.Records)})
			}
			out.Topics = append(out.Topics, to)
		}
		return out
	case *kmsg.OffsetCommitRequest:
		ownTimes := req.Version < 2 || req.Version < 5 && req.RetentionTimeMillis != -1 // later versions have no field for these times
		if ownTimes || req.MemberID == "" {
			return nil
		}
		out := *req
		out.Topics = nil
		for _, t := range req.Topics {
			t.Topic, t.TopicID = c.nameAndID(t.Topic, t.TopicID)
			out.Topics = append(out.Topics, t)
		}
		return &out
	case *kmsg.HeartbeatRequest:
		return new(*req)
	case *kmsg.LeaveGroupRequest:
		out := *req
		if req.Version < 3 {
			out.Members = []kmsg.LeaveGroupRequestMember{{MemberID: req.MemberID}}
		}
		return &out
	}
	return nil
}

// nameAndID completes the name or the id of a topic. An unknown one stays as it is.
func (c *call) nameAndID(name string, id kafkaproto.TopicID) (string, kafkaproto.TopicID) {
	t, ok := c.Image.Topic(name)
	if name == "" {
		t, ok = c.Image.TopicByID(id)
	}
	if !ok {
		return name, id
	}
	return t.Name, t.ID
}

// finishRelayedProduce makes the client retry the denied batches at the active cluster. It reports whether no batch needs that.
func finishRelayedProduce(resp *kmsg.ProduceResponse) (all bool) {
	all = true
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; isDenial(p.ErrorCode) || p.ErrorCode == kafkaproto.ErrNotLeaderOrFollower.Num {
				p.ErrorCode = kafkaproto.ErrNotLeaderOrFollower.Num
				p.ErrorMessage = nil
				all = false
			}
		}
	}
	return all
}
