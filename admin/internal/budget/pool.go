// Package budget bounds what HTTP clients can take of a node: connections, concurrent requests, time, and memory for bodies. It also ends a
// request whose credential is no longer valid. It never authenticates or authorizes: package admin passes its servers to Limiter.Protect and
// reports the principal. Start with pool.go, which divides a resource among principals, then request.go.
package budget

import (
	"context"
	"sync"

	"github.com/streambus/streambus/security"
)

// WithinShare reports whether a principal that holds held units may take n more while free are unused. It must leave as much as it then holds.
// So one principal gets at most half of a resource, a second one half of the rest, and so on. The last unit goes to one that holds nothing.
func WithinShare(held, n, free int) bool {
	return n <= free && held+n <= free-n+1
}

// Pool divides a resource among principals by WithinShare.
type Pool struct {
	mu       sync.Mutex
	free     int
	held     map[security.Principal]int
	released chan struct{} // closed by the next Release; nil if no acquisition has failed since the last
}

// NewPool returns a pool of size units.
func NewPool(size int) *Pool { return &Pool{free: size, held: map[security.Principal]int{}} }

// TryAcquire takes n units unless that exceeds the principal's share.
func (p *Pool) TryAcquire(who security.Principal, n int) bool { return p.acquire(who, n) == nil }

// Acquire waits for n units. It returns false if ctx ends first.
func (p *Pool) Acquire(ctx context.Context, who security.Principal, n int) bool {
	for {
		retry := p.acquire(who, n)
		if retry == nil {
			return true
		}
		select {
		case <-retry:
		case <-ctx.Done():
			return false
		}
	}
}

// acquire returns nil on success, and otherwise a channel that signals when to retry.
func (p *Pool) acquire(who security.Principal, n int) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if WithinShare(p.held[who], n, p.free) {
		p.held[who] += n
		p.free -= n
		return nil
	}
	if p.released == nil {
		p.released = make(chan struct{})
	}
	return p.released
}

// Release returns n units.
func (p *Pool) Release(who security.Principal, n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free += n
	if p.held[who] -= n; p.held[who] == 0 {
		delete(p.held, who)
	}
	if p.released != nil {
		close(p.released)
		p.released = nil
	}
}
