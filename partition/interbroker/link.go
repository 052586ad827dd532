package interbroker

import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"

	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/internal/system/env"
)

// linkID identifies a link: each node has one connection for each lane.
type linkID struct {
	node int32
	lane int
}

// link is the connection to a node for one lane, or the attempt to make it.
type link struct {
	id   linkID
	pool *Pool

	// Pool.mu guards the fields below.

	conn        *conn    // nil if there is no open connection
	attempt     *attempt // nil if no goroutine is connecting
	handshaking net.Conn // the socket of the attempt, once it is connected
	closeErr    error    // the error passed to close; nil until then
}

// attempt is one connection attempt, which several callers may wait for. conn and err may be read once done is closed.
type attempt struct {
	done    chan struct{}
	cancel  context.CancelFunc // cancels the dial
	waiting int                // number of waiting callers; guarded by Pool.mu
	conn    *conn
	err     error
}

// backoffState tracks a node that the pool could not connect to. Requests that need a new connection fail immediately
// until the backoff ends.
type backoffState struct {
	failures int
	until    time.Time
	lastErr  error
}

// connection returns the connection of a lane, and connects first if there is none. Every error is an *Error with MaybeSent false.
func (p *Pool) connection(ctx context.Context, node int32, lane int) (*conn, error) {
	if ctx.Err() != nil {
		return nil, &Error{Node: node, Err: context.Cause(ctx)}
	}
	c, a, err := p.connOrAttempt(linkID{node, lane})
	if c != nil || err != nil {
		return c, err
	}
	defer func() {
		p.mu.Lock()
		a.waiting--
		p.mu.Unlock()
	}()
	select {
	case <-a.done:
	case <-ctx.Done():
		return nil, &Error{Node: node, Err: context.Cause(ctx)}
	case <-p.done:
		return nil, &Error{Node: node, Err: ErrClosed}
	}
	if a.err != nil {
		return nil, &Error{Node: node, RetryAfter: p.backoffLeft(node), Err: a.err}
	}
	return a.conn, nil
}

// connOrAttempt returns the open connection. If there is none, it returns the current connection attempt, starting one
// if necessary. The caller must then decrement the attempt's waiting count.
func (p *Pool) connOrAttempt(id linkID) (*conn, *attempt, error) {
	now := p.o.Clock.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, nil, &Error{Node: id.node, Err: ErrClosed}
	}
	l := p.links[id]
	if l != nil && l.conn != nil {
		return l.conn, nil, nil
	}
	if l == nil || l.attempt == nil {
		if b := p.backoff[id.node]; b != nil && now.Before(b.until) {
			return nil, nil, &Error{Node: id.node, RetryAfter: b.until.Sub(now), Err: withCause(ErrBackoff, b.lastErr)}
		}
	}
	if l == nil {
		l = &link{id: id, pool: p}
		p.links[id] = l
	}
	if l.attempt == nil {
		dialing, cancel := context.WithCancel(context.Background())
		l.attempt = &attempt{done: make(chan struct{}), cancel: cancel}
		p.running.Add(1)
		go l.connect(dialing, l.attempt)
	}
	if l.attempt.waiting >= p.o.MaxInFlight {
		return nil, nil, &Error{Node: id.node, Err: ErrBusy}
	}
	l.attempt.waiting++
	return nil, l.attempt, nil
}

// connect runs an attempt, and passes the result to the callers that wait for it.
func (l *link) connect(ctx context.Context, a *attempt) {
	p := l.pool
	defer p.running.Done()
	c, err := l.dial(ctx)
	a.cancel()
	p.mu.Lock()
	l.attempt, l.handshaking = nil, nil
	if l.closeErr != nil {
		err = l.closeErr
	}
	switch {
	case err == nil:
		l.conn = c
		p.open.Store(l.id, c)
		p.running.Add(2)
	case l.closeErr == nil:
		p.recordFailureLocked(l.id.node, err)
		delete(p.links, l.id)
	}
	p.mu.Unlock()
	if err != nil && c != nil {
		c.nc.Close()
		c = nil
	}
	a.conn, a.err = c, err
	if c != nil {
		c.start()
	}
	close(a.done)
	l.fireEvent(c != nil, err)
}

