package interbroker

import (
	"context"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
)

// Defaults of Options.
const (
	DefaultMaxInFlight   = 128
	DefaultMaxFrameBytes = 100 << 20
	DefaultTimeout       = 30 * time.Second
	DefaultDialTimeout   = time.Second
	DefaultBackoffMin    = 20 * time.Millisecond
	DefaultBackoffMax    = 500 * time.Millisecond
)

// Options configures a Pool. Net, Clock and Address are required. For the other fields, zero selects the defaults
// above.
type Options struct {
	Net   env.Net
	Clock env.Clock
	// ClientID is sent with every request.
	ClientID string
	// Address returns the host:port at which a node serves requests, or false if it is unknown. It is called before
	// each connection attempt, possibly concurrently, and must not block.
	Address func(node int32) (string, bool)
	// MaxInFlight limits the requests in flight on one connection. Further requests fail with ErrBusy.
	MaxInFlight int
	// MaxFrameBytes limits the size of a request and of a response.
	MaxFrameBytes int32
	// Login authenticates this node on each new connection, before the callers' requests. If it is nil, SASL is not
	// used.
	Login *Login
	// Timeout is how long a response may take, in addition to the wait that the request itself specifies (a Fetch's max
	// wait, a Produce's timeout).
	Timeout time.Duration
	// FollowerTimeout replaces Timeout on the lanes of followers: OffsetsLane, and FetchLane and above. The default is Timeout.
	FollowerTimeout time.Duration
	// DialTimeout limits connecting, including TLS.
	DialTimeout time.Duration
	// HandshakeTimeout limits the handshake that follows, which takes up to four round trips with authentication. The
	// default is DialTimeout.
	HandshakeTimeout time.Duration
	// After a failure to connect, requests to the node fail with ErrBackoff for BackoffMin. This time doubles with each further
	// failure, up to BackoffMax.
	BackoffMin, BackoffMax time.Duration
	Events                 Events
	Logger                 *slog.Logger // nil disables logging
}

// Events holds callbacks for connection changes. Any of them may be nil. They are called on any goroutine, without a
// lock, and must neither block nor call Close.
type Events struct {
	// Connected is called when a connection has completed its handshake.
	Connected func(node int32, lane int)
	// Lost is called when an open connection closes, unless Close or Forget closed it.
	Lost func(node int32, lane int, err error)
	// Failed is called when a connection attempt fails. The error wraps ErrRefused if no process listens on the port.
	// Otherwise the node may be running but unreachable.
	Failed func(node int32, lane int, err error)
}

// Login configures the SASL authentication of this node to other nodes.
type Login struct {
	Mechanism string
	// Exchange runs the client side of the mechanism. Each call of send delivers a message to the other node and
	// returns its response.
	Exchange func(send func(message []byte) (resp []byte, err error)) error
	// Optional allows an unauthenticated connection to a node that does not support the mechanism.
	Optional bool
}

// Pool holds the connections to other nodes, one for each node and lane. A node responds to the requests on one
// connection in order, so a slow request delays those behind it. Requests that must not delay each other use different
// lanes, whose numbers the callers choose. A Pool is safe for concurrent use.
type Pool struct {
	o         Options
	formatter *kmsg.RequestFormatter
	done      chan struct{} // closed by Close

	mu      sync.Mutex // lock order: conn.mu before Pool.mu. Not held during network calls, Address or Events
	links   map[linkID]*link
	open    sync.Map // from linkID to the link's conn; changed under mu
	backoff map[int32]*backoffState
	closed  bool
	running sync.WaitGroup
}

