// Package gateway serves the whole cluster at one address. Clients of a gateway listener see virtual brokers, from
// kafkaproto.GatewayID on, as the leaders and coordinators. This package splits their requests among the real brokers and
// merges the responses.
//
// Each client connection has its own upstream connections, called links (link.go; they are unrelated to cluster links).
// They carry the client's principal and address, so ACLs, quotas, auditing and request order are those of a direct
// connection. The package does no authorization and never retries a write: a missing response becomes a retriable
// error.
//
// Package broker drives it. Read the routing table in routes.go first, then split.go and fetch.go.
package gateway

import (
	"context"
	"errors"
	"net"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/objstore/diskless"
)

// Options holds a Client's dependencies on its node and its connection. All fields but Diskless, DialShared and Disconnected must be set.
type Options struct {
	Clock  env.Clock
	NodeID int32 // negative if Image and Dial are those of an Upstream
	Image  func() *controller.Image
	// Dial connects to the broker of a node, possibly the local one, on behalf of the client. fetches is true if the
	// connection carries only Fetch requests.
	Dial func(node int32, fetches bool) (net.Conn, error)
	// DialShared replaces Dial if the first request is for diskless topics. The connection combines its small messages with those of others.
	DialShared func(node int32) (net.Conn, error)
	// SendsPipes indicates that the client's connection can send Chunks that are spans of an env.Pipe.
	SendsPipes bool
	// CatchUp waits until Image includes all metadata changes committed before the call. AwaitFencing waits until Image
	// names no leader that is known to be dead. Both waits are bounded.
	CatchUp, AwaitFencing func()
	// Refuse builds an error response that rejects everything that a request names.
	Refuse func(kmsg.Request, error) kmsg.Response
	// GetBuffer and PutBuffer access a buffer pool. A buffer need not be returned.
	GetBuffer func(n int) []byte
	PutBuffer func([]byte)
	// HangUp closes the client's connection, after its pending responses.
	HangUp func(error)
	// Disconnected reports whether the client has closed its connection, which may not have been read to its end yet.
	Disconnected func() bool
	// Go starts a goroutine in which a panic closes only the client's connection.
	Go func(func())
	// Diskless resolves references. Without it, the leaders do.
	Diskless *diskless.Service
}

// Request is a client's request. The bytes of a Produce must stay valid until Done is called. Those of other requests
// may be reused when Forward returns.
type Request struct {
	Header kafkaproto.RequestHeader
	Body   kmsg.Request
	// Uploaded is set for a Produce request in which the caller replaces batches with references, and is closed when it
	// has. Leaders trust all references in such a request.
	Uploaded <-chan struct{}
	// Reject may be nil. It is called for each partition, group or transactional id by which the request is routed, except in a Serial
	// request, and for each partition of an offset commit. If it returns an error, that is the item's result, and the item is not sent.
	Reject func(id, topic string, partition int32) error
	// Done is called once, from any goroutine. It must not block.
	Done func(Response)
}

// Response is the response for the client: either a Body, or an encoded frame in Chunks. Both are empty for a request
// without a response (acks=0).
type Response struct {
	Body    kmsg.Response
	Chunks  []kafkaproto.Chunk
	Size    int    // total size of Chunks
	Release func() // must be called when Chunks are no longer needed
}

// Client is the gateway's state for one client connection.
type Client struct {
	o            Options
	draining     context.Context // canceled when requests may no longer wait
	drain        context.CancelFunc
	firstBatches firstBatches

	uploads       uploadQueue
	uploaded      bool            // uploads has been used; owned by the caller of Forward
	fallbackUntil monotime.Atomic // see resolve

	// The current Serial request owns these fields, so they need no lock.
	session  *clientSession // nil unless the client has a fetch session
	sources  map[int32]*source
	arrived  chan struct{} // signaled when a leader responds to a Fetch
	fetching sync.WaitGroup
	sessions map[member]*shareSession

	mu     sync.Mutex
	links  map[linkKey]*link
	closed bool
}

// NewClient returns a Client without upstream connections.
func NewClient(o Options) *Client {
	c := &Client{o: o, arrived: make(chan struct{}, 1), sessions: map[member]*shareSession{}, links: map[linkKey]*link{}}
	c.draining, c.drain = context.WithCancel(context.Background())
	return c
}

// Serial reports whether a request may be forwarded only after all earlier requests have completed.
func Serial(key int16) bool {
	k := kmsg.Key(key)
	return k == kmsg.Fetch || k == kmsg.ShareFetch || k == kmsg.ShareAcknowledge
}

// Forwards reports whether a request must be passed to Forward. Any node can serve the other requests locally.
func Forwards(req kmsg.Request) bool { return Serial(req.Key()) || routeOf(req) != nil }

// Forward sends a request to the responsible brokers, and does not wait for the response. One goroutine calls it, in
// the order of the client's requests.
func (c *Client) Forward(r Request) {
	if r.Uploaded != nil || c.uploaded && c.uploads.busy() {
		c.forwardInOrder(r)
	} else {
		c.forward(r)
	}
}

func (c *Client) forward(r Request) {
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

// Drain immediately completes the requests that wait for records or for other group members, including later ones.
func (c *Client) Drain() { c.drain() }

var errClosed = errors.New("the client's connection was closed")

// Close closes all links once the forwarded requests have been written, because a producer with acks=0 may disconnect
// right after its last request. It must be called by the goroutine that calls Forward.
func (c *Client) Close() {
	c.uploads.abandoned.Store(true)
	c.drain()
	c.o.Go(func() {
		c.fetching.Wait()
		dropUpstreamFetches(c.sources)
	})
	if !c.uploaded {
		c.closeLinks()
		return
	}
	c.uploads.add(c.o.Go, func() {
		defer c.o.Clock.AfterFunc(lingerTime, c.closeLinks).Stop()
		c.uploads.unacknowledged.Wait()
		c.closeLinks()
	})
}

func (c *Client) closeLinks() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for _, l := range c.links {
		l.closeWhenWritten()
	}
}

// link returns the upstream connection for a key, and opens a new one if there is none or the last one has failed.
func (c *Client) link(key linkKey) *link { return c.linkFor(key, false) }

// linkFor is link for a request that may be only for diskless topics.
func (c *Client) linkFor(key linkKey, diskless bool) *link {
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
	l.shared = diskless && c.o.DialShared != nil
	c.links[key] = l
	c.o.Go(l.write)
	return l
}

// removeLink is called once by a link that has failed.
func (c *Client) removeLink(l *link) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.links, l.key)
}

// errorResponse calls Options.Refuse and gives the response the request's version.
func (c *Client) errorResponse(req kmsg.Request, err error) kmsg.Response {
	resp := c.o.Refuse(req, err)
	resp.SetVersion(req.GetVersion())
	return resp
}
