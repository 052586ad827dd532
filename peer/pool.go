package peer

import (
	"context"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/env"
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

// Options configure a pool. Net, Clock and Address are required; zero values of the others stand for the defaults above.
type Options struct {
	Net   env.Net
	Clock env.Clock
	// ClientID is sent with every request.
	ClientID string
	// Address returns the host:port at which a node serves requests, and false if that is not known. Several goroutines may call it
	// at a time, once before each attempt to connect. It must not block.
	Address func(node int32) (string, bool)
	// MaxInFlight limits the requests without an answer on one connection. Further requests fail with ErrBusy.
	MaxInFlight int
	// MaxFrameBytes limits the size of a request, and that of an answer.
	MaxFrameBytes int32
	// Login proves to each node who this one is, before any other request. nil: nobody asks.
	Login *Login
	// Timeout is how long an answer may take, in addition to what the request itself asks the node to wait (a Fetch's
	// max wait, a Produce's timeout).
	Timeout time.Duration
	// DialTimeout limits connecting, including TLS.
	DialTimeout time.Duration
	// HandshakeTimeout limits the handshake after that, which takes up to four round trips with a login. The default is DialTimeout.
	HandshakeTimeout time.Duration
	// After a failure to connect, requests to the node fail with ErrBackoff for BackoffMin. This time doubles with each further
	// failure, up to BackoffMax.
	BackoffMin, BackoffMax time.Duration
	Events                 Events
	Logger                 *slog.Logger // nil: no log
}

// Events are functions that the pool calls when connections change. Each may be nil. They are called from any goroutine, without a lock,
// and must neither block nor call Close.
type Events struct {
	// Connected: a connection is open, and its handshake is done.
	Connected func(node int32, lane int)
	// Lost: an open connection has ended, and not because of Close or Forget.
	Lost func(node int32, lane int, err error)
	// Failed: connecting failed. The error wraps ErrRefused if no process listens there, else the node may only be unreachable.
	Failed func(node int32, lane int, err error)
}

// Login is how this node logs in to others, by SASL.
type Login struct {
	Mechanism string
	// Exchange has the whole login: each call of send takes a message to the other node, and returns its answer.
	Exchange func(send func(message []byte) (answer []byte, err error)) error
	// Optional: a node that does not know the mechanism is used all the same.
	Optional bool
}

// Pool holds the connections to other nodes, one for each node and lane. A node answers the requests on one connection in order, so a
// slow request delays those behind it. Requests that must not delay each other use different lanes; callers choose the numbers. A Pool is
// safe for concurrent use.
type Pool struct {
	o         Options
	formatter *kmsg.RequestFormatter
	done      chan struct{} // closed by Close

	mu      sync.Mutex // lock order: conn.mu before Pool.mu. Not held during network calls, Address or Events
	links   map[linkID]*link
	backoff map[int32]*backoffState
	closed  bool
	running sync.WaitGroup
}

// NewPool makes a pool. It connects to a node when the first request for that node comes.
func NewPool(o Options) *Pool {
	setDefault(&o.MaxInFlight, DefaultMaxInFlight)
	setDefault(&o.MaxFrameBytes, DefaultMaxFrameBytes)
	setDefault(&o.Timeout, DefaultTimeout)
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

// Do sends a request to a node and waits for the answer. It sets the request's version to the newest that both sides know. It does not use
// the request after it has returned. The answer belongs to the caller. Every error is an *Error. Do does not look at Kafka's error
// codes inside the answer.
func (p *Pool) Do(ctx context.Context, node int32, lane int, req kmsg.Request) (kmsg.Response, error) {
	frame, err := p.exchange(ctx, node, lane, req)
	if err != nil {
		return nil, err
	}
	body := append([]byte(nil), frame.Body()...) // a copy, because byte fields of the answer point into it; it is small
	frame.Release()
	return p.decode(node, req, body)
}

// DoPooled is Do for large answers. The byte fields of the answer (a Fetch's records) point into the frame. The caller must call the
// frame's Release, and must not use these fields after that.
func (p *Pool) DoPooled(ctx context.Context, node int32, lane int, req kmsg.Request) (kmsg.Response, *Frame, error) {
	frame, err := p.exchange(ctx, node, lane, req)
	if err != nil {
		return nil, nil, err
	}
	res, err := p.decode(node, req, frame.Body())
	if err != nil {
		frame.Release()
		return nil, nil, err
	}
	return res, frame, nil
}

// Fetch is DoPooled for a Fetch request.
func (p *Pool) Fetch(ctx context.Context, node int32, lane int, req *kmsg.FetchRequest) (*kmsg.FetchResponse, *Frame, error) {
	res, frame, err := p.DoPooled(ctx, node, lane, req)
	if err != nil {
		return nil, nil, err
	}
	return res.(*kmsg.FetchResponse), frame, nil
}

// FetchThen is Fetch without a goroutine that waits. It calls then once, with what Fetch would return, from any goroutine, and possibly
// before FetchThen returns. Usually the connection's reader calls it, so then must not block for long.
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
		res, err := p.decode(node, req, frame.Body())
		if err != nil {
			frame.Release()
			then(nil, nil, err)
			return
		}
		then(res.(*kmsg.FetchResponse), frame, nil)
	}
	if err := p.send(c, k, req); err != nil {
		then(nil, nil, err)
		return
	}
	c.watch(ctx, k)
}