// NewPool returns a Pool without connections. It connects to a node on the first request for that node.
func NewPool(o Options) *Pool {
	setDefault(&o.MaxInFlight, DefaultMaxInFlight)
	setDefault(&o.MaxFrameBytes, DefaultMaxFrameBytes)
	setDefault(&o.Timeout, DefaultTimeout)
	setDefault(&o.FollowerTimeout, o.Timeout)
	setDefault(&o.DialTimeout, DefaultDialTimeout)
	setDefault(&o.HandshakeTimeout, o.DialTimeout)
	setDefault(&o.BackoffMin, DefaultBackoffMin)
	setDefault(&o.BackoffMax, max(DefaultBackoffMax, o.BackoffMin))
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return &Pool{
		o: o, formatter: kmsg.NewRequestFormatter(kmsg.FormatterClientID(o.ClientID)), done: make(chan struct{}),
		links: map[linkID]*link{}, backoff: map[int32]*backoffState{},
	}
}

func setDefault[T int | int32 | time.Duration](v *T, d T) {
	if *v <= 0 {
		*v = d
	}
}

// Do sends a request to a node and waits for the response. It sets the request's version to the highest that both sides
// support, and does not use the request after returning. The caller owns the response. Every error is an *Error. Do
// does not check the Kafka error codes in the response.
func (p *Pool) Do(ctx context.Context, node int32, lane int, req kmsg.Request) (kmsg.Response, error) {
	frame, err := p.exchange(ctx, node, lane, req)
	if err != nil {
		return nil, err
	}
	body := append([]byte(nil), frame.Body()...) // copied, because the response's byte fields point into it; it is small
	frame.Release()
	return p.decode(node, req, body)
}

// DoPooled is like Do, but avoids copying a large response. The response's byte fields, such as a Fetch's records,
// point into the frame. The caller must call the frame's Release, and must not use those fields afterwards.
func (p *Pool) DoPooled(ctx context.Context, node int32, lane int, req kmsg.Request) (kmsg.Response, *Frame, error) {
	frame, err := p.exchange(ctx, node, lane, req)
	if err != nil {
		return nil, nil, err
	}
	resp, err := p.decode(node, req, frame.Body())
	if err != nil {
		frame.Release()
		return nil, nil, err
	}
	return resp, frame, nil
}

// Fetch is DoPooled for a Fetch request.
func (p *Pool) Fetch(ctx context.Context, node int32, lane int, req *kmsg.FetchRequest) (*kmsg.FetchResponse, *Frame, error) {
	resp, frame, err := p.DoPooled(ctx, node, lane, req)
	if err != nil {
		return nil, nil, err
	}
	return resp.(*kmsg.FetchResponse), frame, nil
}

// FetchThen is the asynchronous form of Fetch. It calls then exactly once with the results of Fetch, on any goroutine,
// possibly before FetchThen returns. That is usually the connection's reader, so then must not block for long.
func (p *Pool) FetchThen(ctx context.Context, node int32, lane int, req *kmsg.FetchRequest, then func(*kmsg.FetchResponse, *Frame, error)) {
	c := p.openConn(linkID{node, lane})
	if c == nil || ctx.Err() != nil {
		go func() { then(p.Fetch(ctx, node, lane, req)) }()
		return
	}
	k := &call{}
	k.onDone = func() {
		frame, err := p.result(node, k)
		if err != nil {
			then(nil, nil, err)
			return
		}
		resp, err := p.decode(node, req, frame.Body())
		if err != nil {
			frame.Release()
			then(nil, nil, err)
			return
		}
		then(resp.(*kmsg.FetchResponse), frame, nil)
	}
	if err := p.send(c, k, req); err != nil {
		then(nil, nil, err)
		return
	}
	c.watch(ctx, k)
}

// Versions returns the range of versions of an API that a node serves, for callers that must know it before they build a request. It
// connects if there is no connection.
func (p *Pool) Versions(ctx context.Context, node int32, lane int, key int16) (lowest, highest int16, err error) {
	c, err := p.connection(ctx, node, lane)
	if err != nil {
		return 0, 0, err
	}
	r, ok := c.versions[key]
	if !ok {
		return 0, 0, &Error{Node: node, Err: ErrVersion}
	}
	return r.lowest, r.highest, nil
}

// Connected returns the nodes to which at least one connection is open.
func (p *Pool) Connected() []int32 {
	p.mu.Lock()
	defer p.mu.Unlock()
	var nodes []int32
	for id, l := range p.links {
		if l.conn != nil && !slices.Contains(nodes, id.node) {
			nodes = append(nodes, id.node)
		}
	}
	return nodes
}

