package broker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/gateway"
	"github.com/streambus/streambus/broker/internal/clientmetrics"
	"github.com/streambus/streambus/broker/internal/fetchsession"
	"github.com/streambus/streambus/broker/internal/forwarding"
	"github.com/streambus/streambus/broker/internal/standby"
	"github.com/streambus/streambus/broker/internal/taskpool"
	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
	"github.com/streambus/streambus/security"
)

// conn is one client connection.
//
// Its reader goroutine (serve) reads requests and runs their handlers in arrival order. Requests can complete in any
// order and on any goroutine, but the Kafka protocol requires responses in request order. So dispatch appends each
// request to a queue (head to tail) before its handler runs, and responses are written only from the head of that
// queue. For example, if a client sends a Fetch that waits and then a Produce, the records are appended at once, but
// the Produce response is held back until the Fetch response has been written.
//
// There is no permanent writer goroutine, so an idle connection costs one goroutine. The writer is whichever goroutine
// has set the writing flag, and it clears the flag when the head of the queue is not complete. It is one of these:
//
//   - The reader, for responses that are ready when a handler returns (flush).
//   - A task (package taskpool), for small responses that become ready later (writeReady). A task must not block on the
//     socket.
//   - A temporary goroutine, for large responses and for clients that read slowly.
//   - A goroutine that completes a delayed fetch and may block, such as that of its timer (request.replyChunksInline).
type conn struct {
	peer
	listenerSecurity
	s      *Server
	nc     net.Conn
	raw    syscall.RawConn // the underlying socket; nil if it has no file descriptor
	in     frameReader
	ctx    context.Context
	cancel context.CancelFunc

	inlineReserved bool          // see reserveInline; reader only
	writeTask      taskpool.Task // writeReady, bound once
	socket         socketState

	gateway    *gateway.Client // nil until a request is forwarded; reader only
	caughtUp   atomic.Bool     // the last forwarded fetch returned few records
	diskless   disklessConn
	forwarding *forwarding.Conn // nil unless a forwarding standby has served the client; reader only

	mu           sync.Mutex
	changed      sync.Cond // on mu: a response became ready or was written, or the connection ended
	head         *request
	tail         *request
	queued       int
	pendingBytes int      // size of pre-encoded responses that are ready but not written
	current      *request // its handler is running, so the reader will write its response; see complete
	writing      bool
	closed       bool
	draining     bool
	drainTimer   env.Timer

	sessionless     atomic.Pointer[fetchSession] // see takeSessionless
	gatewaySession  atomic.Int32                 // the fetch session of a forwarded connection, which ends with it
	hasShareSession atomic.Bool                  // a share session was opened on this connection
	sendsOffsets    atomic.Bool                  // see stale_coordinator.go

	// The sweeper (listener.go) uses the first three times to detect idle and stalled connections.
	lastActive   monotime.Atomic // last request read or response written
	readingSince monotime.Atomic // last progress of the current frame; 0 between frames
	sendingSince monotime.Atomic // last progress of the current write; 0 if there is none
	mutedUntil   monotime.Atomic // end of quota throttling; see quota.go

	tracking      tracking
	loggedID      atomic.Pointer[string] // clientID, for other goroutines
	memory        connMemory
	receivedFrame bool // a complete frame has arrived, so the peer speaks the Kafka protocol
}

// peer identifies the client of a connection. Only the reader goroutine may use the fields that change.
type peer struct {
	listener string // name of the listener that accepted the connection
	remote   string
	ip       string
	address  netip.Addr // ip, parsed
	opened   time.Time

	preauthenticated bool                // opened by ServeKnown
	forwarded        bool                // opened by ServeKnown for a gateway
	principal        *security.Principal // applies to the next request
	groups           security.Groups     // change only together with principal
	subject          *subject            // see authorizer; nil before the first request
	standby          standby.Conn
	commits          commitRun
	sampler          partition.Sampler
	memberKey        int64     // see request.memberKey
	lastRequest      time.Time // when it arrived
	misdirected      time.Time // see produce.findLeader
	usesLeaders      bool      // it has sent Produce or Fetch (isolation.go)

	software, softwareVersion string                   // from ApiVersions
	clientID                  *string                  // of the last request
	metricsClient             clientmetrics.InstanceID // the client instance that registered for metrics on this connection
}

// socketState is the writer's state for the socket. It outlives each individual writer.
type socketState struct {
	unread unreadBytes
	corked bool // see cork
	corkBy func(socket uintptr)
}

// Limits of a connection's queue. When a client has this many requests in flight, or this many unread response bytes,
// the reader stops reading until enough responses have been written.
const (
	maxQueuedRequests = 256
	maxPendingBytes   = 8 << 20
)