// DoRaw sends a request whose body the caller has encoded in the given version, and returns the answer without decoding it. It fails with
// ErrVersion if the node does not serve that version. The answer may take Options.Timeout; a longer wait that the body asks for is not
// added. DoRaw copies the body before it waits. The caller must call the frame's Release.
func (p *Pool) DoRaw(ctx context.Context, node int32, lane int, key, version int16, body []byte) (*Frame, error) {
	req := newRawRequest(key, version, body)
	if req == nil {
		return nil, &Error{Node: node, Err: ErrVersion}
	}
	return p.exchange(ctx, node, lane, req)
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

// Forget closes the connections to a node and ends its back-off. Requests in flight fail with ErrClosed. It is for a node that has a new
// address, has restarted or has left the cluster.
func (p *Pool) Forget(node int32) {
	p.mu.Lock()
	delete(p.backoff, node)
	var removed []*link
	for id, l := range p.links {
		if id.node == node {
			l.closeErr = ErrClosed // under the lock, or a connection that fails now would start a new back-off
			removed = append(removed, l)
			delete(p.links, id)
		}
	}
	p.mu.Unlock()
	for _, l := range removed {
		l.close(ErrClosed)
	}
}

// Close closes all connections, ends every request with ErrClosed and waits until all goroutines of the pool have ended.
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

// exchange sends a request and waits for the frame of its answer.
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
	if err := c.submit(k, p.timeout(req)); err != nil {
		return &Error{Node: node, Err: err}
	}
	return nil
}

// result returns the answer or the error of a call that is done.
func (p *Pool) result(node int32, k *call) (*Frame, error) {
	if k.err != nil {
		return nil, &Error{Node: node, MaybeSent: k.sent, RetryAfter: p.backoffLeft(node), Err: k.err}
	}
	return k.answer, nil
}

// openConn returns the open connection of a lane, or nil.
func (p *Pool) openConn(id linkID) *conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := p.links[id]; l != nil && !p.closed {
		return l.conn
	}
	return nil
}

// timeout returns how long the answer to a request may take.
func (p *Pool) timeout(req kmsg.Request) time.Duration {
	var wait int32 // how long the request asks the node to wait
	switch r := req.(type) {
	case *kmsg.FetchRequest:
		wait = r.MaxWaitMillis
	case kmsg.TimeoutRequest:
		wait = r.Timeout()
	}
	return p.o.Timeout + time.Duration(min(max(wait, 0), math.MaxInt32))*time.Millisecond
}

func (p *Pool) decode(node int32, req kmsg.Request, body []byte) (kmsg.Response, error) {
	res := req.ResponseKind()
	res.SetVersion(req.GetVersion())
	if err := res.ReadFrom(body); err != nil {
		return nil, &Error{Node: node, MaybeSent: true, Err: withCause(ErrProtocol, err)}
	}
	return res, nil
}