// Forget closes the connections to a node and resets its backoff. Requests in flight fail with ErrClosed. Call it when
// a node has changed its address, restarted or left the cluster.
func (p *Pool) Forget(node int32) {
	p.mu.Lock()
	delete(p.backoff, node)
	var removed []*link
	for id, l := range p.links {
		if id.node == node {
			l.closeErr = ErrClosed // under the lock, or a connection that fails now would start a new backoff
			removed = append(removed, l)
			delete(p.links, id)
		}
	}
	p.mu.Unlock()
	for _, l := range removed {
		l.close(ErrClosed)
	}
}

// Close closes all connections, fails every request with ErrClosed, and waits for the pool's goroutines to exit.
func (p *Pool) Close() {
	p.mu.Lock()
	first := !p.closed
	p.closed = true
	links := p.links
	p.links = map[linkID]*link{}
	p.mu.Unlock()
	if first {
		close(p.done)
	}
	for _, l := range links {
		l.close(ErrClosed)
	}
	p.running.Wait()
}

// exchange sends a request and waits for the response frame.
func (p *Pool) exchange(ctx context.Context, node int32, lane int, req kmsg.Request) (*Frame, error) {
	c, err := p.connection(ctx, node, lane)
	if err != nil {
		return nil, err
	}
	done := make(chan struct{})
	k := &call{onDone: func() { close(done) }}
	if err := p.send(c, k, req); err != nil {
		return nil, err
	}
	select {
	case <-done:
	case <-ctx.Done():
		c.abandon(k, context.Cause(ctx))
	}
	return p.result(node, k)
}

// send encodes a request and submits it. If it returns an error, nothing was sent and onDone is not called.
func (p *Pool) send(c *conn, k *call, req kmsg.Request) error {
	node := c.link.id.node
	if !c.chooseVersion(req) {
		return &Error{Node: node, Err: ErrVersion}
	}
	k.request, k.tagged = p.formatter.AppendRequest(getScratch(), req, 0), taggedHeader(req)
	if int64(len(k.request)-4) > int64(p.o.MaxFrameBytes) {
		return &Error{Node: node, Err: ErrTooLarge}
	}
	if err := c.submit(k, p.timeout(c.link.id.lane, req)); err != nil {
		return &Error{Node: node, Err: err}
	}
	return nil
}

// result returns the response or the error of a call that is done.
func (p *Pool) result(node int32, k *call) (*Frame, error) {
	if k.err != nil {
		return nil, &Error{Node: node, MaybeSent: k.sent, RetryAfter: p.backoffLeft(node), Err: k.err}
	}
	return k.response, nil
}

// openConn returns the open connection of a lane, or nil. It takes no lock, because all replica fetchers call it for each
// request.
func (p *Pool) openConn(id linkID) *conn {
	found, _ := p.open.Load(id)
	c, _ := found.(*conn)
	return c
}

// timeout returns how long the response to a request may take.
func (p *Pool) timeout(lane int, req kmsg.Request) time.Duration {
	var wait int32 // the wait that the request specifies, in milliseconds
	switch r := req.(type) {
	case *kmsg.FetchRequest:
		wait = r.MaxWaitMillis
	case kmsg.TimeoutRequest:
		wait = r.Timeout()
	}
	timeout := p.o.Timeout
	if lane >= OffsetsLane {
		timeout = p.o.FollowerTimeout
	}
	return timeout + time.Duration(min(max(wait, 0), math.MaxInt32))*time.Millisecond
}

func (p *Pool) decode(node int32, req kmsg.Request, body []byte) (kmsg.Response, error) {
	resp := req.ResponseKind()
	resp.SetVersion(req.GetVersion())
	if err := resp.ReadFrom(body); err != nil {
		return nil, &Error{Node: node, MaybeSent: true, Err: withCause(ErrProtocol, err)}
	}
	return resp, nil
}
