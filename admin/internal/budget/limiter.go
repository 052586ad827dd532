package budget

import (
	"container/list"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"time"
)

// Limits are the budgets of all HTTP listeners of a node.
type Limits struct {
	// Connections must exceed Requests, so that one without an admitted request can always be closed for a new one.
	Connections int
	// Requests bounds the admitted requests, and separately those that are not admitted.
	Requests int
	// MemoryBytes bounds the bodies being read and decoded. A request waits at most MemoryWait for its part.
	MemoryBytes int
	MemoryWait  time.Duration
	// Workers bounds the requests that are building a response, and ResponseBytes the responses being written.
	Workers       int
	ResponseBytes int
	// StallTimeout is how long a request keeps a work slot. It also bounds a write for which other requests of the principal wait.
	StallTimeout time.Duration
	// MessageBytes is the size to which handlers limit a body or a message of a stream, after decompression.
	MessageBytes int
	// Timeout bounds reading a body that is not a stream, waiting for a work slot or response memory, and each write of a response.
	Timeout time.Duration
	// UnauthenticatedBytes and UnauthenticatedTimeout bound the body of a request that is not admitted.
	UnauthenticatedBytes   int
	UnauthenticatedTimeout time.Duration
	// CheckInterval is how often the timeouts and the credential of a running request are checked.
	CheckInterval time.Duration
}

// Limiter enforces Limits. Unauthenticated clients are indistinguishable, so at a limit their oldest connection or request is evicted:
// rejecting the newest would let any client lock out all others.
type Limiter struct {
	limits     Limits
	requests   *Pool
	memory     *Pool
	overdrafts *Pool
	workers    *Pool
	responses  *Pool

	mu      sync.Mutex
	conns   map[net.Conn]*connection
	idle    list.List // of *connection without an admitted request, least recently used first
	pending list.List // of *Request that are not admitted, oldest first
}

// connection is guarded by Limiter.mu.
type connection struct {
	conn     net.Conn
	admitted int
	idle     *list.Element // removing it from the list again has no effect
}

// maxOverdrafts is how many requests at a time may exceed MemoryBytes; see body.reserve.
const maxOverdrafts = 2

type connectionKey struct{}

// NewLimiter returns a limiter without any servers.
func NewLimiter(limits Limits) *Limiter {
	return &Limiter{
		limits: limits, requests: NewPool(limits.Requests), memory: NewPool(limits.MemoryBytes), overdrafts: NewPool(maxOverdrafts),
		workers: NewPool(limits.Workers), responses: NewPool(limits.ResponseBytes), conns: map[net.Conn]*connection{},
	}
}

// RequestUsage is Pool.Usage for the admitted requests.
func (l *Limiter) RequestUsage() float64 { return l.requests.Usage() }

// WaitUsage returns the largest fraction of its timeout for which a recent request has waited for memory or a work slot.
func (l *Limiter) WaitUsage() float64 {
	return max(l.memory.waitUsage(l.limits.MemoryWait), l.overdrafts.waitUsage(l.limits.MemoryWait),
		l.workers.waitUsage(l.limits.Timeout), l.responses.waitUsage(l.limits.Timeout))
}

// Protect applies the limits to a server that has its handler and has not started yet.
func (l *Limiter) Protect(s *http.Server) {
	next := s.Handler
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { l.serve(next, w, r) })
	s.ConnContext = l.accept
	s.ConnState = func(nc net.Conn, state http.ConnState) {
		if state == http.StateClosed || state == http.StateHijacked {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.forgetLocked(nc)
		}
	}
}

func (l *Limiter) accept(ctx context.Context, nc net.Conn) context.Context {
	c := &connection{conn: nc}
	var evicted net.Conn
	l.mu.Lock()
	l.conns[nc] = c
	c.idle = l.idle.PushBack(c)
	if len(l.conns) > l.limits.Connections {
		evicted = l.idle.Front().Value.(*connection).conn
		l.forgetLocked(evicted)
	}
	l.mu.Unlock()
	if encrypted, ok := evicted.(*tls.Conn); ok {
		evicted = encrypted.NetConn() // sending close_notify could block the accept loop
	}
	if evicted != nil {
		_ = evicted.Close()
	}
	return context.WithValue(ctx, connectionKey{}, c)
}

func (l *Limiter) forgetLocked(nc net.Conn) {
	if c := l.conns[nc]; c != nil {
		l.idle.Remove(c.idle)
		delete(l.conns, nc)
	}
}

func (l *Limiter) begin(r *Request) {
	var evicted *Request
	l.mu.Lock()
	l.idle.MoveToBack(r.conn.idle)
	r.pending = l.pending.PushBack(r)
	if l.pending.Len() > l.limits.Requests {
		evicted = l.pending.Remove(l.pending.Front()).(*Request)
	}
	l.mu.Unlock()
	if evicted != nil {
		evicted.abort(errEvicted)
	}
}

func (l *Limiter) admit(r *Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pending.Remove(r.pending)
	l.idle.Remove(r.conn.idle)
	r.conn.admitted++
}

func (l *Limiter) end(r *Request, admitted bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !admitted {
		l.pending.Remove(r.pending)
		return
	}
	if r.conn.admitted--; r.conn.admitted == 0 && l.conns[r.conn.conn] != nil {
		r.conn.idle = l.idle.PushBack(r.conn)
	}
}
