package interbroker

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/network/socket"
	"github.com/streambus/streambus/internal/system/env"
)

// readBuffer is the size of the buffer that small responses are read through. Larger ones are read directly into their
// frame. It holds a fetch response with one full batch of the Java producer's default size, 16 KiB, so that takes one read.
const readBuffer = 20 << 10

// A caller writes its request inline, on its own goroutine, if at most inlineCalls calls are in flight, including its
// own, and none of their requests is larger than inlineBytes. That much fits into the socket buffer, so the write does
// not block. Handing the request to the writer would cost two goroutine switches.
const (
	inlineBytes = 4 << 10
	inlineCalls = 4
)

// call is one request and its response. conn.mu guards it until done is set, after which it does not change.
type call struct {
	request []byte // the whole frame; once sent is set, only the goroutine that writes it uses it
	large   bool   // request is larger than inlineBytes
	tagged  bool   // the response header has tagged fields
	timer   env.Timer
	sent    bool // writing has begun: the request may have arrived

	done      bool // completed, failed or abandoned
	abandoned bool // the caller no longer waits for the response
	response  *Frame
	err       error

	stopWatch func() bool // stops watching the caller's context; may be nil
	onDone    func()      // called once after done is set, without a lock, from any goroutine
}

// notify calls onDone. It is called once, after done has been set.
func (k *call) notify() {
	if k.stopWatch != nil {
		k.stopWatch()
	}
	k.onDone()
}

// conn is an open connection. It has two goroutines: the writer, and the reader, which also detects immediately when
// the connection closes. The reader calls each call's onDone, so a slow onDone delays the responses that follow.
type conn struct {
	link     *link
	nc       net.Conn
	versions map[int16]versionRange
	wake     chan struct{} // signals the writer that calls are queued
	done     chan struct{} // closed by fail

	mu           sync.Mutex      // lock order: conn.mu before Pool.mu
	pending      map[int32]*call // all calls in flight, by correlation ID
	queue        []*call         // the pending calls whose writing has not begun
	largePending int             // number of pending calls that are large
	writing      bool            // a goroutine owns the write side: a caller that writes inline, or the writer
	lastID       int32           // the last correlation ID used
	responded    bool            // the node has responded to a request on this connection
	err          error           // why the connection was closed
}

func newConn(l *link, nc net.Conn, versions map[int16]versionRange) *conn {
	return &conn{
		link: l, nc: nc, versions: versions, wake: make(chan struct{}, 1), done: make(chan struct{}),
		pending: map[int32]*call{},
	}
}

// start starts the writer and the reader. The caller has already added both to Pool.running.
func (c *conn) start() {
	go c.writeLoop()
	go c.readLoop()
}

// submit writes a call's request inline, or queues it for the writer. If it returns an error, nothing was sent and onDone is not
// called.
func (c *conn) submit(k *call, timeout time.Duration) error {
	c.mu.Lock()
	switch {
	case c.err != nil:
		c.mu.Unlock()
		return c.err
	case len(c.pending) >= c.link.pool.o.MaxInFlight:
		c.mu.Unlock()
		return ErrBusy
	}
	id := c.nextIDLocked()
	binary.BigEndian.PutUint32(k.request[8:], uint32(id))
	c.pending[id] = k
	if k.large = len(k.request) > inlineBytes; k.large {
		c.largePending++
	}
	k.timer = c.link.pool.o.Clock.AfterFunc(timeout, func() { c.expire(id, k) })
	inline := !c.writing && len(c.queue) == 0 && c.largePending == 0 && len(c.pending) <= inlineCalls
	if inline {
		c.writing, k.sent = true, true
	} else {
		c.queue = append(c.queue, k)
	}
	c.mu.Unlock()
	if !inline {
		c.wakeWriter()
		return nil
	}
	_, err := c.nc.Write(k.request)
	if err != nil {
		c.fail(withCause(ErrLost, err))
		return nil
	}
	putScratch(k.request)
	c.endWriting()
	return nil
}

func (c *conn) wakeWriter() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// endWriting releases the write side, and wakes the writer if calls were queued in the meantime.
func (c *conn) endWriting() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.writing = false; len(c.queue) > 0 {
		c.wakeWriter()
	}
}

// nextIDLocked returns an unused correlation ID. It always finds one, because MaxInFlight limits the pending calls.
func (c *conn) nextIDLocked() int32 {
	for {
		c.lastID = (c.lastID + 1) & 0x7fffffff
		if _, used := c.pending[c.lastID]; !used {
			return c.lastID
		}
	}
}

// abandon fails a call with the given error, unless it is already done. If the request has not been sent, it never will
// be. If it has, the call stays in pending, so that its response is recognized and dropped.
func (c *conn) abandon(k *call, cause error) {
	c.mu.Lock()
	if k.done {
		c.mu.Unlock()
		return
	}
	if !k.sent {
		c.queue = slices.DeleteFunc(c.queue, func(o *call) bool { return o == k })
		c.removePendingLocked(int32(binary.BigEndian.Uint32(k.request[8:])), k)
	}
	k.done, k.abandoned, k.err = true, true, cause
	c.mu.Unlock()
	k.notify()
}

