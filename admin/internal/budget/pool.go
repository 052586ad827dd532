// Package budget bounds the node resources that HTTP clients can use: connections, concurrent requests, time, and memory. It also ends a
// request whose credential is no longer valid. It never authenticates or authorizes: package admin passes its servers to Limiter.Protect
// and reports the principal. Start with pool.go, which divides a resource among principals, then request.go, body.go and work.go.
package budget

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/concurrency/peak"
	"github.com/streambus/streambus/security"
)

// WithinShare reports whether a principal that holds held units may take n more while free are unused. It must leave as much as it then holds.
// So one principal gets at most half of a resource, a second one half of the rest, and so on. The last unit goes to one that holds nothing.
func WithinShare(held, n, free int) bool {
	return n <= free && held+n <= free-n+1
}

// ShareUsage returns the fraction of its share that a principal holds. WithinShare rejects it at about 1.
func ShareUsage(held, free int) float64 { return min(1, 2*float64(held)/float64(max(1, held+free))) }

// Pool divides a resource among principals by WithinShare. A principal that holds nothing may take three quarters of the free units, so that a
// large item does not have to wait for an idle pool.
type Pool struct {
	size int

	mu      sync.Mutex
	free    int
	held    map[security.Principal]int
	waiters map[security.Principal][]*waiter // oldest first; never empty

	longestWait peak.Recent[time.Duration]
}

type waiter struct {
	n       int
	granted chan struct{}
}

// NewPool returns a pool of size units.
func NewPool(size int) *Pool {
	return &Pool{size: size, free: size, held: map[security.Principal]int{}, waiters: map[security.Principal][]*waiter{}}
}

// Clamp limits n to the largest share. A principal then handles larger items one at a time.
func (p *Pool) Clamp(n int) int { return min(n, p.size/2) }

// TryAcquire takes n units unless that exceeds the principal's share.
func (p *Pool) TryAcquire(who security.Principal, n int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.takeLocked(who, n)
}

func (p *Pool) takeLocked(who security.Principal, n int) bool {
	held := p.held[who]
	if !WithinShare(held, n, p.free) && (held > 0 || n > p.Clamp(p.free/4*3)) {
		return false
	}
	p.held[who] += n
	p.free -= n
	return true
}

// Acquire waits for n units, behind the principal's earlier calls. It returns false if ctx ends first.
func (p *Pool) Acquire(ctx context.Context, who security.Principal, n int) bool {
	p.mu.Lock()
	if p.waiters[who] == nil && p.takeLocked(who, n) {
		p.mu.Unlock()
		return true
	}
	w := &waiter{n, make(chan struct{})}
	p.waiters[who] = append(p.waiters[who], w)
	p.mu.Unlock()
	began := time.Now()
	defer func() { p.longestWait.Add(time.Now(), time.Since(began)) }()
	select {
	case <-w.granted:
		return true
	case <-ctx.Done():
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.Index(p.waiters[who], w)
	if i < 0 {
		return true // granted meanwhile
	}
	p.waiters[who] = slices.Delete(p.waiters[who], i, i+1)
	p.grantLocked()
	return false
}

// Usage returns the highest ShareUsage of any principal.
func (p *Pool) Usage() (usage float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, held := range p.held {
		usage = max(usage, ShareUsage(held, p.free))
	}
	return usage
}

// waitUsage returns the longest recent wait, as a fraction of its timeout.
func (p *Pool) waitUsage(timeout time.Duration) float64 {
	wait := p.longestWait.Value(time.Now())
	if wait == 0 { // the timeout may be 0 too
		return 0
	}
	return wait.Seconds() / timeout.Seconds()
}

// Waiting reports whether a principal is waiting for units.
func (p *Pool) Waiting(who security.Principal) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.waiters[who] != nil
}

// Release returns n units.
func (p *Pool) Release(who security.Principal, n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free += n
	if p.held[who] -= n; p.held[who] == 0 {
		delete(p.held, who)
	}
	p.grantLocked()
}

func (p *Pool) grantLocked() {
	for who, queue := range p.waiters {
		for len(queue) > 0 && p.takeLocked(who, queue[0].n) {
			close(queue[0].granted)
			queue = queue[1:]
		}
		if p.waiters[who] = queue; len(queue) == 0 {
			delete(p.waiters, who)
		}
	}
}
