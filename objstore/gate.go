package objstore

import (
	"context"
	"sync"
)

// gate limits the requests in flight to one store. Throttling halves the limit, and each success raises it by one. Reads have priority,
// because consumers wait for them. Bulk requests (see Transfers) come last, and leave a quarter of the slots free, because they may take long.
// One of them may always run, so that a busy node still makes backups.
type gate struct {
	mu       sync.Mutex
	maxLimit int
	limit    int // at most maxLimit
	inFlight int
	bulk     int // the part of inFlight
	cuts     int // how often limit was halved
	waiting  [bulk + 1][]chan struct{}
}

const (
	read = iota
	write
	bulk
)

// minGateLimit leaves room for a second attempt beside a stalled request.
const minGateLimit = 2

func newGate(limit int) *gate { return &gate{maxLimit: limit, limit: limit} }

// enter waits for a slot. Pass its result to leave.
func (g *gate) enter(ctx context.Context, kind int) (cuts int, err error) {
	g.mu.Lock()
	turn := make(chan struct{})
	g.waiting[kind] = append(g.waiting[kind], turn)
	g.admit()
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
func (g *gate) leave(kind, cuts int, busy, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.inFlight--
	if kind == bulk {
		g.bulk--
	}
	switch {
	case busy && cuts == g.cuts:
		g.limit, g.cuts = max(min(minGateLimit, g.maxLimit), g.limit/2), g.cuts+1
	case ok:
		g.limit = min(g.maxLimit, g.limit+1)
	}
	g.admit()
}

// admit gives the free slots to waiters. The caller holds mu.
func (g *gate) admit() {
	for g.inFlight < g.limit || g.inFlight-g.bulk < max(g.limit/4, 1) { // after a cut, bulk requests may hold more than their part
		var kind int
		bulkFits := len(g.waiting[bulk]) > 0 && g.inFlight < g.limit && g.bulk < max(g.limit*3/4, 1)
		switch {
		case bulkFits && g.bulk == 0 && g.limit > 1:
			kind = bulk
		case len(g.waiting[read]) > 0:
			kind = read
		case len(g.waiting[write]) > 0:
			kind = write
		case bulkFits:
			kind = bulk
		default:
			return
		}
		close(g.waiting[kind][0])
		g.waiting[kind] = g.waiting[kind][1:]
		g.inFlight++
		if kind == bulk {
			g.bulk++
		}
	}
}

func (g *gate) bulkInFlight() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.bulk
}
