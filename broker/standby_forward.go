package broker

// Runs package forwarding for the requests that a standby passes to the other cluster.

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/forwarding"
	"github.com/streambus/streambus/broker/internal/standby"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/security"
)

// forwardingSource returns nil unless this cluster is a forwarding standby.
func (s *Server) forwardingSource(image *controller.Image) forwarding.Source {
	links, ok := s.links.(forwardingLinks)
	if !ok || image.Standby() == nil {
		return nil
	}
	source, _ := links.Upstream(image.Standby()).(forwarding.Source)
	return source
}

func newForwardingConn(c *conn) *forwarding.Conn {
	return forwarding.NewConn(forwarding.Options{
		NodeID: c.s.nodeID, Clock: c.s.env.Clock, Image: c.s.quorum.Image,
		ErrorResponse: errorResponse, HangUp: c.drain, Disconnected: c.isDisconnected, Go: c.spawn,
	})
}

// senderRights implements forwarding.Client.
type senderRights struct{ r *request }

func (s senderRights) Authorize(op kmsg.ACLOperation, on kmsg.ACLResourceType, name string) error {
	return s.r.authorize(permission{op, on}, name)
}

func (s senderRights) May(op kmsg.ACLOperation, on kmsg.ACLResourceType, name string) bool {
	return s.r.may(permission{op, on}, name)
}

func (s senderRights) IsSuperUser() bool {
	a := s.r.conn.s.authorizer
	return a == nil || a.superUser(*s.r.principal)
}

func (s senderRights) GroupOperations(group string) int32 {
	return s.r.operations(kmsg.ACLResourceTypeGroup, group, groupOperations)
}

func (s senderRights) AuthorizeProducer(req *kmsg.ProduceRequest) error {
	switch producers := transactionalProducers(req); {
	case req.TransactionID == nil && producers > 0, req.TransactionID != nil && s.r.authorize(writeTransactionalID, *req.TransactionID) != nil:
		return kafkaproto.ErrTransactionalIDAuthorizationFailed
	case producers > 1:
		return errSeveralProducers
	}
	return nil
}

func (s senderRights) AuthorizeTopology(t *kmsg.StreamsGroupHeartbeatRequestTopology) error {
	return s.r.checkTopology(topologyOf(t))
}

func forwardingRequest(r *request, body kmsg.Request) forwarding.Request {
	s := r.conn.s
	return forwarding.Request{Header: r.header, Body: body, Client: senderRights{r}, Image: s.quorum.Image(), Config: s.config}
}

// forwardToSource starts an enqueued request of a forwarding standby.
func forwardToSource(r *request) {
	c := r.conn
	if drain := c.forwarding.Open(r.source); !r.beginWait(drain) {
		drain()
	}
	frame := r.frame.Load()
	frame.retain()
	defer frame.release()
	if kmsg.Key(r.req.Key()) == kmsg.Produce {
		r.throttleTime = r.recordUsage(security.ProducerByteRate, float64(r.bytesIn))
	} else {
		r.releaseFrame()
	}
	err := c.forwarding.Forward(r.source, forwardingRequest(r, r.req), func(resp kmsg.Response, err error) {
		switch {
		case err != nil:
			c.spawn(func() {
				c.close(err)
				r.noReply()
			})
		case resp == nil:
			r.throttle(r.throttleTime)
			r.noReply()
		default:
			r.reply(resp)
		}
	})
	if err != nil {
		r.closeInsteadOfReply(err)
	}
	r.handlerReturned()
}

// endForwarding is called after the switch, on a connection that a forwarding standby has served. It returns an error if the request
// must not be served.
func endForwarding(r *request) error {
	c := r.conn
	if c.forwarding.Close() {
		c.in.awaitResponses(r) // or this request could overtake one that the client has to retry
	}
	switch {
	case !r.beginWait(nil):
		return forwarding.ErrSwitched
	case c.forwarding.IsOutdated(r.req, c.s.quorum.Image()):
		return forwarding.ErrOldVersions
	}
	return nil
}

// relay is forwarding.Relay for body, which is the request or a part of it.
func relay(r *request, l *controller.Link, body kmsg.Request) (resp kmsg.Response, all bool) {
	return forwarding.Relay(forwardingRequest(r, body), func(req kmsg.Request) (kmsg.Response, error) {
		return r.conn.s.links.Relay(r.ctx, l.Name, req)
	})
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
	l, _ := awaitDecision(r, true)
	var result kmsg.Response
	all := false
	if standby.Relaying(p.s.env.Clock.Now(), l) {
		relayReq := &kmsg.ProduceRequest{Version: p.req.Version, Acks: p.req.Acks}
		for _, b := range batches {
			relayReq.Topics = append(relayReq.Topics, kmsg.ProduceRequestTopic{
				Topic: b.part.key.name, TopicID: b.part.key.id, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: b.part.key.partition, Records: b.records}},
			})
		}
		result, all = relay(r, l, relayReq)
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
			b.part.failed.Store(false)
			p.appendPartition(b.part, b.records, frame, false)
		}
	}
	if l = p.image.Standby(); l != nil && !all {
		recordRejection(r, l)
	}
}

// awaitMirror empties the result of a consumer's read beyond the end of a lagging mirror. The consumer has the offset from the source,
// and would otherwise reset its position.
func awaitMirror(r *request, p *partition.Partition, offset kafkaproto.Offset, result *partition.ReadResult) {
	if r.source == nil || !errors.Is(result.Err, kafkaproto.ErrOffsetOutOfRange) {
		return
	}
	switch ends, err := (partition.Mirror{P: p, Epoch: kafkaproto.NoLeaderEpoch}).Ends(); {
	case offset < ends.Start:
	case err != nil: // only the leader knows the source's end
		*result = partition.FailedRead(err)
	case !r.source.EndsBefore(p.ID(), offset):
		*result = partition.FailedRead(nil)
		result.Read = &log.Read{Next: offset}
	}
}
