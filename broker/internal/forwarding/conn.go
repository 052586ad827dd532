package forwarding

import (
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/gateway"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/concurrency/bufferpool"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// ErrSwitched closes the connection of a client that has to send its request again.
var ErrSwitched = errors.New("a forwarded request was in flight during a switch")

// Options are the dependencies of a Conn on its node and its connection. All are required. The last four are as in gateway.Options.
type Options struct {
	NodeID int32
	Clock  env.Clock
	Image  func() *controller.Image

	ErrorResponse func(kmsg.Request, error) kmsg.Response
	HangUp        func(error)
	Disconnected  func() bool
	Go            func(func())
}

// Conn is the state of a client connection of a forwarding standby. Only the connection's reader may call its methods.
type Conn struct {
	o        Options
	client   *gateway.Client   // nil before the first forwarded request, and after Close
	versions *gateway.Versions // the limits of its ApiVersions response; nil without one
}

// NewConn returns a Conn without connections to the source.
func NewConn(o Options) *Conn { return &Conn{o: o} }

// Open prepares for Forward. It returns gateway.Client.Drain, which any goroutine may call.
func (c *Conn) Open(source Source) (drain func()) {
	if c.client == nil {
		refresh := func() { source.Refresh(true) }
		c.client = gateway.NewClient(gateway.Options{
			Clock: c.o.Clock, NodeID: controller.NoLeader, Image: source.Routes, CatchUp: refresh, AwaitFencing: refresh,
			Refuse: c.o.ErrorResponse, GetBuffer: bufferpool.Get, PutBuffer: bufferpool.Put, Disconnected: c.o.Disconnected, Go: c.o.Go,
			Dial: func(broker int32, _ bool) (net.Conn, error) { return source.Dial(broker) },
			HangUp: func(err error) {
				refresh()
				c.o.HangUp(err)
			},
		})
	}
	return c.client.Drain
}

// Close closes the connections to the source, and reports whether Open had been called. c may be nil.
func (c *Conn) Close() (wasOpen bool) {
	if c == nil || c.client == nil {
		return false
	}
	c.client.Close()
	c.client = nil
	return true
}

// Forward sends a request to the source, and calls done once, from any goroutine. done must not block. It gets no response for acks=0,
// and ErrSwitched if the response must be withheld. If Forward returns an error instead, the caller closes the connection.
func (c *Conn) Forward(source Source, r Request, done func(kmsg.Response, error)) error {
	if _, forwarded := forwardedVersions[kmsg.Key(r.Header.Key)]; !forwarded {
		return c.fail(r.Body, errNotForwarded, done)
	}
	versions, err := source.Versions()
	if err != nil {
		return err
	}
	if oldest, newest, _ := forwardedRange(versions, r.Header.Key); r.Header.Version < oldest || r.Header.Version > newest {
		if c.versions == unknownVersions {
			return ErrOldVersions
		}
		return c.fail(r.Body, kafkaproto.ErrUnsupportedVersion, done)
	}
	call := &call{Request: r}
	if err := call.authorize(); err != nil {
		return c.fail(r.Body, err, done)
	}
	call.checkAtSource(source, c.o.NodeID)
	call.prepare(source)
	pending := int64(1)
	switch req := r.Body.(type) {
	case *kmsg.JoinGroupRequest, *kmsg.SyncGroupRequest: // they wait for requests that a switch holds
		pending = 0
	case *kmsg.ListGroupsRequest, *kmsg.ListTransactionsRequest:
		if hasSilentBroker(source.Routes()) { // the list would be incomplete
			return c.fail(req, kafkaproto.ErrCoordinatorNotAvailable, done)
		}
	case *kmsg.AddPartitionsToTxnRequest:
		if call.hasRejections() {
			done(c.rejectAddPartitions(call, req), nil)
			return nil
		}
	case *kmsg.ProduceRequest:
		if req.Acks == 0 && call.hasRejections() { // as in Kafka, a disconnect is the only way to report it
			defer c.o.HangUp(fmt.Errorf("a produce request with acks=0 has failed for %d partitions", len(call.rejectedPartitions)))
		}
	}
	source.AddPending(pending)
	finish := func(resp gateway.Response) {
		done(c.finish(source, call, resp.Body))
		source.AddPending(-pending)
	}
	if req, ok := r.Body.(*kmsg.CreateTopicsRequest); ok {
		finish(gateway.Response{Body: c.createTopics(source, call, *req)})
	} else {
		c.client.Forward(gateway.Request{Header: r.Header, Body: r.Body, Reject: call.rejection, Done: finish})
	}
	return nil
}

// fail rejects a whole request. It returns err if no response can carry it, because an empty one looks like success.
func (c *Conn) fail(req kmsg.Request, err error, done func(kmsg.Response, error)) error {
	resp, hasError := c.o.ErrorResponse(req, err), false
	eachErrorCode(resp, func(code int16) { hasError = hasError || code != 0 })
	if produce, ok := req.(*kmsg.ProduceRequest); !hasError || ok && produce.Acks == 0 {
		return err
	}
	done(resp, nil)
	return nil
}

// rejectAddPartitions adds no partition if one is rejected, as Kafka does.
func (c *Conn) rejectAddPartitions(call *call, req *kmsg.AddPartitionsToTxnRequest) kmsg.Response {
	resp := c.o.ErrorResponse(req, kafkaproto.ErrOperationNotAttempted).(*kmsg.AddPartitionsToTxnResponse)
	for _, t := range resp.Topics {
		for i, p := range t.Partitions {
			if err := call.rejection("", t.Topic, p.Partition); err != nil {
				t.Partitions[i].ErrorCode = kafkaproto.Code(err)
			}
		}
	}
	return resp
}

// createTopics blocks until the source has created the authorized topics.
func (c *Conn) createTopics(source Source, call *call, req kmsg.CreateTopicsRequest) kmsg.Response {
	var rejected []kmsg.CreateTopicsResponseTopic
	req.Topics = slices.DeleteFunc(slices.Clone(req.Topics), func(t kmsg.CreateTopicsRequestTopic) bool {
		err := call.rejectedIDs[t.Topic]
		if err != nil {
			out := kmsg.NewCreateTopicsResponseTopic()
			out.Topic, out.ErrorCode, out.ErrorMessage = t.Topic, kafkaproto.Code(err), kafkaproto.Message(err)
			rejected = append(rejected, out)
		}
		return err != nil
	})
	if len(req.Topics) == 0 {
		return &kmsg.CreateTopicsResponse{Topics: rejected}
	}
	resp, err := source.CreateTopics(new(req))
	if err != nil {
		resp = c.o.ErrorResponse(&req, kafkaproto.ErrRequestTimedOut).(*kmsg.CreateTopicsResponse)
	}
	resp.Topics = append(resp.Topics, rejected...)
	return resp
}

// finish prepares the source's response for the client. It does not block.
func (c *Conn) finish(source Source, call *call, resp kmsg.Response) (kmsg.Response, error) {
	if resp == nil {
		return nil, nil
	}
	if l := c.o.Image().Standby(); l == nil || l.State != controller.LinkFollowing { // the mirrors may lack the request's effect
		return nil, ErrSwitched
	}
	eachErrorCode(resp, func(code int16) {
		switch err := kafkaproto.ErrorForCode(code); {
		case err == kafkaproto.ErrNotLeaderOrFollower, err == kafkaproto.ErrNotCoordinator:
			source.Refresh(false)
		case isDenial(code) && !call.hasRejections():
			source.NoteDenied(kmsg.Key(resp.Key()), err)
		}
	})
	if produced, ok := resp.(*kmsg.ProduceResponse); ok {
		call.noteAcknowledged(source, produced)
	}
	call.filter(resp, c.o.NodeID)
	return resp, nil
}

// isDenial reports whether an error code is about ACLs. From the other cluster, it concerns those of the link's user.
func isDenial(code int16) bool {
	return code == kafkaproto.ErrTopicAuthorizationFailed.Num || code == kafkaproto.ErrGroupAuthorizationFailed.Num ||
		code == kafkaproto.ErrTransactionalIDAuthorizationFailed.Num
}
