// Package gateway serves the whole cluster at one address. Clients of a gateway listener see one virtual broker, kafkaproto.GatewayID, as
// every leader and coordinator. This package splits their requests among the real brokers and merges the responses.
//
// Each client connection has its own upstream connections (link.go), which carry the client's principal and address. ACLs, quotas, auditing
// and request order are therefore those of a direct connection. The package does no authorization and never retries a write: a missing
// response becomes a retriable error.
//
// Package broker drives it. Read the routing table in routes.go first, then fetch.go.
package gateway

import (
	"context"
	"errors"
	"net"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
)

// Options are what a Client needs of its node and of its connection. All must be set.
type Options struct {
	Clock  env.Clock
	NodeID int32
	Image  func() *controller.Image
	// Dial connects to the broker of a node, which may be this one, in the client's name. fetches says that the connection is for Fetch alone.
	Dial func(node int32, fetches bool) (net.Conn, error)
	// SendsPipes says that the Chunks of an Answer may be spans of an env.Pipe.
	SendsPipes bool
	// CatchUp returns when Image has what was decided before the call; AwaitFencing when it names no leader that is known to be dead. Both
	// take a bounded time.
	CatchUp, AwaitFencing func()
	// Refuse makes the answer that has an error for all that a request names.
	Refuse func(kmsg.Request, error) kmsg.Response
	// GetBuffer and PutBuffer are a pool. A buffer need not be put back.
	GetBuffer func(n int) []byte
	PutBuffer func([]byte)
	// HangUp closes the client's connection.
	HangUp func(error)
	// Go starts a goroutine whose panic ends only the client's connection.
	Go func(func())
}

// Request is a client's request. Only the bytes of a Produce must stay valid after Forward has returned, until Done is called.
type Request struct {
	Header kafkaproto.RequestHeader
	Body   kmsg.Request
	// Done is called once, from any goroutine. It must not block.
	Done func(Answer)
}

// Answer is a Body, or a whole frame in Chunks, or neither for a request that gets no answer.
type Answer struct {
	Body    kmsg.Response
	Chunks  []kafkaproto.Chunk
	Size    int    // of Chunks
	Release func() // to be called when Chunks are not needed any more
}

// Client is what the gateway has for one connection of a client.
type Client struct {
	o        Options
	draining context.Context // ends when requests may not wait any more
	drain    context.CancelFunc
	firsts   firstBatches

	// These belong to the request that is Serial.
	sources  map[int32]*source
	arrived  chan struct{} // a source has answered
	fetching sync.WaitGroup
	sessions map[member]*shareSession

	mu     sync.Mutex
	links  map[linkKey]*link
	closed bool
}

// NewClient makes a Client that has no connections yet.
func NewClient(o Options) *Client {
	c := &Client{o: o, arrived: make(chan struct{}, 1), sessions: map[member]*shareSession{}, links: map[linkKey]*link{}}
	c.draining, c.drain = context.WithCancel(context.Background())
	return c
}

// Serial says whether a request may be forwarded only when all before it are answered.
func Serial(key int16) bool {
	k := kmsg.Key(key)
	return k == kmsg.Fetch || k == kmsg.ShareFetch || k == kmsg.ShareAcknowledge
}

// Forwards says whether a request is for Forward. Any node answers the others by itself.
func Forwards(req kmsg.Request) bool { return Serial(req.Key()) || routeOf(req) != nil }

// Forward sends a request on. One goroutine calls it, in the order of the client's requests. It does not wait for the answer.
func (c *Client) Forward(r Request) {
	switch req := r.Body.(type) {
	case *kmsg.ProduceRequest:
		c.produce(r, req)
	case *kmsg.FetchRequest:
		c.fetch(r, req)
	case *kmsg.ShareFetchRequest:
		c.shareFetch(r, req)
	case *kmsg.ShareAcknowledgeRequest:
		c.shareAcknowledge(r, req)
	default:
		c.forwardBy(routeOf(req), r)
	}
}

// Drain has the requests that wait for records or for other members answered now, and later ones at once.
func (c *Client) Drain() { c.drain() }

var errClosed = errors.New("the client's connection was closed")

// Close ends all links, when what was forwarded has been written: a producer with acks=0 may leave right after its last request. The
// goroutine that calls Forward calls it.
func (c *Client) Close() {
	c.drain()
	c.o.Go(func() {
		c.fetching.Wait()
		dropQuestions(c.sources)
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for _, l := range c.links {
		l.closeWhenWritten()
	}
}

// link returns the connection for a purpose, a new one if the last has failed.
func (c *Client) link(key linkKey) *link {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.links[key]
	if l != nil {
		return l
	}
	if l = newLink(c, key); c.closed {
		l.err = errClosed
		return l
	}
	c.links[key] = l
	c.o.Go(l.write)
	return l
}

// forget is called once by a link that has failed.
func (c *Client) forget(l *link) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.links, l.key)
}

// refuse is Options.Refuse in the request's version.
func (c *Client) refuse(req kmsg.Request, err error) kmsg.Response {
	resp := c.o.Refuse(req, err)
	resp.SetVersion(req.GetVersion())
	return resp
}
