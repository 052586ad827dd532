// Package fairshare divides a broker's memory among principals. A Pool makes callers wait, a Quota rejects them, a
// Ledger limits state that coordinators own, and a Ceiling limits state that partitions own.
//
// The package only does the accounting: package broker allocates the memory, and closes stalled connections. Start with
// pool.go.
package fairshare

import (
	"context"
	"sync"
	"sync/atomic"
)

// Holder counts one principal's bytes in one Pool or Quota.
type Holder struct{ bytes atomic.Int64 }

// Bytes returns the count.
func (h *Holder) Bytes() int64 { return h.bytes.Load() }

// Pool limits the memory of requests. A request is partial while it is still arriving, and complete once it no longer
// depends on its client.
//
//   - The last eighth of the pool is reserved for complete requests, and each principal must leave a further eighth to
//     the others.
//   - Partial requests grow incrementally only within the first quarter. Beyond it they wait once, for their full size.
//   - A request larger than half of the pool takes the single oversize slot instead.
//
// Waiters therefore hold at most a quarter, need at most a half, and may use three quarters, so they cannot deadlock.
// The waiter whose principal holds the fewest bytes is served first (see queue). The work for a grant or a release does not depend on the
// number of waiters.
type Pool struct {
	Limit int64

	used     atomic.Int64
	partial  atomic.Int64 // the part of used that partial requests hold
	oversize atomic.Int64 // in addition to used
	waiters  atomic.Int32

	mu                                         sync.Mutex
	completeQueue, partialQueue, oversizeQueue queue
	preferPartial                              bool
}

// Lease is the memory of one request. It is not safe for concurrent use.
type Lease struct {
	pool     *Pool
	holder   *Holder
	bytes    int64
	partial  bool
	oversize bool
}

// Lease returns an empty lease.
func (p *Pool) Lease(h *Holder, partial bool) Lease {
	return Lease{pool: p, holder: h, partial: partial}
}

// Used returns the bytes of all leases.
func (p *Pool) Used() int64 { return p.used.Load() + p.oversize.Load() }

// Waiters returns the number of waiting requests.
func (p *Pool) Waiters() int { return int(p.waiters.Load()) }

// Congested reports whether requests are waiting, and partial ones may be the reason.
func (p *Pool) Congested() bool {
	return p.Waiters() > 0 && (p.partial.Load() > p.Limit/4 || p.oversize.Load() > 0)
}

func (l *Lease) add(n int64) {
	l.bytes += n
	l.pool.used.Add(n)
	l.holder.bytes.Add(n)
	if l.partial {
		l.pool.partial.Add(n)
	}
}

// fits reports whether the lease can grow by n bytes within the limits of the pool and of its principal.
func (l *Lease) fits(n int64) bool {
	limit, eighth := l.pool.Limit, l.pool.Limit/8
	if l.partial {
		limit -= eighth
	}
	return l.pool.used.Load()+n <= limit && l.holder.Bytes()+n <= limit-eighth
}

// TryGrow grows the lease to size bytes if that is possible without waiting, and reports whether it did.
func (l *Lease) TryGrow(size int64) bool {
	p, n := l.pool, size-l.bytes
	if p.Waiters() > 0 || size > p.Limit/2 {
		return false
	}
	l.add(n)
	if l.fits(0) && (!l.partial || p.partial.Load() <= p.Limit/4) {
		return true
	}
	l.add(-n)
	p.wake()
	return false
}

// Await grows the lease to its final size, waiting if necessary. It returns false if ctx is done first. The caller must
// release the lease in either case.
func (l *Lease) Await(ctx context.Context, size int64) bool {
	p := l.pool
	q := &p.completeQueue
	if size > p.Limit/2 {
		q = &p.oversizeQueue
	} else if l.partial {
		q = &p.partialQueue
	}
	w := &waiter{Lease: *l, size: size, granted: make(chan struct{})}
	defer func() { *l = w.Lease }()
	p.mu.Lock()
	q.push(w)
	p.waiters.Add(1) // before grant reads the counts: a concurrent release either is seen there, or sees this waiter
	p.grant()
	p.mu.Unlock()
	select {
	case <-w.granted:
		return true
	case <-ctx.Done():
		p.mu.Lock()
		defer p.mu.Unlock()
		p.remove(q, w)
		p.grant()
		return false
	}
}

// Incomplete marks a lease that already has its final size as partial, because the rest of the request has yet to
// arrive.
func (l *Lease) Incomplete() {
	if !l.partial && l.pool != nil {
		l.partial = true
		l.pool.partial.Add(l.bytes)
	}
}

// Complete records that the request has arrived.
func (l *Lease) Complete() {
	if l.partial {
		l.partial = false
		l.pool.partial.Add(-l.bytes)
	}
}

// Release returns the memory. It does nothing for the zero value.
func (l *Lease) Release() {
	if l.pool == nil {
		return
	}
	l.add(-l.bytes)
	if l.oversize {
		l.pool.oversize.Store(0)
	}
	l.pool.wake()
	*l = Lease{}
}

func (p *Pool) wake() {
	if p.Waiters() > 0 {
		p.mu.Lock()
		p.grant()
		p.mu.Unlock()
	}
}

// grant serves the waiters that fit. Complete requests never wait behind a partial one that is waiting for other clients' bytes.
// Otherwise the two kinds alternate, so that small requests cannot starve large ones.
func (p *Pool) grant() {
	if w := p.oversizeQueue.next(); w != nil && p.oversize.Load() == 0 {
		w.add(-w.bytes)
		w.oversize = true
		p.oversize.Store(w.size)
		p.admit(&p.oversizeQueue, w)
	}
	for {
		q := &p.completeQueue
		w := q.next()
		if x := p.partialQueue.next(); x != nil {
			onlyWaitsForHandlers := x.fits(x.missing()) || p.partial.Load()+x.missing() <= p.Limit/4*3
			if w == nil || p.preferPartial && onlyWaitsForHandlers && (x.holder == w.holder || x.holder.Bytes() <= w.holder.Bytes()) {
				q = &p.partialQueue
				w = x
			}
		}
		if w == nil || !w.fits(w.missing()) {
			return
		}
		w.add(w.missing())
		p.preferPartial = !w.partial
		p.admit(q, w)
	}
}

func (p *Pool) admit(q *queue, w *waiter) {
	q.served(w)
	p.remove(q, w)
	close(w.granted)
}

func (p *Pool) remove(q *queue, w *waiter) {
	if q.remove(w) {
		p.waiters.Add(-1)
	}
}