// fireEvent logs the result of an attempt and fires its event.
func (l *link) fireEvent(connected bool, err error) {
	ev := &l.pool.o.Events
	switch {
	case connected:
		l.pool.o.Logger.Debug("connected to a node", "node", l.id.node, "lane", l.id.lane)
		if ev.Connected != nil {
			ev.Connected(l.id.node, l.id.lane)
		}
	case !errors.Is(err, ErrClosed):
		l.pool.o.Logger.Debug("cannot connect to a node", "node", l.id.node, "lane", l.id.lane, "err", err)
		if ev.Failed != nil {
			ev.Failed(l.id.node, l.id.lane, err)
		}
	}
}

// dial connects, negotiates API versions and authenticates.
func (l *link) dial(ctx context.Context) (*conn, error) {
	p := l.pool
	address, ok := p.o.Address(l.id.node)
	if !ok {
		return nil, ErrUnknownNode
	}
	nc, err := env.DialTCP(ctx, p.o.Net, address, p.o.DialTimeout)
	if err != nil {
		if errors.Is(err, syscall.ECONNREFUSED) {
			return nil, withCause(ErrRefused, err)
		}
		return nil, withCause(ErrUnreachable, err)
	}
	p.mu.Lock()
	closeErr := l.closeErr
	l.handshaking = nc // lets close interrupt the handshake
	p.mu.Unlock()
	if closeErr != nil {
		nc.Close()
		return nil, closeErr
	}
	timer := p.o.Clock.AfterFunc(p.o.HandshakeTimeout, func() { nc.Close() })
	raw := newHandshakeConn(nc, p.o.ClientID)
	versions, err := handshake(raw)
	if err == nil {
		err = p.authenticate(raw, versions)
	}
	if !timer.Stop() && err == nil {
		err = ErrTimeout
	}
	if err != nil {
		nc.Close()
		return nil, withCause(ErrUnreachable, err)
	}
	return newConn(l, nc, versions), nil
}

// close closes the link's connection, or makes the running attempt to connect fail. The caller has removed the link from the pool.
func (l *link) close(cause error) {
	l.pool.mu.Lock()
	l.closeErr = cause
	if l.attempt != nil {
		l.attempt.cancel()
	}
	c, nc := l.conn, l.handshaking
	l.conn = nil
	l.pool.open.CompareAndDelete(l.id, c) // a new link may have replaced this one
	l.pool.mu.Unlock()
	if nc != nil {
		nc.Close()
	}
	if c != nil {
		c.fail(cause)
	}
}

// connLost removes a closed connection. If the node never responded on it, that counts as a failed connection attempt.
// Otherwise the pool would reconnect in a tight loop to a node that accepts connections and closes them immediately.
func (p *Pool) connLost(c *conn, responded bool, err error) {
	p.mu.Lock()
	closed := c.link.closeErr != nil
	if c.link.conn == c {
		c.link.conn = nil
		p.open.CompareAndDelete(c.link.id, c)
		delete(p.links, c.link.id)
	}
	if !responded && !closed {
		p.recordFailureLocked(c.link.id.node, err)
	}
	p.mu.Unlock()
	if closed {
		return
	}
	p.o.Logger.Debug("lost the connection to a node", "node", c.link.id.node, "lane", c.link.id.lane, "err", err)
	if p.o.Events.Lost != nil {
		p.o.Events.Lost(c.link.id.node, c.link.id.lane, err)
	}
}

// recordFailureLocked starts a backoff that is longer than the previous one. If a backoff is already running, it is not
// extended, so that lanes that fail together count as one failure.
func (p *Pool) recordFailureLocked(node int32, err error) {
	now := p.o.Clock.Now()
	b := p.backoff[node]
	if b == nil {
		b = &backoffState{}
		p.backoff[node] = b
	}
	b.lastErr = err
	if now.Before(b.until) {
		return
	}
	b.until = now.Add(backoff.Delay(p.o.BackoffMin, p.o.BackoffMax, b.failures))
	b.failures++
}

// endBackoff resets a node's backoff after the node has responded.
func (p *Pool) endBackoff(node int32) {
	p.mu.Lock()
	delete(p.backoff, node)
	p.mu.Unlock()
}

// backoffLeft returns the remaining time of the node's backoff, or 0 if there is none.
func (p *Pool) backoffLeft(node int32) time.Duration {
	now := p.o.Clock.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if b := p.backoff[node]; b != nil && now.Before(b.until) {
		return b.until.Sub(now)
	}
	return 0
}