func newConn(s *Server, nc net.Conn, listener, ip string) *conn {
	c := &conn{s: s, nc: nc, peer: peer{listener: listener, remote: nc.RemoteAddr().String(), ip: ip, principal: &security.Anonymous}}
	if address, err := netip.ParseAddr(ip); err == nil {
		c.address = address.Unmap()
	}
	c.changed.L, c.options = &c.mu, &plaintextOptions
	c.ctx, c.cancel = context.WithCancel(s.ctx)
	c.in.init(c)
	c.writeTask = c.writeReady
	c.opened = s.env.Clock.Now()
	c.lastActive.Store(monotime.Of(c.opened))
	if sc, ok := nc.(syscall.Conn); ok {
		c.raw, _ = sc.SyscallConn()
	}
	return c
}

// serve is the connection's reader goroutine. It postpones the flush while the read buffer holds another complete
// request, so that the responses to pipelined requests share one write.
func (c *conn) serve() {
	defer c.finish()
	if !c.handshake() {
		return
	}
	for {
		f, err := c.in.next()
		if err != nil {
			c.readEnded(err)
			return
		}
		c.receivedFrame = true
		if !c.dispatch(f) {
			c.closeGracefully()
			return
		}
		if !c.in.hasBufferedFrame() {
			c.flush()
		}
		if !c.awaitQueueSpace() {
			return
		}
	}
}

// readEnded closes the connection after a read error. The cause may be a client disconnect, an invalid frame, or a
// drain.
func (c *conn) readEnded(err error) {
	if l := c.sasl.exchange; l != nil && l.started { // some clients disconnect when their OAuth token is rejected
		c.noteAuthentication(l.mechanism.Name, errAuthAbandoned)
		if l.mechanism.Name == "OAUTHBEARER" { // it has a second step only after a rejection
			c.traceConnection(kafkaproto.ErrSaslAuthenticationFailed.Name, "its OAUTHBEARER token was rejected")
		}
	}
	if _, invalid := errors.AsType[*kafkaproto.FrameSizeError](err); invalid {
		c.reject(c.explainFrameSize(err))
	}
	c.mu.Lock()
	draining, closed := c.draining, c.closed
	c.mu.Unlock()
	switch {
	case closed:
	case draining:
		c.closeGracefully()
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, net.ErrClosed):
		c.close(errPeerClosed)
	default:
		if _, mismatch := errors.AsType[unauthenticatedError](err); mismatch {
			c.traceConnection(clientlist.ConnectionClosed, err.Error())
		}
		c.close(err)
	}
}

// explainFrameSize adds the property that limits the size of the connection's requests.
func (c *conn) explainFrameSize(err error) error {
	if c.in.bytesLimit < c.s.limits.frameBytes {
		return fmt.Errorf("%w (sasl.server.max.receive.size)", err)
	}
	return fmt.Errorf("%w (socket.request.max.bytes)", err)
}

var errPeerClosed = errors.New("closed by the client")

// enqueue appends a request to the queue, which fixes the position of its response.
func (c *conn) enqueue(r *request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tail == nil {
		c.head = r
	} else {
		c.tail.next = r
	}
	c.tail = r
	c.queued++
	c.current = r
}

// complete marks a request as complete, and arranges for its response to be written after all earlier ones. It never
// blocks, so any goroutine may call it.
//
// It starts no writer for the request whose handler is still running (c.current), because the reader writes that
// response itself when the handler returns. This saves a goroutine switch, but imposes a rule: the reader must call
// flush or startWriterLocked before it blocks, whether on a read, before a handler that is not pipelined, or in
// awaitQueueSpace. Otherwise the client could wait for a response that no goroutine is going to write.
func (c *conn) complete(r *request) {
	queue := &c.s.tasks
	if r.isRebalance() {
		queue = &c.s.rebalanceTasks
	}
	if c.markComplete(r) {
		queue.Run(c.writeTask)
	}
}

// isRebalance reports whether the request is a JoinGroup or SyncGroup, which complete for all members of a group at
// once.
func (r *request) isRebalance() bool {
	key := kmsg.Key(r.header.Key)
	return key == kmsg.JoinGroup || key == kmsg.SyncGroup
}

// Publishing implements log.Publisher. The log calls it on the reader goroutine, after an inline append has been
// written and before it wakes the partition's waiters.
func (c *conn) Publishing() { c.reserveInline() }

