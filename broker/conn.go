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
	"github.com/streambus/streambus/broker/internal/standby"
	"github.com/streambus/streambus/broker/internal/taskpool"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/security"
)

// conn is one client connection. Its reader goroutine reads frames, runs the handlers of requests, and writes the answers that are
// ready when a handler returns. Small answers that become ready later are written by tasks (package taskpool). Large answers, and answers to a
// client that reads slowly, get a goroutine that ends when everything is written. So an idle connection costs one goroutine.
//
// The queue from head to tail holds the requests in the order of their arrival, and the writer takes them from its head
// only: that is what keeps answers in order behind a fetch that waits.
type conn struct {
	peer
	listenerSecurity
	s      *Server
	nc     net.Conn
	raw    syscall.RawConn // of the socket; nil where there is no descriptor
	in     frameReader
	ctx    context.Context
	cancel context.CancelFunc

	reserved bool          // an inline turn, see package taskpool; the reader's own
	ready    taskpool.Task // writeReady
	socket   socketState

	gateway  *gateway.Client // nil until a request is forwarded; the reader's own
	caughtUp atomic.Bool     // the last forwarded fetch returned few records

	mu       sync.Mutex
	changed  sync.Cond // on mu: an answer became ready or was written, or the connection ended
	head     *request
	tail     *request
	queued   int
	pending  int      // bytes of answers that are ready and not written
	current  *request // whose handler is running: the reader will look at it when that returns
	writing  bool
	closed   bool
	draining bool
	reason   error

	sessionless atomic.Pointer[fetchSession] // see takeSessionless
	sharing     atomic.Bool                  // a share session began here
	active      atomic.Int64                 // unix nanoseconds of the last frame or write: for the sweeper
	reading     atomic.Int64                 // when the piece of a frame that is being read began, 0 between frames
	sending     atomic.Int64                 // when the write that is going on made progress last, 0 if none is
	mutedUntil  atomic.Int64                 // unix nanoseconds until which nothing is read, see quota.go
	memory      connMemory
	requested   bool // a frame was whole already, so the peer speaks Kafka
}

// peer is who is at the other end of a connection. What can change belongs to the reader.
type peer struct {
	listener string // by which it came in
	remote   string
	ip       string
	address  netip.Addr // the same

	known     bool                // it came by ServeKnown
	forwarded bool                // and from a gateway
	principal *security.Principal // of the next request
	groups    security.Groups     // change only together with principal
	subject   *subject            // see authorizer; nil before the first request
	standby   standby.Conn
	commits   commitRun

	software, softwareVersion string                   // what ApiVersions named
	clientID                  *string                  // of the last request
	metricsClient             clientmetrics.InstanceID // the client that began to push metrics here
}

// socketState is what the writer knows of the socket.
type socketState struct {
	probe  [1]byte
	unread unreadBytes
	// lastCached is the last piece that was looked for in the page cache and was there.
	lastCached env.Span
	corked     bool // see cork
	corkBy     func(socket uintptr)
}

// Limits of a connection's queue. If a client sends more requests than this, or does not read its answers, the reader stops until enough
// answers were written.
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
	c.ready = c.writeReady
	c.active.Store(s.env.Clock.Now().UnixNano())
	if sc, ok := nc.(syscall.Conn); ok {
		c.raw, _ = sc.SyscallConn()
	}
	return c
}

// serve is the reader goroutine.
func (c *conn) serve() {
	defer c.finish()
	if !c.handshake() {
		return
	}
	for {
		c.awaitUnmuted()
		f, err := c.in.next()
		if err != nil {
			c.readEnded(err)
			return
		}
		c.requested = true
		if !c.dispatch(f) {
			c.awaitWriter()
			return
		}
		if !c.in.hasFrame() {
			c.flush()
		}
		if !c.awaitRoom() {
			return
		}
	}
}

// readEnded decides what the end of reading means: a client that hung up, a bad frame, or our own drain.
func (c *conn) readEnded(err error) {
	if l := c.login.running; l != nil && l.started { // some clients hang up when their OAuth token is rejected
		c.noteAuthentication(l.by.Name, errLoginAbandoned)
	}
	c.mu.Lock()
	draining, closed := c.draining, c.closed
	c.mu.Unlock()
	switch {
	case closed:
	case draining:
		c.hangUp()
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, net.ErrClosed):
		c.close(errPeerClosed)
	default:
		c.close(err)
	}
}

var errPeerClosed = errors.New("closed by the client")

// enqueue gives a request its place in the order of answers.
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

// complete marks a request as answered and has the answer written when all answers before it are. It never blocks.
//
// It starts no writer for the request whose handler is running, because the reader writes that answer when the handler returns. So
// the reader must call flush, or start a writer, before it blocks anywhere: in a read, before a serial handler, or in awaitRoom.
func (c *conn) complete(r *request) {
	queue := &c.s.tasks
	if r.inCrowd() {
		queue = &c.s.crowd
	}
	if c.completed(r) {
		queue.Run(c.ready)
	}
}

// inCrowd says whether a request is of a kind that is answered together with those of a whole group.
func (r *request) inCrowd() bool {
	key := kmsg.Key(r.header.Key)
	return key == kmsg.JoinGroup || key == kmsg.SyncGroup
}

// Publishing is what log.Publisher says: a small append is about to move a partition.
func (c *conn) Publishing() { c.reserveInline() }

// reserveInline reserves an inline turn for this connection's goroutine, whose handler calls it.
func (c *conn) reserveInline() {
	if !c.reserved && c.s.requestRate.Low() {
		c.reserved = true
		c.s.tasks.ReserveInline()
	}
}

// runInline uses the inline turn, if the handler reserved one. The handler has returned.
func (c *conn) runInline() {
	if c.reserved {
		c.reserved = false
		c.s.tasks.RunInline()
	}
}

