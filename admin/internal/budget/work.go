package budget

// The size of a response is unknown until it is built. Two steps therefore bound its memory: a request needs one of a few work slots while its
// handler runs, and it keeps that slot until a large response has been charged to its principal. Slow readers thus delay their principal's
// next requests before those have allocated anything.

import (
	"context"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

const (
	// smallWriteBytes is the size up to which a write is not charged. Limits.Requests bounds their sum.
	smallWriteBytes = 32 << 10
	// responseCopies counts the encoded response and the values that it was encoded from.
	responseCopies = 2
)

// principal returns the zero value for all unauthenticated requests.
func (r *Request) principal() security.Principal {
	if who := r.caller.Load(); who != nil {
		return who.principal
	}
	return security.Principal{}
}

// Work waits for a work slot, unless the request has one. Admit and Decode call it. It must not precede Admit.
func (r *Request) Work() error {
	if r == nil || r.working.Load() != 0 {
		return nil
	}
	if !r.acquire(r.limiter.workers, 1, r.limiter.limits.Timeout) {
		return r.fail(kafkaproto.ErrThrottlingQuotaExceeded.With("too many requests are being processed: try again later"))
	}
	if !r.working.CompareAndSwap(0, r.age()) {
		r.limiter.workers.Release(r.principal(), 1)
	}
	return nil
}

// Yield releases the work slot. A handler calls it before a long wait during which all its memory is charged.
func (r *Request) Yield() {
	if r != nil && r.working.Load() != 0 && r.working.Swap(0) != 0 {
		r.limiter.workers.Release(r.principal(), 1)
	}
}

// age returns the nanoseconds since the start of the request, at least 1.
func (r *Request) age() int64 { return max(int64(time.Since(r.started)), 1) }

func (r *Request) acquire(pool *Pool, n int, timeout time.Duration) bool {
	if pool.TryAcquire(r.principal(), n) {
		return true
	}
	ctx, cancel := context.WithTimeout(r.ctx, timeout)
	defer cancel()
	return pool.Acquire(ctx, r.principal(), n)
}

// ReserveResponse waits until the request holds at least size bytes for its response. It holds them until it flushes or ends.
func (r *Request) ReserveResponse(size int) error {
	if r == nil {
		return nil
	}
	pool := r.limiter.responses
	if size = pool.Clamp(size); r.TryReserveResponse(size) {
		return nil
	}
	r.releaseResponse() // requests that wait while they hold memory could deadlock
	r.queued.Store(true)
	defer r.queued.Store(false)
	if !r.acquire(pool, size, r.limiter.limits.Timeout) {
		return kafkaproto.ErrThrottlingQuotaExceeded.With("too much unread response data: try again later")
	}
	r.response.Add(int64(size))
	return nil
}

// TryReserveResponse is ReserveResponse without waiting.
func (r *Request) TryReserveResponse(size int) bool {
	if r == nil || size <= smallWriteBytes*responseCopies {
		return true
	}
	if more := size - int(r.response.Load()); more > 0 {
		if !r.limiter.responses.TryAcquire(r.principal(), more) {
			return false
		}
		r.response.Add(int64(more))
	}
	return true
}

func (r *Request) releaseResponse() {
	if n := r.response.Swap(0); n > 0 {
		r.limiter.responses.Release(r.principal(), int(n))
	}
}

// checkStall applies the timeouts of writes and of work slots.
func (r *Request) checkStall() {
	l := r.limiter
	exceeds := func(since int64, limit time.Duration) bool { return since != 0 && time.Duration(r.age()-since) > limit }
	writing := r.writing.Load()
	working := r.working.Load()
	slowWrites := r.slowWrites.Load()
	switch {
	case exceeds(writing, l.limits.Timeout) && (slowWrites == nil || !(*slowWrites)()):
		r.abort(errWriteTimeout)
	case exceeds(writing, l.limits.StallTimeout):
		if r.response.Load() > 0 && l.responses.Waiting(r.principal()) || working != 0 && l.workers.Waiting(r.principal()) {
			r.abort(errWriteTimeout)
		}
	case writing == 0 && !r.queued.Load() && exceeds(working, l.limits.StallTimeout):
		r.Yield() // calls that wait for an unresponsive node must not block those that diagnose it
	}
}