// reserveInline reserves an inline turn for the reader goroutine. A handler calls it, directly or through Publishing,
// just before it advances a partition.
//
// Advancing a partition creates work for other connections: delayed fetches must read again, and produce responses must
// be written. That work is queued as tasks, because it arises while locks are held. Normally a worker goroutine runs
// them, but at low load waking the worker's thread is most of the latency. While an inline turn is reserved no worker
// is woken, and the reader runs the tasks itself as soon as its handler has returned (runInline). One goroutine can
// thus read a Produce request, write the log, and send the records to a waiting consumer.
//
// Under high load the reader may have to wait for a processor, and the tasks would wait with it. So turns are reserved
// only while the request rate is low. The handler must not block after it has reserved one.
func (c *conn) reserveInline() {
	if !c.inlineReserved && c.s.requestRate.Low() {
		c.inlineReserved = true
		c.s.tasks.ReserveInline()
	}
}

// runInline runs the queued tasks if the handler reserved an inline turn. It is called after the handler has returned,
// with no lock held.
func (c *conn) runInline() {
	if c.inlineReserved {
		c.inlineReserved = false
		c.s.tasks.RunInline()
	}
}

// cancelInline gives up an inline turn, for a handler that has to block after all.
func (c *conn) cancelInline() {
	if c.inlineReserved {
		c.inlineReserved = false
		c.s.tasks.CancelInline()
	}
}

// markComplete marks a request as complete, and releases its frame. If it returns true, the caller has become the
// connection's writer and must call c.write or schedule c.writeReady.
func (c *conn) markComplete(r *request) bool {
	r.releaseFrame()
	if r.chunks != nil {
		r.chargeResponse(chunksCost(r.chunks))
	}
	now := c.s.env.Clock.Now()
	c.mu.Lock()
	if r.done {
		c.mu.Unlock()
		panic("broker: duplicate response: " + r.api.name)
	}
	r.done, r.completedAt, r.wake = true, now, nil
	if c.closed {
		c.mu.Unlock()
		r.discard()
		return false
	}
	c.pendingBytes += r.size
	start := c.head.done && !c.writing && c.current != r
	if start {
		c.writing = true
	}
	// For a rebalance response, the reader is woken only after the write. The readers of a large group then resume one
	// by one, instead of all at once.
	if !start || !r.isRebalance() {
		c.changed.Broadcast()
	}
	c.mu.Unlock()
	return start
}

// flush writes the responses that are ready, unless another writer is active. Only the reader calls it.
func (c *conn) flush() {
	c.mu.Lock()
	c.current = nil
	start := c.head != nil && c.head.done && !c.writing && !c.closed
	if start {
		c.writing = true
	}
	c.mu.Unlock()
	if start {
		c.write()
	}
}

// awaitQueueSpace applies back-pressure before the next request is read. It blocks the reader while
//
//   - the last request is incomplete, and its API is not pipelined;
//   - the client response pool is exhausted, and this connection has unsent response bytes (response_memory.go); or
//   - the queue has reached maxQueuedRequests or maxPendingBytes.
//
// It returns false if the connection is closed or has been drained.
func (c *conn) awaitQueueSpace() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.closed && !c.draining {
		serial := c.tail != nil && !c.tail.done && !c.tail.api.pipelined
		overBudget := c.pendingBytes > 0 && c.s.memory.responses.clients.exhausted()
		if !serial && !overBudget && c.queued < maxQueuedRequests && c.pendingBytes < maxPendingBytes {
			c.memory.backlog = c.queued
			return true
		}
		c.startWriterLocked()
		c.changed.Wait()
	}
	if c.closed {
		return false
	}
	c.mu.Unlock()
	c.closeGracefully()
	c.mu.Lock()
	return false
}

// awaitWriter blocks until all queued requests have completed and their responses have been written, or the connection
// is closed.
func (c *conn) awaitWriter() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.closed && c.queued > 0 {
		c.startWriterLocked()
		c.changed.Wait()
	}
}

// startWriterLocked starts a writer goroutine if a response is ready. The reader calls it before it blocks, because no
// other goroutine writes the response of its last handler (see complete).
func (c *conn) startWriterLocked() {
	c.current = nil
	if c.head != nil && c.head.done && !c.writing {
		c.writing = true
		go c.write()
	}
}

// finish releases the connection's resources when its reader exits, and recovers from a panic in the reader.
func (c *conn) finish() {
	if p := recover(); p != nil {
		c.s.logPanic(p, "peer", c.remote)
		c.close(fmt.Errorf("internal broker error: %v", p))
	}
	c.close(errPeerClosed)
	c.sessionless.Swap(nil).release()
	if id := c.gatewaySession.Load(); id != fetchsession.NoID {
		c.s.sessions.Drop(id)
	}
	c.memory.closeAccount()
	if c.gateway != nil {
		c.gateway.Close()
	}
	c.forwarding.Close()
	c.s.clientMetrics.Remove(c.metricsClient)
	c.s.sharing.disconnected(c)
	c.tracking.client.Detach(!c.forwarded, c.instant())
	c.s.removeConn(c)
}

func (c *conn) instant() monotime.Instant { return monotime.Of(c.s.env.Clock.Now()) }
