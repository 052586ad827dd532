package broker

// Gateway listeners. This file has both of the broker's roles: passing a client's requests to package gateway, and
// serving the connections that gateways open on behalf of their clients. topology.go builds the cluster view that
// gateway clients see.

import (
	"fmt"
	"net"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/gateway"
	"github.com/streambus/streambus/internal/concurrency/bufferpool"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// ForwardedListener is the listener name, in metrics and the audit log, of the connections that gateways open for their
// clients.
const ForwardedListener = "FORWARDED"

// Gateway makes a listener present the whole cluster at a single address.
type Gateway struct {
	// Host and Port are the advertised address.
	Host string
	Port int32
	// Brokers is the number of virtual brokers, or 0 to use several only for diskless topics.
	Brokers int32
	// Dial connects to a node's broker, which serves the connection with ServeKnown under ForwardedListener. A
	// connection for fetches should be a real socket even within one node, so that records need not be copied.
	Dial func(node int32, who security.Client, fetches bool) (net.Conn, error)
	// DialShared is like Dial, for a connection that mostly carries references. It may be nil.
	DialShared func(node int32, who security.Client) (net.Conn, error)
}

var errNotByGateway = kafkaproto.ErrInvalidRequest.With("per-broker changes are not supported on a gateway listener: change the cluster-wide default, or use another listener")

// forwards reports whether a gateway listener forwards a request. A Produce request that every broker would reject as a
// whole is handled locally, because its parts might be accepted once it has been split.
func forwards(req kmsg.Request) bool {
	if p, ok := req.(*kmsg.ProduceRequest); ok {
		producers := transactionalProducers(p)
		return producers == 0 || producers == 1 && p.TransactionID != nil
	}
	return gateway.Forwards(req)
}

// forward passes a gateway listener's request to the nodes that can serve it. Those nodes check ACLs and apply quotas.
func forward(r *request) {
	c := r.conn
	if c.gateway == nil {
		c.gateway = newGatewayClient(c)
	}
	if !r.beginWait(c.gateway.Drain) {
		c.gateway.Drain()
	}
	frame := r.frame.Load()
	frame.retain()
	defer frame.release()
	var uploaded <-chan struct{}
	if req, ok := r.req.(*kmsg.ProduceRequest); ok { // records stay charged to request memory until the response arrives
		c.diskless.hasProduced = true
		uploaded = uploadForGateway(r, req)
	} else {
		r.releaseFrame()
	}
	if req, ok := r.req.(*kmsg.FetchRequest); ok {
		c.diskless.noteFetch(c.s.quorum.Image(), req)
	}
	tagHandBack(c, r.req)
	tagShareSessions(c, r.req)
	reserved := reserveForwardedFetch(r)
	c.gateway.Forward(gateway.Request{Header: r.header, Body: r.req, Uploaded: uploaded, Done: func(a gateway.Response) {
		r.responsePool().release(reserved)
		switch {
		case a.Body != nil:
			r.replyBody(a.Body)
		case a.Chunks != nil:
			c.caughtUp.Store(a.Size < minBufferBytes/2)
			r.replyChunks(a.Chunks, a.Size, a.Release)
		default:
			r.noReply()
		}
	}})
	r.handlerReturned()
}

// reserveForwardedFetch lowers the size limit of a fetch, whose records the gateway holds in memory, and reserves that much until the
// leaders have responded. A consumer that has caught up reserves nothing, or idle consumers would fill the pool.
func reserveForwardedFetch(r *request) (reserved int) {
	var maxBytes *int32
	switch req := r.req.(type) {
	case *kmsg.FetchRequest:
		maxBytes = &req.MaxBytes
	case *kmsg.ShareFetchRequest:
		maxBytes = &req.MaxBytes
	default:
		return 0
	}
	pool := r.responsePool()
	if allowed := pool.recordAllowance(); allowed < int(*maxBytes) {
		*maxBytes = int32(allowed)
	}
	if !r.conn.caughtUp.Load() {
		reserved = int(max(*maxBytes, 0))
		pool.charge(reserved)
	}
	return reserved
}

// newGatewayClient is called after authentication. The client's principal and groups cannot change afterwards, even by
// re-authentication.
func newGatewayClient(c *conn) *gateway.Client {
	s, who := c.s, security.Client{Principal: *c.principal, Address: c.address, Groups: c.groups}
	logged := func(node int32, err error) error {
		if err != nil && s.logLimiter.mayLog(fmt.Sprint(nodeName, node), s.env.Clock.Now()) {
			s.log.Warn("gateway cannot connect to node", "listener", c.listener, "node", node, "error", err)
		}
		return err
	}
	var dialShared func(int32) (net.Conn, error)
	if dial := c.options.Gateway.DialShared; dial != nil {
		dialShared = func(node int32) (net.Conn, error) {
			nc, err := dial(node, who)
			return nc, logged(node, err)
		}
	}
	return gateway.NewClient(gateway.Options{
		Clock: s.env.Clock, NodeID: s.nodeID, Image: s.quorum.Image, Refuse: errorResponse, GetBuffer: bufferpool.Get, PutBuffer: bufferpool.Put, HangUp: c.drain,
		SendsPipes: c.raw != nil && c.tls == nil, Diskless: s.partitions.Diskless(), Disconnected: c.isDisconnected,
		Dial: func(node int32, fetches bool) (net.Conn, error) {
			nc, err := c.options.Gateway.Dial(node, who, fetches)
			return nc, logged(node, err)
		},
		DialShared: dialShared,
		CatchUp: func() {
			if s.node.catchUp != nil {
				s.node.catchUp(c.ctx)
			}
		},
		AwaitFencing: func() {
			if s.liveness != nil {
				s.liveness.AwaitFencing(c.ctx)
			}
		},
		Go: c.spawn,
	})
}

// spawn starts a goroutine in which a panic closes only this connection.
func (c *conn) spawn(f func()) {
	go func() {
		defer func() {
			if p := recover(); p != nil {
				c.s.logPanic(p, "peer", c.remote)
				c.close(fmt.Errorf("internal gateway error: %v", p))
			}
		}()
		f()
	}()
}

// endFetchWait completes the delayed fetch at the tail of the queue, because another request has arrived. A gateway
// uses this to cancel a fetch on a forwarded connection.
func (c *conn) endFetchWait() {
	var wake func()
	c.mu.Lock()
	if r := c.tail; r != nil && gateway.Serial(r.header.Key) {
		wake = r.wake
	}
	c.mu.Unlock()
	if wake != nil {
		wake()
	}
}

// namesBroker reports whether a config resource refers to one specific broker.
func namesBroker(kind kmsg.ConfigResourceType, name string) bool {
	return name != "" && (kind == kmsg.ConfigResourceTypeBroker || kind == kmsg.ConfigResourceTypeBrokerLogger)
}

// ownName translates a config resource name from the broker id that the client knows to this node's real id. Other
// names are returned unchanged.
func (c *conn) ownName(kind kmsg.ConfigResourceType, name string) string {
	if id, err := brokerNamed(name); namesBroker(kind, name) && err == nil && c.isOwnID(id) {
		return strconv.Itoa(int(c.s.nodeID))
	}
	return name
}
