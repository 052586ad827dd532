package peer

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

	"github.com/streambus/streambus/internal/env"
)

// readBuffer is the size of the buffer that small answers are read through. Larger ones are read directly into their frame.
const readBuffer = 16 << 10

// A caller writes its request inline, on its own goroutine, if at most inlineCalls calls have no answer yet, this one included, and if none
// of their requests is larger than inlineBytes. The socket's buffer holds that much, so the write does not block. Handing the request over
// to the writer would cost two changes of goroutine.
const (
	inlineBytes = 4 << 10
	inlineCalls = 4
)

// call is one request and its answer. conn.mu guards it until done is set; after that it does not change.
type call struct {
	request []byte // the whole frame; once sent is set, only the goroutine that writes it uses it
	large   bool   // request has more than inlineBytes
	tagged  bool   // the answer's header has tagged fields
	timer   env.Timer
	sent    bool // writing has begun: the request may have arrived

	done      bool // answered, failed or abandoned
	abandoned bool // the caller does not wait for the answer any more
	answer    *Frame
	err       error

	stopWatch func() bool // ends the watch on the caller's context; may be nil
	onDone    func()      // called once after done is set, without a lock, from any goroutine
}

// notify calls onDone. It is called once, after done has been set.
func (k *call) notify() {
	if k.stopWatch != nil {
		k.stopWatch()
	}
	k.onDone()
}

// conn is an open connection. It has two goroutines: the writer, and the reader, which also notices at once when the connection
// ends. The reader calls onDone of the calls, so an onDone that is slow delays the answers that follow.
type conn struct {
	link     *link
	nc       net.Conn
	versions map[int16]versionRange
	wake     chan struct{} // tells the writer that calls are queued
	done     chan struct{} // closed by fail

	mu           sync.Mutex      // lock order: conn.mu before Pool.mu
	pending      map[int32]*call // by correlation id: all calls without an answer
	queue        []*call         // those of pending whose writing has not begun
	largePending int             // how many of pending are large
	writing      bool            // a goroutine owns the write side: a caller that writes inline, or the writer
	lastID       int32           // the correlation id that was used last
	answered     bool            // the node has answered a request on this connection
	err          error           // why the connection has ended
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

// endWriting gives the write side back, and wakes the writer if calls were queued meanwhile.
func (c *conn) endWriting() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.writing = false; len(c.queue) > 0 {
		c.wakeWriter()
	}
}

// nextIDLocked returns a correlation id that is not in use. It always finds one, because MaxInFlight limits the calls.
func (c *conn) nextIDLocked() int32 {
	for {
		c.lastID = (c.lastID + 1) & 0x7fffffff
		if _, used := c.pending[c.lastID]; !used {
			return c.lastID
		}
	}
}

// abandon ends a call with the given error, unless it is done already. If the request has not been sent, it never will be. If it has,
// the call stays in pending, so that its answer is recognized and dropped.
func (c *conn) abandon(k *call, why error) {
	c.mu.Lock()
	if k.done {
		c.mu.Unlock()
		return
	}
	if !k.sent {
		c.queue = slices.DeleteFunc(c.queue, func(o *call) bool { return o == k })
		c.removePendingLocked(int32(binary.BigEndian.Uint32(k.request[8:])), k)
	}
	k.done, k.abandoned, k.err = true, true, why
	c.mu.Unlock()
	k.notify()
}

// watch abandons a call when the context ends.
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

// expire runs when a call's time is up. If the call still has no answer, it closes the connection: the node hangs or can't be reached,
// and later calls would wait behind this one.
func (c *conn) expire(id int32, k *call) {
	c.mu.Lock()
	expired, notify := c.pending[id] == k, false
	if expired {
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

// finishLocked removes a call from pending and sets its result. If it returns true, the caller must call notify once the lock is
// released. It returns false for an abandoned call, whose answer it releases.
func (c *conn) finishLocked(id int32, k *call, answer *Frame, err error) bool {
	c.removePendingLocked(id, k)
	if k.abandoned {
		if answer != nil {
			answer.Release()
		}
		return false
	}
	k.done, k.answer, k.err = true, answer, err
	return true
}

// fail closes the connection, and ends every pending call with the given error. Only the first call of fail has an effect.
func (c *conn) fail(why error) {
	c.mu.Lock()
	if c.err != nil {
		c.mu.Unlock()
		return
	}
	c.err = why
	close(c.done)
	var finished []*call
	for id, k := range c.pending {
		if c.finishLocked(id, k, nil, why) {
			finished = append(finished, k)
		}
	}
	c.queue = nil
	answered := c.answered
	c.mu.Unlock()
	c.nc.Close()
	c.link.pool.connLost(c, answered, why)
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

// readLoop is the reader: it reads answers and delivers them until the connection ends.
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

// deliver finishes the call that an answer belongs to. It returns false if there is no such call, or if the answer's header is
// malformed.
func (c *conn) deliver(frame *Frame) bool {
	id := frame.correlationID()
	c.mu.Lock()
	k := c.pending[id]
	if k == nil || !k.sent || !frame.parseHeader(k.tagged) {
		c.mu.Unlock()
		frame.Release()
		return false
	}
	if !c.answered { // before the call is finished: its caller may rely on the end of the back-off
		c.answered = true
		c.link.pool.endBackoff(c.link.id.node)
	}
	notify := c.finishLocked(id, k, frame, nil)
	c.mu.Unlock()
	if notify {
		k.notify()
	}
	return true
}
