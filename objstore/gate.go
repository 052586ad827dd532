package objstore

import (
	"context"
	"sync"
)

// gate limits the requests in flight to one store. Throttling halves the limit, and each success raises it by one. Reads have priority,
// because consumers wait for them.
type gate struct {
	mu       sync.Mutex
	maxLimit int
	limit    int // at most maxLimit
	inFlight int
	cuts     int // how often limit was halved
	waiting  [2][]chan struct{}
}

const (
	read = iota
	write
)

// minGateLimit leaves room for a second attempt beside a stalled request.
const minGateLimit = 2

func newGate(limit int) *gate { return &gate{maxLimit: limit, limit: limit} }

// enter waits for a slot. Pass its result to leave.
func (g *gate) enter(ctx context.Context, kind int) (cuts int, err error) {
	g.mu.Lock()
	if g.inFlight < g.limit && len(g.waiting[read]) == 0 && (kind == read || len(g.waiting[write]) == 0) {
		g.inFlight++
		defer g.mu.Unlock()
		return g.cuts, nil
	}
	turn := make(chan struct{})
	g.waiting[kind] = append(g.waiting[kind], turn)
	g.mu.Unlock()
	select {
	case <-turn:
	case <-ctx.Done():
		if g.forget(kind, turn) {
			return 0, context.Cause(ctx)
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.cuts, nil
}

// forget removes a canceled waiter. It returns false if the waiter has already been given a slot.
func (g *gate) forget(kind int, turn chan struct{}) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for i, t := range g.waiting[kind] {
		if t == turn {
			g.waiting[kind] = append(g.waiting[kind][:i], g.waiting[kind][i+1:]...)
			return true
		}
	}
	return false
}

// leave releases the slot. Concurrent requests that fail together halve the limit only once.
func (g *gate) leave(cuts int, busy, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.inFlight--
	switch {
	case busy && cuts == g.cuts:
		g.limit, g.cuts = max(min(minGateLimit, g.maxLimit), g.limit/2), g.cuts+1
	case ok:
		g.limit = min(g.maxLimit, g.limit+1)
	}
	for kind := read; kind <= write; kind++ {
		for g.inFlight < g.limit && len(g.waiting[kind]) > 0 {
			close(g.waiting[kind][0])
			g.waiting[kind] = g.waiting[kind][1:]
			g.inFlight++
		}
	}
}