// completed marks a request as answered. If it returns true, the caller owns the write side of the connection and must have c.write
// called.
func (c *conn) completed(r *request) bool {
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
	r.done, r.answered, r.wake = true, now, nil
	if c.closed {
		c.mu.Unlock()
		r.discard()
		return false
	}
	c.pending += r.size
	start := c.head.done && !c.writing && c.current != r
	if start {
		c.writing = true
	}
	if !start || !r.inCrowd() { // else the reader is woken when the answer is sent, so that a crowd's readers come one by one
		c.changed.Broadcast()
	}
	c.mu.Unlock()
	return start
}

// flush writes the answers that are ready. Only the reader calls it.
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

// awaitRoom blocks the reader while the queue is full, or while the last request has no answer and no other may start before it has.
// It returns false when the connection is to end.
func (c *conn) awaitRoom() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.closed && !c.draining {
		serial := c.tail != nil && !c.tail.done && !c.tail.api.pipelined
		overBudget := c.pending > 0 && c.s.memory.responses.clients.exhausted()
		if !serial && !overBudget && c.queued < maxQueuedRequests && c.pending < maxPendingBytes {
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
	c.hangUp()
	c.mu.Lock()
	return false
}

// awaitWriter waits until every answer has been written, or the connection has been closed.
func (c *conn) awaitWriter() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.closed && c.queued > 0 {
		c.startWriterLocked()
		c.changed.Wait()
	}
}

// startWriterLocked is called by the reader before it blocks, because nobody else writes the answer of its last handler.
func (c *conn) startWriterLocked() {
	c.current = nil
	if c.head != nil && c.head.done && !c.writing {
		c.writing = true
		go c.write()
	}
}

// drain ends the connection after all requests that have been read are answered.
func (c *conn) drain() {
	c.mu.Lock()
	c.draining = true
	var wakes []func()
	for r := c.head; r != nil; r = r.next {
		if !r.done && r.wake != nil {
			wakes = append(wakes, r.wake)
		}
	}
	c.changed.Broadcast()
	c.interruptRead() // before the reader can see that it drains, and reads on in hangUp
	c.mu.Unlock()
	for _, wake := range wakes {
		wake()
	}
}

// interruptRead makes the reader's call return, so that it sees that the connection ends.
func (c *conn) interruptRead() { _ = c.nc.SetReadDeadline(time.Unix(1, 0)) }

// hangUpTime is how long a client that drains may take to hang up too. Most do as soon as they see the end of the stream; others look
// at a connection only when they want something of it.
const hangUpTime = 200 * time.Millisecond

// hangUp ends a connection that drains, on the reader's goroutine, when every answer is written: behind the last the client sees the end of
// the stream. Requests that come meanwhile are read and dropped. The system resets a connection that is closed with unread bytes, or that
// gets more after it was closed. Clients take a reset for another failure than the end of a stream (kafkajs gave up connecting), and their
// systems may throw away answers that they have not read.
func (c *conn) hangUp() {
	c.awaitWriter()
	defer c.close(errServerClosed)
	if c.closeWrite() != nil {
		return
	}
	_ = c.nc.SetReadDeadline(time.Time{})
	end := c.s.env.Clock.AfterFunc(hangUpTime, c.interruptRead)
	defer end.Stop()
	for {
		if _, err := c.nc.Read(c.in.buf); err != nil {
			return
		}
	}
}

// close ends the connection now. Answers that were not written are dropped.
func (c *conn) close(reason error) {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return
	}
	c.closed, c.reason = true, reason
	// The queue is emptied under the lock. A request that is answered later sees that the connection is closed, and frees its answer
	// itself; if the queue were read outside the lock, both could free it.
	var wakes []func()
	var answered []*request
	for r := c.head; r != nil; r = r.next {
		switch {
		case r.done:
			answered = append(answered, r)
		case r.wake != nil:
			wakes = append(wakes, r.wake)
		}
	}
	c.head, c.tail = nil, nil
	c.changed.Broadcast()
	c.mu.Unlock()
	c.logClose(reason)
	c.cancel()
	c.nc.Close()
	for _, wake := range wakes {
		wake()
	}
	for _, r := range answered {
		r.discard()
	}
}

func (c *conn) logClose(reason error) {
	if reason == errPeerClosed || reason == errServerClosed || reason == errIdle || reason == errDiskStalled || reason == errIsolatedGateway {
		c.s.log.Debug("connection closed", "peer", c.remote, "listener", c.listener, "reason", reason.Error())
		return
	}
	if c.s.events.ConnectionFailed != nil {
		c.s.events.ConnectionFailed(c.listener, reason)
	}
	_, unauthenticated := errors.AsType[unauthenticatedError](reason)
	if c.loginUntil.Load() != 0 { // anybody can do that as often as he likes
		unauthenticated = true
	}
	if unauthenticated && !c.s.unauthenticatedClients.mayLog(mistakeOf(c.ip, reason), c.s.env.Clock.Now()) {
		return
	}
	c.s.log.Warn("connection closed", "peer", c.remote, "listener", c.listener, "client", c.software,
		"reason", reason.Error())
}

// finish removes the connection from the server's lists when its reader ends.
func (c *conn) finish() {
	if p := recover(); p != nil {
		c.s.logPanic(p, "peer", c.remote)
		c.close(fmt.Errorf("internal broker error: %v", p))
	}
	c.close(errPeerClosed)
	c.sessionless.Swap(nil).release()
	c.memory.closeAccount()
	if c.gateway != nil {
		c.gateway.Close()
	}
	c.s.clientMetrics.Remove(c.metricsClient)
	c.s.sharing.disconnected(c)
	c.s.forget(c)
}