// watch abandons a call when the context is done.
func (c *conn) watch(ctx context.Context, k *call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !k.done {
		k.stopWatch = context.AfterFunc(ctx, func() { c.abandon(k, context.Cause(ctx)) })
	}
}

// removePendingLocked removes a call from pending and stops its timer.
func (c *conn) removePendingLocked(id int32, k *call) {
	delete(c.pending, id)
	if k.large {
		c.largePending--
	}
	k.timer.Stop()
}

// expire runs when a call times out. If the call is still pending, expire closes the connection: the node is hung or
// unreachable, and later calls would wait behind this one.
func (c *conn) expire(id int32, k *call) {
	c.mu.Lock()
	expired, notify := c.pending[id] == k, false
	if expired {
		socket.ResetOnClose(c.nc) // fail no longer finds this call
		notify = c.finishLocked(id, k, nil, ErrTimeout)
		c.queue = slices.DeleteFunc(c.queue, func(o *call) bool { return o == k })
	}
	c.mu.Unlock()
	if expired {
		c.fail(withCause(ErrLost, ErrTimeout))
	}
	if notify {
		k.notify()
	}
}

// finishLocked removes a call from pending and sets its result. If it returns true, the caller must call notify after
// releasing the lock. For an abandoned call, it releases the response and returns false.
func (c *conn) finishLocked(id int32, k *call, resp *Frame, err error) bool {
	c.removePendingLocked(id, k)
	if k.abandoned {
		if resp != nil {
			resp.Release()
		}
		return false
	}
	k.done, k.response, k.err = true, resp, err
	return true
}

// fail closes the connection and fails every pending call with the given error. Only the first call of fail has an
// effect. If a call is pending, it resets the connection, so that the kernel does not deliver the request after its retry.
func (c *conn) fail(cause error) {
	c.mu.Lock()
	if c.err != nil {
		c.mu.Unlock()
		return
	}
	c.err = cause
	close(c.done)
	if len(c.pending) > 0 {
		socket.ResetOnClose(c.nc)
	}
	var finished []*call
	for id, k := range c.pending {
		if c.finishLocked(id, k, nil, cause) {
			finished = append(finished, k)
		}
	}
	c.queue = nil
	responded := c.responded
	c.mu.Unlock()
	c.nc.Close()
	c.link.pool.connLost(c, responded, cause)
	for _, k := range finished {
		k.notify()
	}
}

// writeLoop is the writer: it sends all queued requests with one system call, then waits for more.
func (c *conn) writeLoop() {
	defer c.link.pool.running.Done()
	var calls []*call
	var requests net.Buffers
	for {
		select {
		case <-c.wake:
		case <-c.done:
			return
		}
		calls = c.takeQueue(calls[:0])
		if len(calls) == 0 {
			continue
		}
		requests = requests[:0]
		for _, k := range calls {
			requests = append(requests, k.request)
		}
		unwritten := requests // WriteTo consumes the slice that it is called on
		if _, err := unwritten.WriteTo(c.nc); err != nil {
			c.fail(withCause(ErrLost, err))
			return
		}
		for i, k := range calls {
			putScratch(k.request)
			calls[i] = nil
		}
		c.endWriting()
	}
}

// takeQueue appends the queued calls to dst, marks them as sent and empties the queue. If it returns any, the writer owns the write side
// until endWriting. It returns none while a caller writes inline: that caller's endWriting wakes the writer again.
func (c *conn) takeQueue(dst []*call) []*call {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.writing {
		return dst
	}
	c.writing = len(c.queue) > 0
	for i, k := range c.queue {
		k.sent = true
		dst = append(dst, k)
		c.queue[i] = nil
	}
	c.queue = c.queue[:0]
	return dst
}

// readLoop is the reader: it reads and delivers responses until the connection closes.
func (c *conn) readLoop() {
	defer c.link.pool.running.Done()
	r := bufio.NewReaderSize(c.nc, readBuffer)
	for {
		frame, err := readFrame(r, c.link.pool.o.MaxFrameBytes)
		if err == nil && !c.deliver(frame) {
			err = ErrProtocol
		}
		switch {
		case err == nil:
		case errors.Is(err, io.EOF):
			c.fail(withCause(ErrLost, errors.New("closed by the peer")))
			return
		case errors.Is(err, ErrProtocol):
			c.fail(err)
			return
		default:
			c.fail(withCause(ErrLost, err))
			return
		}
	}
}

// deliver completes the call that a response belongs to. It returns false if there is no such call, or if the response
// header is malformed.
func (c *conn) deliver(frame *Frame) bool {
	id := frame.correlationID()
	c.mu.Lock()
	k := c.pending[id]
	if k == nil || !k.sent || !frame.parseHeader(k.tagged) {
		c.mu.Unlock()
		frame.Release()
		return false
	}
	if !c.responded { // before completing the call, whose caller may rely on the backoff being over
		c.responded = true
		c.link.pool.endBackoff(c.link.id.node)
	}
	notify := c.finishLocked(id, k, frame, nil)
	c.mu.Unlock()
	if notify {
		k.notify()
	}
	return true
}
