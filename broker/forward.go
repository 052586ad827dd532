package broker

// The broker's two sides of a gateway listener: passing requests to package gateway, and serving the connections that it forwards.
// topology.go builds the cluster view of gateway clients.

import (
	"fmt"
	"net"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/gateway"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// ForwardedListener is the name under which metrics and the audit log have the connections that gateways make for their clients.
const ForwardedListener = "FORWARDED"

// Gateway makes a listener one address for the whole cluster.
type Gateway struct {
	// Host and Port are the address that clients are told.
	Host string
	Port int32
	// Dial returns a connection that the broker of a node serves by ServeKnown, as one of ForwardedListener. One for fetches should be a
	// socket even within a node, so that records need not be copied.
	Dial func(node int32, who security.Client, fetches bool) (net.Conn, error)
}

var errNotByGateway = kafkaproto.ErrInvalidRequest.With("per-broker changes are not supported on a gateway listener: change the cluster-wide default, or use another listener")

// forwards says whether a request of a gateway listener is passed on. A Produce that any broker refuses as a whole is not: parts of it might pass.
func forwards(req kmsg.Request) bool {
	if p, ok := req.(*kmsg.ProduceRequest); ok {
		producers := transactionalProducers(p)
		return producers == 0 || producers == 1 && p.TransactionID != nil
	}
	return gateway.Forwards(req)
}

// forward gives a request of a gateway listener to the nodes that can answer it. They check rights and count quotas.
func forward(r *request) {
	c := r.conn
	if c.gateway == nil {
		c.gateway = newGatewayClient(c)
	}
	if !r.wait(c.gateway.Drain) {
		c.gateway.Drain()
	}
	frame := r.frame.Load()
	frame.retain()
	defer frame.release()
	if kmsg.Key(r.header.Key) != kmsg.Produce { // records count towards the limit of memory until they are answered
		r.releaseFrame()
	}
	reserved := reserveForwardedFetch(r)
	c.gateway.Forward(gateway.Request{Header: r.header, Body: r.req, Done: func(a gateway.Answer) {
		r.responsePool().release(reserved)
		switch {
		case a.Body != nil:
			r.replyAppended(a.Body)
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

// newGatewayClient is called after the login. A client that logs in again keeps its principal and groups.
func newGatewayClient(c *conn) *gateway.Client {
	s, who := c.s, security.Client{Principal: *c.principal, Address: c.address, Groups: c.groups}
	return gateway.NewClient(gateway.Options{
		Clock: s.env.Clock, NodeID: s.nodeID, Image: s.quorum.Image, Refuse: errorResponse, GetBuffer: getBuffer, PutBuffer: putBuffer, HangUp: c.close,
		SendsPipes: c.raw != nil && c.tls == nil,
		Dial: func(node int32, fetches bool) (net.Conn, error) {
			nc, err := c.options.Gateway.Dial(node, who, fetches)
			if err != nil && s.unauthenticatedClients.mayLog(fmt.Sprint(nodeName, node), s.env.Clock.Now()) {
				s.log.Warn("the gateway can't reach a node", "listener", c.listener, "node", node, "error", err)
			}
			return nc, err
		},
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
		Go: func(f func()) {
			go func() {
				defer func() {
					if p := recover(); p != nil {
						s.logPanic(p, "peer", c.remote)
						c.close(fmt.Errorf("internal gateway error: %v", p))
					}
				}()
				f()
			}()
		},
	})
}

// endFetchWait answers the fetch that waits on a forwarded connection, because the next request has come. That is how a gateway takes a
// question back.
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

// brokerID is the id by which a connection's client knows this broker.
func (c *conn) brokerID() int32 {
	if c.options.Gateway != nil {
		return kafkaproto.GatewayID
	}
	return c.s.nodeID
}

// namesBroker says whether a resource of configs is that of a single broker.
func namesBroker(kind kmsg.ConfigResourceType, name string) bool {
	return name != "" && (kind == kmsg.ConfigResourceTypeBroker || kind == kmsg.ConfigResourceTypeBrokerLogger)
}

// ownName returns this node's id in place of the one by which the client knows it, and other names of resources as they are.
func (c *conn) ownName(kind kmsg.ConfigResourceType, name string) string {
	if namesBroker(kind, name) && name == strconv.Itoa(int(c.brokerID())) {
		return strconv.Itoa(int(c.s.nodeID))
	}
	return name
}
